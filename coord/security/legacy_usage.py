"""Reads stored data: node certificates that release 0.2.0 issued, with a private key usage.

Nodes accept such a certificate, but Go programs such as `etcdctl` cannot parse it. A node therefore
replaces it without waiting for it to expire: see `coord.security.signing`."""

from __future__ import annotations

from typing import Final

from cryptography import x509

LEGACY_USAGE: Final = x509.ObjectIdentifier("2.25.227539127432961038914839187433204179237")


def has_legacy_usage(certificate: x509.Certificate) -> bool:
    """Return whether a certificate has the private extended key usage."""
    return any(
        isinstance(one.value, x509.ExtendedKeyUsage) and LEGACY_USAGE in one.value
        for one in certificate.extensions
    )
