"""The certificate of the HTTPS port, and the CA certificates of the cluster. Both are read again
when their files change, so that renewing them needs no restart."""

from __future__ import annotations

import os
import ssl
from dataclasses import replace
from pathlib import Path

import structlog

from coord.common.textfiles import read_pem
from coord.security.credentials import Credentials, CredentialsSource, Origin
from coord.security.key_pairs import load_key_pair
from coord.security.tokens import fingerprints_in

_log = structlog.get_logger("coord.web")


class ServerCertificate:
    """The TLS context for a certificate chain and its key. Raises ValueError if they are
    unusable."""

    def __init__(self, certificate: Path, key: Path) -> None:
        self._files = (certificate, key)
        self._seen = _marks(*self._files)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.minimum_version = ssl.TLSVersion.TLSv1_2
        self._load(self.context)

    def refresh(self) -> None:
        """Use the files' new content for new connections, if it is a matching pair."""
        seen, self._seen = self._seen, _marks(*self._files)
        if seen == self._seen:
            return
        try:
            self._load(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER))  # a failure spoils a context
            self._load(self.context)
        except ValueError as error:
            _log.warning("tls.not_reloaded", why=str(error))

    def _load(self, context: ssl.SSLContext) -> None:
        certificate, key = self._files
        try:
            read_pem(certificate)
            if b"ENCRYPTED" in read_pem(key):  # OpenSSL would prompt for the passphrase
                raise ValueError(f"{key} is encrypted; store the key without a passphrase")
            load_key_pair(context, certificate, key)
        except ssl.SSLError:
            raise ValueError(
                f"{certificate} and {key} must be a PEM certificate and its private key"
            ) from None
        except OSError as error:
            raise ValueError(f"cannot read {error.filename}: {error.strerror}") from None


class ClusterTrust:
    """What the process knows of a secured cluster: everything in the credentials except their
    token, with the CA certificates from `ca_file` if there is one. Raises ValueError."""

    def __init__(self, origin: Origin, ca_file: Path | None = None) -> None:
        self._source = CredentialsSource(origin)
        self._ca_file = ca_file
        self._seen = _marks(ca_file) if ca_file else ()
        self._roots = _roots_in(ca_file) if ca_file else b""

    def __call__(self) -> Credentials:
        given = self._source.current
        return replace(given, token="", namespace="", roots=self._roots or given.roots)

    def learn(self, roots: bytes) -> None:
        """Trust CA certificates that a node has proved with the fingerprint in a token."""
        self._roots = roots

    def refresh(self) -> None:
        """Read the files again if they have changed. An unusable file changes nothing."""
        self._source.look()
        if self._ca_file is None or self._seen == (marks := _marks(self._ca_file)):
            return
        self._seen = marks
        try:
            self._roots = _roots_in(self._ca_file)
        except ValueError as error:
            _log.warning("ca.not_reloaded", why=str(error))


def _roots_in(file: Path) -> bytes:
    try:
        roots = b"".join(pem for _, pem in fingerprints_in(read_pem(file)))
    except OSError as error:
        raise ValueError(f"cannot read {file}: {error.strerror}") from None
    if not roots:
        raise ValueError(f"{file} contains no PEM certificate; use the cluster's ca.crt")
    return roots


def _marks(*files: Path) -> tuple[tuple[int, int, int], ...]:
    try:
        return tuple((one.st_ino, one.st_size, one.st_mtime_ns) for one in map(os.stat, files))
    except OSError:
        return ()
