"""Certificates of release 0.2.0 have a key usage that Go cannot parse. They still load, and are
replaced."""

from __future__ import annotations

import datetime as dt
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from coord.node.provision.cluster import ClusterFiles, create
from coord.node.provision.layout import ClusterPlan, nodes_in
from coord.security.legacy_usage import has_legacy_usage
from coord.security.node_certificates import NodeCertificates
from coord.security.signing import NodeAuthority, key_in
from tests.support.cli import Cli
from tests.support.legacy_certificates import add_legacy_usage

NOW = dt.datetime.now(dt.UTC)


@pytest.fixture
def released(tmp_path: Path) -> ClusterFiles:
    """The files of `coord init` as release 0.2 made them."""
    files = create(tmp_path / "cluster", ClusterPlan("coord", nodes_in("2")))
    (files.directory / "authority" / "standard-certificates").unlink()
    for node_id in "n1", "n2":
        add_legacy_usage(files.certificates_of(node_id), files.directory / "authority" / "ca.key")
    return files


def certificate_of(files: ClusterFiles, node_id: str) -> x509.Certificate:
    return x509.load_pem_x509_certificate(
        (files.certificates_of(node_id) / "node.crt").read_bytes()
    )


def test_go_can_parse_every_identifier_in_a_new_certificate(tmp_path: Path) -> None:
    found = certificate_of(create(tmp_path / "c", ClusterPlan("coord", nodes_in("1"))), "n1")
    usages = found.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    for identifier in (*usages, *(one.oid for one in found.extensions)):
        assert max(map(int, identifier.dotted_string.split("."))) < 2**31
    names = found.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert [str(one) for one in names.get_values_for_type(x509.IPAddress)] == ["127.0.0.1"]


def test_a_node_replaces_its_certificate_once_the_cluster_serves(released: ClusterFiles) -> None:
    leader, follower = (NodeAuthority(released.certificates_of(n), "coord") for n in ("n1", "n2"))
    issued = leader.issue("n2", key_in(follower.request()).key, ())
    assert not has_legacy_usage(x509.load_pem_x509_certificate(issued.certificate))
    assert (leader.renew_own(NOW), follower.adopt(issued, NOW)) == (False, False)
    assert all(has_legacy_usage(certificate_of(released, one)) for one in ("n1", "n2"))

    leader.is_upgraded = follower.is_upgraded = lambda: True
    assert (leader.renew_own(NOW), follower.adopt(issued, NOW)) == (True, True)
    assert not any(has_legacy_usage(certificate_of(released, one)) for one in ("n1", "n2"))
    assert (leader.renew_own(NOW), follower.adopt(issued, NOW)) == (False, False)


def test_nodes_accept_both_kinds_from_each_other(released: ClusterFiles) -> None:
    old = NodeCertificates(released.certificates_of("n1"), "coord", "n1")
    old_peer = certificate_of(released, "n2")
    released.renew()
    new = NodeCertificates(released.certificates_of("n1"), "coord", "n1")
    assert (old.files.is_legacy, new.files.is_legacy) == (True, False)
    for own in old, new:
        for peer in old_peer, certificate_of(released, "n2"):
            assert own.refuse(peer.public_bytes(Encoding.DER), "n2") is None


@pytest.mark.parametrize(
    ("change", "node_id"),
    [
        ("--renew", "n1"),
        ("--renew --drop-legacy-usage", "n1"),
        ("--new-authority", "n1"),
        ("--add n3=127.0.0.1:7402", "n3"),
    ],
)
def test_init_never_issues_the_usage(released, monkeypatch, capsys, change, node_id) -> None:
    cli = Cli(monkeypatch, capsys)
    assert cli("init", "--dir", str(released.directory), *change.split()).code == 0
    assert not has_legacy_usage(certificate_of(released, node_id))
