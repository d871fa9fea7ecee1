"""Checks that both TLS libraries of a node can use a certificate.

The peer port uses OpenSSL, which is tested with a real handshake in memory. The client port uses
gRPC's BoringSSL, which cannot be run without a socket, so its additional limits are listed here."""

from __future__ import annotations

import ssl
from collections.abc import Sequence
from typing import Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

_LEAF_KEYS: Final = frozenset({"RSA", "P-256", "P-384"})
_CA_KEYS: Final = _LEAF_KEYS | {"P-521", "Ed25519"}
_CURVES: Final = {"secp256r1": "P-256", "secp384r1": "P-384", "secp521r1": "P-521"}
_MIN_RSA_BITS: Final = 2048  # Python's ssl module refuses shorter keys
_FLIGHTS: Final = 3  # of each side; TLS 1.3 needs two, and one more to negotiate a group


def key_problem(leaf: x509.Certificate) -> str:
    """Return why gRPC cannot use the key of a node or client certificate, or an empty string."""
    kind = _key_type(leaf)
    if kind not in _LEAF_KEYS:
        return f"its key type is {kind}, and gRPC supports only RSA, P-256 and P-384"
    for extension in leaf.extensions:
        if isinstance(extension.value, x509.KeyUsage) and not extension.value.digital_signature:
            return "it lacks the key usage digitalSignature"
    return ""


def path_problem(path: Sequence[x509.Certificate]) -> str:
    """Return why a node cannot use a path from its certificate to a trusted CA, or an empty
    string."""
    leaf, *issuers = path
    if problem := key_problem(leaf):
        return problem
    for certificate in path:
        key = certificate.public_key()
        if isinstance(key, rsa.RSAPublicKey) and key.key_size < _MIN_RSA_BITS:
            whose = "it" if certificate is leaf else f"the CA {_subject(certificate)}"
            return f"{whose} has an RSA key of {key.key_size} bits, and {_MIN_RSA_BITS} are needed"
    for issued, issuer in zip(path, issuers, strict=False):
        name = f"the CA {_subject(issuer)}"
        if (kind := _key_type(issuer)) not in _CA_KEYS:
            return f"the key type of {name} is {kind}, which gRPC does not support"
        if _has_unusual_salt(issued):
            return f"{name} signs with RSA-PSS, and gRPC needs a salt as long as the digest"
        if _constrains_addresses(issuer) and _has_addresses(leaf):
            return f"it lists IP addresses, and gRPC cannot check the IP name constraints of {name}"
    return ""


def handshake_problem(accepting: ssl.SSLContext, dialling: ssl.SSLContext) -> str:
    """Connect two contexts in memory. Return why the handshake fails, or an empty string."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = dialling.wrap_bio(to_client, to_server)
    server = accepting.wrap_bio(to_server, to_client, server_side=True)
    for side in (client, server) * _FLIGHTS:
        try:
            side.do_handshake()
        except ssl.SSLWantReadError:
            continue
        except ssl.SSLCertVerificationError as error:
            return error.verify_message
        except ssl.SSLError as error:
            return (error.reason or "unknown error").lower().replace("_", " ")
    return ""


def _key_type(certificate: x509.Certificate) -> str:
    try:
        key = certificate.public_key()
    except UnsupportedAlgorithm, ValueError:
        return "unknown"
    usual = key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    is_usual = usual in certificate.tbs_certificate_bytes
    if isinstance(key, rsa.RSAPublicKey):
        return "RSA" if is_usual else "RSA-PSS"
    if isinstance(key, ec.EllipticCurvePublicKey):
        curve = _CURVES.get(key.curve.name, key.curve.name)
        return curve if is_usual else f"{curve} with explicit parameters or a compressed point"
    return type(key).__name__.removesuffix("PublicKey")


def _has_unusual_salt(certificate: x509.Certificate) -> bool:
    used, digest = certificate.signature_algorithm_parameters, certificate.signature_hash_algorithm
    if not isinstance(used, padding.PSS) or digest is None:
        return False
    return used._salt_length != digest.digest_size  # cryptography has no public accessor


def _constrains_addresses(ca: x509.Certificate) -> bool:
    return any(
        isinstance(name, x509.IPAddress)
        for one in ca.extensions
        if isinstance(one.value, x509.NameConstraints)
        for name in (*(one.value.permitted_subtrees or ()), *(one.value.excluded_subtrees or ()))
    )


def _has_addresses(leaf: x509.Certificate) -> bool:
    return any(
        one.value.get_values_for_type(x509.IPAddress)
        for one in leaf.extensions
        if isinstance(one.value, x509.SubjectAlternativeName)
    )


def _subject(certificate: x509.Certificate) -> str:
    return repr(certificate.subject.rfc4514_string())
