"""Certificates for tests: an authority, what it signs, and the port of a node that shows them."""

from __future__ import annotations

from functools import cache

from coord.client import Credentials
from coord.security.authority import Authority, Signed
from coord.security.channels import Pem
from coord.security.identity import Holder, Identity
from coord.security.tokens import Token, TokenKind, fingerprint_of, new_token

CLUSTER = "c1"


@cache
def authority(name: str = "") -> Authority:
    """An authority for each name; making one takes a moment."""
    return Authority.create(CLUSTER + name)


class NodePort:
    """The certificates of a node's port; see `coord.security.channels.PortCertificates`."""

    def __init__(
        self, signer: Authority, *others: Authority, clients_need_certificates: bool = False
    ) -> None:
        self.clients_need_certificates = clients_need_certificates
        self.replace(signer, *others)

    def replace(self, signer: Authority, *others: Authority) -> None:
        """Show a new certificate of this authority, and trust the others as well."""
        signed = signer.issue(Identity(CLUSTER, Holder.NODE, "n1"))
        roots = b"".join(one.pem for one in (signer, *others))
        self._pem = Pem(roots, signed.certificate, signed.key)

    def pem(self) -> Pem:
        return self._pem


def user_certificate(signer: Authority, name: str = "ann") -> Signed:
    return signer.issue(Identity(CLUSTER, Holder.USER, name))


def access_token(signer: Authority) -> Token:
    """A token with the fingerprint of an authority."""
    return new_token(TokenKind.ACCESS, fingerprint_of(signer.certificate))


def full_credentials(signer: Authority, token: str = "") -> Credentials:
    """What mutual TLS needs."""
    signed = user_certificate(signer)
    return Credentials(token, signer.pem, signed.certificate, signed.key)
