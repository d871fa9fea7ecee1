"""A node that has the key of the authority: it signs for new nodes, and renews its own
certificate."""

from __future__ import annotations

import datetime as dt
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from coord.node.provision.cluster import ClusterFiles, create
from coord.node.provision.layout import ClusterPlan, nodes_in
from coord.security.authority import private_pem
from coord.security.identity import Holder, Identity
from coord.security.node_files import load_node_files
from coord.security.private_files import replace_file
from coord.security.signing import NodeAuthority, key_in

NOW = dt.datetime.now(dt.UTC)


@pytest.fixture
def files(tmp_path: Path) -> ClusterFiles:
    return create(tmp_path / "c", ClusterPlan("c", nodes_in("n1=host1,n2=10.0.0.2")), days=30)


def request(key: ec.EllipticCurvePrivateKey) -> bytes:
    made = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    return made.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def certificate(folder: Path) -> x509.Certificate:
    return x509.load_pem_x509_certificate((folder / "node.crt").read_bytes())


def test_a_new_node_gets_what_it_needs(files: ClusterFiles, tmp_path: Path) -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    own = files.certificates_of("n1")
    issued = NodeAuthority(own, "c").issue("n3", key_in(request(key)).key, ["host3"])
    new = tmp_path / "n3"
    new.mkdir()
    replace_file(new / "ca.crt", issued.roots)
    replace_file(new / "node.crt", issued.certificate)
    replace_file(new / "node.key", private_pem(key))
    assert load_node_files(new, Identity("c", Holder.NODE, "n3"), NOW)
    assert not NodeAuthority(new, "c").can_sign()


def test_a_request_must_be_signed_with_its_own_key() -> None:
    key, other = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    assert key_in(request(key)).hash == key_in(request(key)).hash
    assert key_in(request(key)).hash != key_in(request(other)).hash
    der = x509.load_pem_x509_csr(request(key)).public_bytes(serialization.Encoding.DER)
    forged = x509.load_der_x509_csr(der[:-1] + bytes([der[-1] ^ 1]))
    with pytest.raises(ValueError, match="own key"):
        key_in(forged.public_bytes(serialization.Encoding.PEM))
    with pytest.raises(ValueError, match="P-256"):
        key_in(request(ec.generate_private_key(ec.SECP384R1())))


def test_a_certificate_is_renewed_in_its_last_third(files: ClusterFiles) -> None:
    own = files.certificates_of("n2")
    old = certificate(own)
    assert not NodeAuthority(own, "c").renew_own(NOW + dt.timedelta(days=19))
    assert certificate(own) == old
    assert NodeAuthority(own, "c").renew_own(NOW + dt.timedelta(days=21))
    new = certificate(own)
    assert new.not_valid_after_utc > old.not_valid_after_utc + dt.timedelta(days=300)
    assert load_node_files(own, Identity("c", Holder.NODE, "n2"), NOW)
    kind = x509.SubjectAlternativeName
    names = [one.extensions.get_extension_for_class(kind).value for one in (old, new)]
    assert set(names[0]) == set(names[1])


def test_a_node_without_the_key_renews_nothing(files: ClusterFiles) -> None:
    own = files.certificates_of("n1")
    (own / "ca.key").unlink()
    assert not NodeAuthority(own, "c").renew_own(NOW + dt.timedelta(days=29))


def test_an_authority_that_does_not_fit_is_refused(files: ClusterFiles, tmp_path: Path) -> None:
    other = create(tmp_path / "other", ClusterPlan("c", nodes_in("1")))
    own = files.certificates_of("n1")
    replace_file(own / "ca.key", (other.certificates_of("n1") / "ca.key").read_bytes())
    with pytest.raises(ValueError, match="certificate and key do not match"):
        NodeAuthority(own, "c").renew_own(NOW + dt.timedelta(days=29))
