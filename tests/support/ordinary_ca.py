"""Certificates shaped like those of cert-manager's CA issuer, and Kubernetes secret volumes.

With default usages, cert-manager sets the key usages "digital signature" and "key encipherment" and
no extended key usage. Without `commonName`, the subject is empty and the alternative names are
critical. `tls.crt` holds the leaf and the intermediates, and `ca.crt` the highest known issuer."""

from __future__ import annotations

import datetime as dt
import ipaddress
import shutil
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PrivateFormat

NAMES = ("node.coord.internal", "127.0.0.1")
_USAGES = (
    *("digital_signature", "content_commitment", "key_encipherment", "data_encipherment"),
    *("key_agreement", "key_cert_sign", "crl_sign", "encipher_only", "decipher_only"),
)
_CURVES = {
    "P-256": ec.SECP256R1,
    "P-384": ec.SECP384R1,
    "P-521": ec.SECP521R1,
    "secp256k1": ec.SECP256K1,
}


@cache
def _rsa_key(bits: int) -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(65537, bits)


def new_key(kind: str) -> Any:
    """Return a key such as "P-256", "Ed25519" or "RSA-2048". RSA keys are slow, so they repeat."""
    if kind.startswith("RSA-"):
        return _rsa_key(int(kind.removeprefix("RSA-")))
    if kind in _CURVES:
        return ec.generate_private_key(_CURVES[kind]())
    return {"Ed25519": ed25519.Ed25519PrivateKey, "Ed448": ed448.Ed448PrivateKey}[kind].generate()


@dataclass(frozen=True)
class Issued:
    """A certificate with its key. A root has no `issuer`."""

    certificate: x509.Certificate
    key: Any
    issuer: Issued | None

    @property
    def pem(self) -> bytes:
        return self.certificate.public_bytes(Encoding.PEM)

    @property
    def chain(self) -> bytes:
        """This certificate and the intermediates above it."""
        return b"" if self.issuer is None else self.pem + self.issuer.chain

    @property
    def root(self) -> Issued:
        return self if self.issuer is None else self.issuer.root

    def key_pem(self, form: PrivateFormat = PrivateFormat.PKCS8) -> bytes:
        return bytes(self.key.private_bytes(Encoding.PEM, form, serialization.NoEncryption()))


def new_ca(name: str, issuer: Issued | None = None, key: str = "P-256", **options: Any) -> Issued:
    """Return a root, or an intermediate of `issuer`."""
    options = {"usages": ("digital_signature", "key_cert_sign"), "is_ca": True, **options}
    return _issue(issuer, x509.Name.from_rfc4514_string(f"CN={name}"), key, **options)


def new_leaf(
    issuer: Issued, uri: str, names: Sequence[str] = NAMES, key: str = "P-256", **options: Any
) -> Issued:
    """Return a certificate for a URI (none if empty), host names and IP addresses."""
    general: list[x509.GeneralName] = [x509.UniformResourceIdentifier(one) for one in uri.split()]
    general += [
        x509.IPAddress(ipaddress.ip_address(one)) if one[0].isdigit() else x509.DNSName(one)
        for one in names
    ]
    return _issue(issuer, x509.Name([]), key, extra=x509.SubjectAlternativeName(general), **options)


def _issue(
    issuer: Issued | None,
    subject: x509.Name,
    kind: str,
    *,
    usages: Sequence[str] = ("digital_signature", "key_encipherment"),
    extended: Sequence[x509.ObjectIdentifier] = (),
    is_ca: bool = False,
    path_length: int | None = None,
    days: int = 90,
    extra: x509.ExtensionType | None = None,
    rsa_padding: Any = None,
) -> Issued:
    key, now = new_key(kind), dt.datetime.now(dt.UTC)
    signer = key if issuer is None else issuer.key
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(subject if issuer is None else issuer.certificate.subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now + dt.timedelta(days=min(days, 0) - 1))
        .not_valid_after(now + dt.timedelta(days=days))
        .add_extension(x509.BasicConstraints(is_ca, path_length), critical=True)
        .add_extension(x509.KeyUsage(**{one: one in usages for one in _USAGES}), critical=True)
    )
    if extended:
        builder = builder.add_extension(x509.ExtendedKeyUsage(extended), critical=False)
    if extra is not None:
        builder = builder.add_extension(extra, critical=True)
    is_edwards = isinstance(signer, ed25519.Ed25519PrivateKey | ed448.Ed448PrivateKey)
    digest = None if is_edwards else hashes.SHA256()
    return Issued(builder.sign(signer, digest, rsa_padding=rsa_padding), key, issuer)


def mount(
    folder: Path, leaf: Issued, roots: bytes = b"", form: PrivateFormat = PrivateFormat.PKCS8
) -> Path:
    """Write or update a secret volume as the kubelet does: each file is a symlink into `..data`,
    which is itself a symlink and is replaced atomically."""
    folder.mkdir(parents=True, exist_ok=True)
    version, data = Path(tempfile.mkdtemp(prefix="..", dir=folder)), folder / "..data"
    previous = data.resolve() if data.exists() else None
    files = {"tls.crt": leaf.chain, "tls.key": leaf.key_pem(form), "ca.crt": roots or leaf.root.pem}
    for name, content in files.items():
        (version / name).write_bytes(content)
        (version / name).chmod(0o440)
    (folder / "..data_tmp").symlink_to(version.name)
    (folder / "..data_tmp").replace(data)
    if previous is None:
        for name in files:
            (folder / name).symlink_to(f"..data/{name}")
    else:
        shutil.rmtree(previous)
    return folder
