"""The bundle of authorities that a node trusts: the file ca.crt, with one or several certificates.

While an authority is replaced, the bundle has the old one and the new one. A line such as
`# trusted until 2027-01-31T00:00:00Z` before a certificate ends the trust in it at that time."""

from __future__ import annotations

import datetime as dt
import re
from collections.abc import Iterable
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import serialization

_UNTIL: Final = "# trusted until "
_CERTIFICATE: Final = re.compile(
    rb"-----BEGIN CERTIFICATE-----(?>-(?!----)|[^-]++)++-----END CERTIFICATE-----"
)


class Trusted(NamedTuple):
    """An authority, and when the trust in it ends; None = when its certificate expires."""

    certificate: x509.Certificate
    until: dt.datetime | None = None


def read_bundle(text: bytes) -> tuple[Trusted, ...]:
    """Return the authorities in a bundle. Raises ValueError, which says what is wrong with it."""
    found: list[Trusted] = []
    behind = 0
    for match in _CERTIFICATE.finditer(text):
        comments = text[behind : match.start()].decode("utf-8", "replace").splitlines()
        behind = match.end()
        try:
            certificate = x509.load_pem_x509_certificate(match[0])
        except ValueError as error:
            raise ValueError(f"certificate {len(found) + 1} is damaged: {error}") from None
        found.append(Trusted(certificate, _until(comments)))
    if not found:
        raise ValueError("it contains no certificate")
    return tuple(found)


def pem_of(authorities: Iterable[Trusted]) -> bytes:
    """Return the certificates of these authorities as PEM."""
    return b"".join(one.certificate.public_bytes(serialization.Encoding.PEM) for one in authorities)


def ends_at(authority: Trusted) -> dt.datetime:
    """Return when the trust in an authority ends."""
    expires_at = authority.certificate.not_valid_after_utc
    return expires_at if authority.until is None else min(authority.until, expires_at)


def trusted_at(authorities: Iterable[Trusted], now: dt.datetime) -> tuple[Trusted, ...]:
    """Return the authorities that are trusted at this time."""
    return tuple(one for one in authorities if now < ends_at(one))


def _until(comments: list[str]) -> dt.datetime | None:
    lines = [line.strip() for line in comments if line.strip().startswith(_UNTIL.strip())]
    if not lines:
        return None
    text = lines[-1].removeprefix(_UNTIL.strip()).strip()
    try:
        until = dt.datetime.fromisoformat(text)
    except ValueError:
        until = None
    if until is None or until.tzinfo is None:
        raise ValueError(
            f"{lines[-1]!r} is not a valid time; use the form '{_UNTIL}2027-01-31T00:00:00Z'"
        )
    return until
