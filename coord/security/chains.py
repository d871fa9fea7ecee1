"""Chains of certificates: who has signed what, and when it is valid."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable, Sequence

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

from coord.security.tls_support import key_problem


def trust_path(
    chain: Sequence[x509.Certificate], roots: Sequence[x509.Certificate]
) -> list[x509.Certificate]:
    """Return the shortest path from the first certificate of a chain to one of `roots`, with both
    ends. It is empty if there is none."""
    path, unused = list(chain[:1]), list(chain[1:])
    while True:
        if root := _issuer_of(path[-1], roots):
            return [*path, root]
        above = _issuer_of(path[-1], unused)
        if above is None:
            return []
        unused.remove(above)
        path.append(above)


def problem_of(certificate: bytes, roots: bytes, now: dt.datetime) -> str:
    """Return why somebody who trusts these authorities refuses a certificate (all PEM), or an empty
    text."""
    try:
        chain = x509.load_pem_x509_certificates(certificate)
        trusted = x509.load_pem_x509_certificates(roots)
    except ValueError:
        return "it is damaged"
    if now < chain[0].not_valid_before_utc:
        return "it is not valid yet, or this machine's clock is wrong"
    if now >= chain[0].not_valid_after_utc:
        return "it has expired"
    return key_problem(chain[0]) if trust_path(chain, trusted) else "it was issued by another CA"


def _issuer_of(
    certificate: x509.Certificate, candidates: Iterable[x509.Certificate]
) -> x509.Certificate | None:
    return next((one for one in candidates if _is_issued_by(certificate, one)), None)


def _is_issued_by(certificate: x509.Certificate, authority: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(authority)
    except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm:
        return False
    return True
