"""A stand-in for cert-manager."""

from __future__ import annotations

import datetime as dt

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID

from coord.security.authority import Authority
from tests.support.api_server import pem_of
from tests.support.kubernetes import Manifest

_ANY_FIELDS = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
CERTIFICATE_CRD = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "certificates.cert-manager.io"},
    "spec": {
        "group": "cert-manager.io",
        "scope": "Namespaced",
        "names": {"kind": "Certificate", "plural": "certificates"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": _ANY_FIELDS}],
    },
}


def secret_for(spec: Manifest, ca: Authority) -> Manifest:
    """Return the Secret for a cert-manager Certificate."""
    assert spec["usages"] == ["digital signature", "server auth", "client auth"]
    assert (spec["privateKey"]["algorithm"], spec["privateKey"]["size"]) == ("ECDSA", 256)
    key, now = ec.generate_private_key(ec.SECP256R1()), dt.datetime.now(dt.UTC)
    names = [
        *map(x509.UniformResourceIdentifier, spec["uris"]),
        *map(x509.DNSName, spec["dnsNames"]),
    ]
    uses = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    certificate = (
        x509.CertificateBuilder(
            ca.certificate.subject,
            x509.Name.from_rfc4514_string(f"CN={spec['commonName']}"),
            key.public_key(),
            x509.random_serial_number(),
            now,
            now + dt.timedelta(days=90),
        )
        .add_extension(x509.SubjectAlternativeName(names), critical=False)
        .add_extension(x509.ExtendedKeyUsage(uses), critical=False)
        .sign(ca.key, hashes.SHA256())
    )
    files = {
        "ca.crt": ca.pem,
        "tls.crt": certificate.public_bytes(serialization.Encoding.PEM),
        "tls.key": pem_of(key),
    }
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": spec["secretName"]},
        "stringData": {name: content.decode() for name, content in files.items()},
    }
