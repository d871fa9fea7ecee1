"""How each provider signs. All use HMAC-SHA256 over a prefix and the raw body."""

from __future__ import annotations

import base64
import hmac
import re
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

from coord.integrations.bodies import RejectedError

_TOLERANCE_S: Final = 300

Headers = Mapping[str, str]


class Signed(NamedTuple):
    """The text that precedes the body, the signatures of both, and how those are encoded."""

    prefix: str
    signatures: list[str]
    encode: Callable[[bytes], str] = bytes.hex

    def verify(self, keys: Sequence[bytes], body: bytes) -> None:
        """Raise RejectedError unless one of the keys has made one of the signatures."""
        for key in keys:
            mac = hmac.new(key, self.prefix.encode("latin-1"), "sha256")
            mac.update(body)
            expected = self.encode(mac.digest()).encode()
            if any(hmac.compare_digest(expected, one.encode()) for one in self.signatures):
                return
        raise RejectedError(
            401,
            "the signature does not match: check the secret, and that no proxy changes the body",
        )


def standard_header(headers: Headers, name: str) -> str:
    """Return a header of Standard Webhooks. Svix sends the same ones under its own name."""
    is_svix = "svix-signature" in headers and "webhook-signature" not in headers
    return _header(headers, f"svix-{name}" if is_svix else f"webhook-{name}")


def _standard(headers: Headers) -> Signed:
    prefix = f"{standard_header(headers, 'id')}.{_recent(standard_header(headers, 'timestamp'))}."
    signatures = _tagged("v1,", standard_header(headers, "signature").split())
    return Signed(prefix, signatures, lambda digest: base64.b64encode(digest).decode())


def _github(headers: Headers) -> Signed:
    return Signed("", _tagged("sha256=", [_header(headers, "x-hub-signature-256")]))


def _stripe(headers: Headers) -> Signed:
    parts = [one.strip() for one in _header(headers, "stripe-signature").split(",")]
    return Signed(_recent(",".join(_tagged("t=", parts))) + ".", _tagged("v1=", parts))


def _slack(headers: Headers) -> Signed:
    prefix = f"v0:{_recent(_header(headers, 'x-slack-request-timestamp'))}:"
    return Signed(prefix, _tagged("v0=", [_header(headers, "x-slack-signature")]))


SCHEMES: Final = {"standard": _standard, "github": _github, "stripe": _stripe, "slack": _slack}


def _header(headers: Headers, name: str) -> str:
    if not headers.get(name):
        raise RejectedError(401, f"the header {name} is missing: set a secret at the provider")
    return headers[name]


def _tagged(tag: str, parts: list[str]) -> list[str]:
    return [one.removeprefix(tag) for one in parts if one.startswith(tag)]


def _recent(timestamp: str) -> str:
    if not re.fullmatch("[0-9]{1,15}", timestamp):
        raise RejectedError(401, "the signature's timestamp must be a Unix time in seconds")
    if abs(time.time() - int(timestamp)) > _TOLERANCE_S:
        raise RejectedError(
            401, f"the signature's timestamp is more than {_TOLERANCE_S} s from this server's clock"
        )
    return timestamp


def keys_of(provider: str, secret: str | Sequence[str]) -> list[bytes]:
    """Return the HMAC keys of one or more secrets. Raises ValueError, without showing them."""
    secrets = list(secret) if isinstance(secret, list | tuple) else [secret]
    return [_key_of(provider, one) for one in secrets or [""]]


def _key_of(provider: str, secret: object) -> bytes:
    text = secret.rstrip("\r\n") if isinstance(secret, str) else ""  # as read from a file
    if not text.removeprefix("whsec_").strip("= "):
        raise ValueError("secret must be the provider's signing secret, as a non-empty string")
    if provider != "standard":
        return text.encode()
    text = text.removeprefix("whsec_")
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), validate=True)
    except ValueError:
        raise ValueError("a Standard Webhooks secret must be whsec_ followed by base64") from None
