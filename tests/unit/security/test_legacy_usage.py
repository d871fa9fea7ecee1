"""Nodes of release 0.2 require a key usage that Go cannot parse. It is issued only while they may
be members."""

from __future__ import annotations

import datetime as dt
from dataclasses import replace
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from coord.node.provision.cluster import ClusterFiles, create
from coord.node.provision.layout import ClusterPlan, nodes_in
from coord.security.node_certificates import NodeCertificates
from coord.security.node_files import has_legacy_usage
from coord.security.signing import NodeAuthority, key_in
from tests.support.cli import Cli

NOW = dt.datetime.now(dt.UTC)


@pytest.fixture
def released(tmp_path: Path) -> ClusterFiles:
    """The files of `coord init` as release 0.2 made them."""
    files = create(tmp_path / "cluster", ClusterPlan("coord", nodes_in("2")))
    (files.directory / "authority" / "standard-certificates").unlink()
    replace(files, legacy=True).renew()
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


def test_a_node_keeps_the_usage_until_the_cluster_is_upgraded(released: ClusterFiles) -> None:
    leader, follower = (NodeAuthority(released.certificates_of(n), "coord") for n in ("n1", "n2"))
    key, later = key_in(follower.request()).key, NOW + dt.timedelta(days=300)
    assert not leader.renew_own(NOW)
    assert follower.adopt(leader.issue("n2", key, ()), later)
    assert has_legacy_usage(certificate_of(released, "n2"))

    leader.is_upgraded = follower.is_upgraded = lambda: True
    assert leader.renew_own(NOW)
    assert not has_legacy_usage(certificate_of(released, "n1"))
    assert not leader.renew_own(NOW)

    leader.is_upgraded = lambda: False  # as after a restart, before the log is applied
    assert follower.adopt(leader.issue("n2", key, ()), NOW)
    assert not has_legacy_usage(certificate_of(released, "n2"))


def test_nodes_accept_both_kinds_from_each_other(released: ClusterFiles) -> None:
    own = NodeCertificates(released.certificates_of("n1"), "coord", "n1")
    for legacy in (True, False):
        replace(released, legacy=legacy).renew()
        assert own.refuse(certificate_of(released, "n2").public_bytes(Encoding.DER), "n2") is None


def test_init_keeps_the_usage_until_it_is_told_to_drop_it(
    released: ClusterFiles, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    cli, init = Cli(monkeypatch, capsys), ("init", "--dir", str(released.directory))
    assert "--drop-legacy-usage" in cli(*init, "--renew").out
    assert cli(*init, "--add", "n3=127.0.0.1:7402").code == 0
    assert all(has_legacy_usage(certificate_of(released, one)) for one in ("n1", "n3"))
    assert "requires --renew" in cli(*init, "--drop-legacy-usage").err
    for change in (("--renew", "--drop-legacy-usage"), ("--new-authority",)):
        assert "--drop-legacy-usage" not in cli(*init, *change).out
        assert not any(has_legacy_usage(certificate_of(released, one)) for one in ("n1", "n3"))
