"""The authority as a node has it: the file ca.key beside its own certificates.

With it, the node signs the certificates of nodes that join, and a new one for itself before its own
expires. Without it, the node asks the leader for one.

A certificate with the legacy key usage (`coord.security.legacy_usage`) is replaced early."""

from __future__ import annotations

import datetime as dt
import hashlib
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final, NamedTuple, TypeGuard

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from coord.common.textfiles import read_pem
from coord.security.authority import Authority
from coord.security.identity import Holder, Identity
from coord.security.legacy_usage import has_legacy_usage
from coord.security.node_certificates import utc_now
from coord.security.node_files import (
    AUTHORITY_KEY_FILE,
    CERTIFICATE_FILE,
    KEY_FILE,
    ROOTS_FILE,
    identity_of,
    is_tls_secret,
)
from coord.security.private_files import PUBLIC, replace_file

RENEW_IN_LAST: Final = 1 / 3
"""The part of its time in which a certificate is renewed."""


class IssuedCertificate(NamedTuple):
    """What a new node gets: its certificate, and the authorities to trust. Both are PEM."""

    certificate: bytes
    roots: bytes


class NewKey(NamedTuple):
    """The public key in a certificate request, and the hash that a join token is bound to."""

    key: ec.EllipticCurvePublicKey
    hash: bytes


def key_in(request: bytes) -> NewKey:
    """Return the key in a certificate request (PEM), whose sender has proved to own it. Raises
    ValueError."""
    found = x509.load_pem_x509_csr(request)
    key = found.public_key()
    if not _is_p256(key):
        raise ValueError("its key is not a P-256 key")
    if not found.is_signature_valid:
        raise ValueError("it is not signed with its own key")
    der = key.public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    return NewKey(key, hashlib.sha256(der).digest())


def load_key(pem: bytes) -> ec.EllipticCurvePrivateKey:
    """Return a private key that is not encrypted. Raises ValueError."""
    found = serialization.load_pem_private_key(pem, None)
    if not isinstance(found, ec.EllipticCurvePrivateKey):
        raise ValueError("the key is not an elliptic curve key")  # noqa: TRY004
    return found


def request_for(key: ec.EllipticCurvePrivateKey) -> bytes:
    """Return a certificate request (PEM), which proves who has the key. The cluster decides what
    the certificate says."""
    request = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    return request.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


class NodeAuthority:
    """The authority in the directory of a node's certificates. The files are read at each use, so
    they can be replaced. Every method may block for as long as the disk does.

    The owner sets `is_upgraded`, which reports whether the cluster has reached the lowest level
    that a node serves. Until then, the files must stay usable by the build that wrote them."""

    def __init__(
        self, directory: Path, cluster_id: str, now: Callable[[], dt.datetime] = utc_now
    ) -> None:
        self._now = now
        self.is_upgraded: Callable[[], bool] = lambda: False
        self._directory = directory
        self._cluster_id = cluster_id

    def can_sign(self) -> bool:
        """Return whether the node has the key of the authority."""
        has_key = (self._directory / AUTHORITY_KEY_FILE).exists()
        return has_key and not is_tls_secret(self._directory)

    def is_renewable(self) -> bool:
        """Return whether the cluster could have issued this node's certificate. If not, an external
        CA renews it. Raises OSError and ValueError."""
        return not is_tls_secret(self._directory) and _is_p256(self._own().public_key())

    def issue(
        self, node_id: str, key: ec.EllipticCurvePublicKey, hosts: Iterable[str]
    ) -> IssuedCertificate:
        """Return what a new node needs. Raises OSError and ValueError if this node cannot sign."""
        identity = Identity(self._cluster_id, Holder.NODE, node_id)
        certificate = self._load().sign(identity, key, hosts, now=self._now())
        return IssuedCertificate(certificate + self._links(), self._read(ROOTS_FILE))

    def renew_own(self, now: dt.datetime) -> bool:
        """Replace the certificate of this node if it expires soon or has the legacy key usage.
        The key stays, so that the change is one file. Return whether there is a new one.
        Raises OSError and ValueError, also if ca.key is unusable and nothing is due yet."""
        if not self.can_sign():
            return False
        authority, own = self._load(), self._own()
        is_outdated = has_legacy_usage(own) and self.is_upgraded()
        if now < _renew_at(own) and not is_outdated:
            return False
        identity, key = identity_of(own), own.public_key()
        if identity is None or not isinstance(key, ec.EllipticCurvePublicKey):
            return False
        fresh = authority.sign(identity, key, _hosts_of(own), now=self._now())
        ends = x509.load_pem_x509_certificate(fresh).not_valid_after_utc
        if ends <= own.not_valid_after_utc and not is_outdated:
            return False  # the authority expires too: it has to be replaced
        replace_file(self._directory / CERTIFICATE_FILE, fresh + self._links(), PUBLIC)
        return True

    def request(self) -> bytes:
        """Return a certificate request for the present key of this node. Raises OSError and
        ValueError."""
        return request_for(load_key(self._read(KEY_FILE)))

    def adopt(self, issued: IssuedCertificate, now: dt.datetime) -> bool:
        """Use what the leader has signed, if the own certificate expires soon, the authorities have
        changed, or the legacy key usage is gone. Return whether that is so. Raises OSError and
        ValueError."""
        own, offered = self._own(), x509.load_pem_x509_certificate(issued.certificate)
        is_outdated = has_legacy_usage(own) and not has_legacy_usage(offered) and self.is_upgraded()
        if now < _renew_at(own) and issued.roots == self._read(ROOTS_FILE) and not is_outdated:
            return False
        replace_file(self._directory / ROOTS_FILE, issued.roots, PUBLIC)
        replace_file(self._directory / CERTIFICATE_FILE, issued.certificate, PUBLIC)
        return True

    def _own(self) -> x509.Certificate:
        return x509.load_pem_x509_certificate(self._read(CERTIFICATE_FILE))

    def _load(self) -> Authority:
        return Authority.load(self._read(ROOTS_FILE), self._read(AUTHORITY_KEY_FILE))

    def _links(self) -> bytes:
        """Return what follows the certificate of this node in its file: the way to an authority
        that others may still know instead of the present one."""
        chain = x509.load_pem_x509_certificates(self._read(CERTIFICATE_FILE))
        return b"".join(one.public_bytes(serialization.Encoding.PEM) for one in chain[1:])

    def _read(self, name: str) -> bytes:
        return read_pem(self._directory / name)


def _is_p256(key: object) -> TypeGuard[ec.EllipticCurvePublicKey]:
    return isinstance(key, ec.EllipticCurvePublicKey) and isinstance(key.curve, ec.SECP256R1)


def _renew_at(certificate: x509.Certificate) -> dt.datetime:
    begins, ends = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    return ends - (ends - begins) * RENEW_IN_LAST


def _hosts_of(certificate: x509.Certificate) -> list[str]:
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    addresses = names.get_values_for_type(x509.IPAddress)
    return [*names.get_values_for_type(x509.DNSName), *(str(one) for one in addresses)]
