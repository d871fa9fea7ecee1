"""Tokens: a secret of 256 random bits, and the fingerprint of the authority that nodes trust.

The text is KIND.FINGERPRINT.SECRET, for a join token with the nodes to ask behind it. The cluster
stores only a hash of the secret. With the fingerprint a client checks the certificates that a node
gives it, so that one text is all that it needs."""

from __future__ import annotations

import base64
import binascii
import hashlib
import re
import secrets
import ssl
from collections.abc import Iterator, Sequence
from enum import StrEnum
from typing import TYPE_CHECKING, Final

from coord.common.records import dataclass

if TYPE_CHECKING:
    from cryptography import x509  # loading it takes longer than all that happens here

_SECRET_BYTES: Final = 32
_FINGERPRINT_BYTES: Final = 16
_MAX_CHARS: Final = 4_096
_SECRET: Final = re.compile(r"[A-Za-z0-9_-]{43}")
_CERTIFICATE: Final = re.compile(
    rb"-----BEGIN CERTIFICATE-----(?>-(?!----)|[^-]++)++-----END CERTIFICATE-----"
)


class TokenKind(StrEnum):
    """The first part of the text of a token."""

    ACCESS = "coord"  # stands for a user
    JOIN = "coord-join"  # takes in a node


@dataclass(frozen=True, slots=True)
class Token:
    """A token. `fingerprint` is empty if the authority is known in another way. `endpoints`: the
    nodes that a new one asks."""

    kind: TokenKind
    secret: str
    fingerprint: str = ""
    endpoints: tuple[str, ...] = ()

    @property
    def text(self) -> str:
        """The text that people copy."""
        parts = [self.kind.value, self.fingerprint, self.secret]
        if self.endpoints:
            parts.append(_encode(",".join(self.endpoints).encode()))
        return ".".join(parts)

    @property
    def secret_hash(self) -> bytes:
        """What the cluster stores."""
        return hash_of(self.secret)

    def __repr__(self) -> str:
        return f"Token({self.kind.value}, secret hidden)"


def new_token(kind: TokenKind, fingerprint: str = "", endpoints: Sequence[str] = ()) -> Token:
    """Return a token with a new random secret."""
    return Token(kind, _encode(secrets.token_bytes(_SECRET_BYTES)), fingerprint, tuple(endpoints))


def token_in(text: str) -> Token:
    """Return the token in a text. Raises ValueError, which does not show the secret."""
    parts = text.strip().split(".")
    if len(text) > _MAX_CHARS or len(parts) not in (3, 4) or parts[0] not in tuple(TokenKind):
        raise ValueError(
            "this is not a cluster token: a token begins with 'coord.' or 'coord-join.'"
        )
    if not _SECRET.fullmatch(parts[2]):
        raise ValueError("the token is malformed: copy all of it, on one line")
    endpoints: tuple[str, ...] = ()
    if len(parts) == 4:
        try:
            endpoints = tuple(_decode(parts[3]).decode().split(","))
        except binascii.Error, UnicodeDecodeError:
            raise ValueError("the token is malformed: copy all of it, on one line") from None
    return Token(TokenKind(parts[0]), parts[2], parts[1], endpoints)


def hash_of(secret: str) -> bytes:
    """Return the hash under which the cluster knows a secret. With 256 random bits, a plain hash is
    enough: nobody can guess them."""
    return hashlib.sha256(secret.encode()).digest()


def fingerprint_of(certificate: x509.Certificate) -> str:
    """Return the fingerprint of an authority, as tokens have it."""
    from cryptography.hazmat.primitives.serialization import Encoding

    return _fingerprint(certificate.public_bytes(Encoding.DER))


def fingerprint_in(token: str) -> str:
    """Return the fingerprint in the text of a token for people and programs. A JWT has none."""
    kind, _, rest = token.partition(".")
    return rest.partition(".")[0] if kind == TokenKind.ACCESS else ""


def fingerprints_in(roots: bytes) -> Iterator[tuple[str, bytes]]:
    """Yield each certificate in a bundle (PEM) with its fingerprint. The authority that signs new
    certificates comes first."""
    for found in _CERTIFICATE.findall(roots):
        try:
            der = ssl.PEM_cert_to_DER_cert(found.decode("ascii"))
        except ValueError:
            continue
        yield _fingerprint(der), found + b"\n"


def _fingerprint(der: bytes) -> str:
    return _encode(hashlib.sha256(der).digest()[:_FINGERPRINT_BYTES])


def _encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data, padded=False).decode()


def _decode(text: str) -> bytes:
    return base64.b64decode(text, b"-_", padded=False, ignorechars=b"")
