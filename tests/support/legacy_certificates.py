"""Node certificates as release 0.2.0 issued them."""

from __future__ import annotations

from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from coord.security.legacy_usage import LEGACY_USAGE
from coord.security.signing import load_key


def add_legacy_usage(certificates: Path, authority_key: Path) -> None:
    """Sign the certificate in a node's directory again, with the legacy key usage."""
    path = certificates / "node.crt"
    old = x509.load_pem_x509_certificate(path.read_bytes())
    new = (
        x509.CertificateBuilder()
        .subject_name(old.subject)
        .issuer_name(old.issuer)
        .public_key(old.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(old.not_valid_before_utc)
        .not_valid_after(old.not_valid_after_utc)
    )
    for extension in old.extensions:
        value = extension.value
        if isinstance(value, x509.ExtendedKeyUsage):
            value = x509.ExtendedKeyUsage([*value, LEGACY_USAGE])
        new = new.add_extension(value, extension.critical)
    signed = new.sign(load_key(authority_key.read_bytes()), hashes.SHA256())
    path.write_bytes(signed.public_bytes(Encoding.PEM))
