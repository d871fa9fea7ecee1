"""The settings of a web process."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from coord.common.textfiles import read_text
from coord.security.credentials import NO_CREDENTIALS, Credentials
from coord.security.proxies import is_loopback

DEFAULT_LISTEN: Final = "127.0.0.1:7700"

_ROOT_PATH: Final = re.compile(r"(/(?!\.+(/|$))[A-Za-z0-9._~-]+)*")
_HOST: Final = re.compile(r"\*|(\*\.)?[A-Za-z0-9_.-]+")
_ORIGIN: Final = re.compile(r"https?://(\[[0-9a-f:.]+\]|[a-z0-9_.-]+)(:[0-9]{1,5})?")
_MAX_SECRET_BYTES: Final = 4_096


def is_private_url(url: str) -> bool:
    """Return whether others cannot read requests to a URL: it uses HTTPS, or loopback."""
    try:
        parts = urlsplit(url)
        host, _ = parts.hostname, parts.port
    except ValueError:
        return False
    if not host or "@" in parts.netloc:
        return False
    return parts.scheme == "https" or (parts.scheme == "http" and is_loopback(host))


@dataclass(frozen=True, slots=True)
class OidcSettings:
    """The dashboard's registration at an OpenID Connect provider. A public client has no secret.
    Invalid values raise ValueError."""

    issuer: str
    client_id: str
    secret_file: Path | None = None

    def __post_init__(self) -> None:
        if not is_private_url(self.issuer) or re.search(r"[\s?#]|/\.well-known/", self.issuer):
            raise ValueError(
                "--oidc-issuer must be an https:// URL such as https://id.example.com, without "
                "credentials, a query or /.well-known/openid-configuration"
            )
        if not self.client_id.isprintable():
            raise ValueError(f"--oidc-client-id must be one line of text, not {self.client_id!r}")
        self.read_secret()

    def read_secret(self) -> str:
        """Return the client secret, or "" if there is none. Raises ValueError."""
        if self.secret_file is None:
            return ""
        try:
            secret = read_text(self.secret_file, _MAX_SECRET_BYTES).strip()
        except OSError as error:  # not with the name, which may be the secret itself by mistake
            raise ValueError(
                f"cannot read the file that --oidc-client-secret-file names: {error.strerror}"
            ) from None
        if not (secret and secret.isascii() and secret.isprintable()):
            raise ValueError("--oidc-client-secret-file must contain only the secret, on one line")
        return secret


@dataclass(frozen=True, slots=True)
class WebSettings:
    """How the process reaches the cluster, and what it serves. Invalid values raise ValueError.

    `trust` returns the CA certificates of a secured cluster, and the client certificate if its
    nodes require one. It never supplies an identity: see `coord.web.clients`. `namespace` is used
    for requests that name none. `root_path` is the sub-path behind a proxy, such as "/coord".
    `secret_path` is its last segment if that is a secret which every request must include.

    `kill_node` is set only under `coord dev`. It has the node with this ID killed, does not block,
    and raises CoordError if it cannot."""

    endpoints: Sequence[str]
    trust: Callable[[], Credentials] = lambda: NO_CREDENTIALS
    namespace: str = ""
    timeout_ms: int = 10_000
    root_path: str = ""
    read_only: bool = False
    allowed_hosts: Sequence[str] = ()
    allowed_origins: Sequence[str] = ()
    trusted_proxies: Sequence[str] = ()
    max_body_bytes: int = 8 * 1024 * 1024
    max_streams: int = 1_000
    max_clients: int = 256
    max_connections: int = 4_096
    read_timeout_ms: int = 10_000
    write_timeout_ms: int = 30_000
    kill_node: Callable[[str], None] | None = None
    secret_path: str = ""
    oidc: OidcSettings | None = None

    def __post_init__(self) -> None:
        if not _ROOT_PATH.fullmatch(self.root_path):
            raise ValueError(f"the root path must look like /coord, not {self.root_path!r}")
        for host in self.allowed_hosts:
            if not _HOST.fullmatch(host):
                raise ValueError(
                    "an allowed host is a name without scheme or port, such as coord.example.com "
                    f"or *.example.com, not {host!r}"
                )
        for origin in self.allowed_origins:
            if not _ORIGIN.fullmatch(origin):
                raise ValueError(
                    f"an allowed origin must look like https://app.example.com, not {origin!r}"
                )

    @property
    def secured(self) -> bool:
        """True if the process has the CA certificates of the cluster, and so uses TLS."""
        return bool(self.trust().roots)
