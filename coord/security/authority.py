"""The certificate authority of a cluster: it signs the certificates of nodes and users."""

from __future__ import annotations

import datetime as dt
import ipaddress
from collections.abc import Iterable
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from coord.common.records import dataclass
from coord.security.identity import NODE_NAME, Holder, Identity, name_of_node

AUTHORITY_DAYS: Final = 3650
CERTIFICATE_DAYS: Final = 397
_EARLIER: Final = dt.timedelta(hours=1)  # clocks differ


@dataclass(frozen=True, slots=True)
class Signed:
    """A certificate and its private key, both PEM."""

    certificate: bytes
    key: bytes


@dataclass(frozen=True, slots=True)
class Authority:
    """An authority that can sign. Make one with `create` or `load`."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey

    @classmethod
    def create(cls, cluster_id: str, *, days: int = AUTHORITY_DAYS) -> Authority:
        """Return a new authority for a cluster."""
        key = ec.generate_private_key(ec.SECP256R1())
        name = _name(f"{cluster_id} authority")
        certificate = (
            _begin(name, name, key.public_key(), days)
            .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            .add_extension(_USES_OF_AUTHORITY, critical=True)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False)
            .sign(key, hashes.SHA256())
        )
        return cls(certificate, key)

    @classmethod
    def load(cls, certificate: bytes, key: bytes) -> Authority:
        """Return the authority in these PEM texts. Raises ValueError if they are none, or do not
        belong together."""
        loaded = serialization.load_pem_private_key(key, None)
        found = x509.load_pem_x509_certificate(certificate)
        if not isinstance(loaded, ec.EllipticCurvePrivateKey):
            raise ValueError("the CA's key is not an elliptic curve key")  # noqa: TRY004
        if found.public_key() != loaded.public_key():
            raise ValueError("the CA's certificate and key do not match")
        return cls(found, loaded)

    @property
    def pem(self) -> bytes:
        """The certificate of the authority."""
        return self.certificate.public_bytes(serialization.Encoding.PEM)

    @property
    def key_pem(self) -> bytes:
        """The private key of the authority."""
        return private_pem(self.key)

    def issue(
        self,
        identity: Identity,
        hosts: Iterable[str] = (),
        *,
        days: int = CERTIFICATE_DAYS,
    ) -> Signed:
        """Return a new key and its certificate. `hosts`: names and addresses of a node."""
        key = ec.generate_private_key(ec.SECP256R1())
        certificate = self.sign(identity, key.public_key(), hosts, days=days)
        return Signed(certificate, private_pem(key))

    def sign(
        self,
        identity: Identity,
        public_key: ec.EllipticCurvePublicKey,
        hosts: Iterable[str] = (),
        *,
        days: int = CERTIFICATE_DAYS,
        now: dt.datetime | None = None,
    ) -> bytes:
        """Return a certificate (PEM) for a public key. It does not outlive the authority."""
        uses = [ExtendedKeyUsageOID.CLIENT_AUTH]
        names: list[x509.GeneralName] = [x509.UniformResourceIdentifier(identity.uri)]
        if identity.holder is Holder.NODE:
            uses.append(ExtendedKeyUsageOID.SERVER_AUTH)
            own = (NODE_NAME, name_of_node(identity.name))
            names += [_general(host) for host in dict.fromkeys((*own, *hosts))]
        certificate = (
            _begin(
                _name(identity.name),
                self.certificate.subject,
                public_key,
                days,
                self.certificate.not_valid_after_utc,
                now,
            )
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(x509.ExtendedKeyUsage(uses), critical=False)
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key()), False
            )
            .sign(self.key, hashes.SHA256())
        )
        return certificate.public_bytes(serialization.Encoding.PEM)

    def vouch_for(self, successor: Authority, until: dt.datetime) -> bytes:
        """Return a certificate (PEM) of this authority for the key of its successor. Whoever trusts
        only this one accepts with it what the successor has signed, until that time."""
        days = (until - dt.datetime.now(dt.UTC)).days + 1
        ends = min(until, self.certificate.not_valid_after_utc)
        public_key = successor.key.public_key()
        certificate = (
            _begin(successor.certificate.subject, self.certificate.subject, public_key, days, ends)
            .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            .add_extension(_USES_OF_AUTHORITY, critical=True)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(public_key), False)
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key()), False
            )
            .sign(self.key, hashes.SHA256())
        )
        return certificate.public_bytes(serialization.Encoding.PEM)


_USES_OF_AUTHORITY: Final = x509.KeyUsage(
    digital_signature=False,
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    key_cert_sign=True,
    crl_sign=True,
    encipher_only=False,
    decipher_only=False,
)


def private_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    """Return a private key as PEM, not encrypted."""
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )


def _begin(
    subject: x509.Name,
    issuer: x509.Name,
    public_key: ec.EllipticCurvePublicKey,
    days: int,
    at_most: dt.datetime | None = None,
    now: dt.datetime | None = None,
) -> x509.CertificateBuilder:
    now = now or dt.datetime.now(dt.UTC)
    ends = now + dt.timedelta(days=days)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(public_key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - _EARLIER)
        .not_valid_after(ends if at_most is None else min(ends, at_most))
    )


def _name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text[:64])])


def _general(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host.strip("[]")))
    except ValueError:
        return x509.DNSName(host)
