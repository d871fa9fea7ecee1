"""The files of a secured cluster: complete, private, never overwritten, and replaced on request."""

from __future__ import annotations

import asyncio
import datetime as dt
import re
import ssl
import tomllib
from pathlib import Path

import pytest
from cryptography import x509

from coord.node.provision.authorities import Trust
from coord.node.provision.cluster import ClusterFiles, create, open_files
from coord.node.provision.layout import ClusterPlan, ProvisionError, node_in, nodes_in
from coord.security.authority import Signed
from coord.security.credentials import load_credentials
from coord.security.identity import Holder, Identity
from coord.security.tokens import fingerprint_of, token_in

PLAN = ClusterPlan("c", nodes_in("n1=host1,n2=host2"))


@pytest.fixture
def files(tmp_path: Path) -> ClusterFiles:
    return create(tmp_path / "cluster", PLAN)


def certificate(path: Path) -> x509.Certificate:
    return x509.load_pem_x509_certificate(path.read_bytes())


def test_a_node_gets_all_that_it_needs(files: ClusterFiles) -> None:
    settings = tomllib.loads(files.configuration_of("n1").read_text("utf-8"))
    assert settings["node_id"] == "n1"
    assert settings["members"] == [
        "n1=host1:7500,host1:7400",
        "n2=host2:7500,host2:7400",
    ]
    tls = files.configuration_of("n1").parent / settings["tls_dir"]
    assert sorted(file.name for file in tls.iterdir()) == [
        "ca.crt",
        "ca.key",
        "node.crt",
        "node.key",
    ]
    names = certificate(tls / "node.crt").extensions.get_extension_for_class(
        x509.SubjectAlternativeName
    )
    assert "host1" in names.value.get_values_for_type(x509.DNSName)


def test_the_nodes_know_the_hash_of_the_administrators_token(files: ClusterFiles) -> None:
    credentials = tomllib.loads(files.credentials.read_text("utf-8"))
    token = token_in(credentials["token"])
    settings = tomllib.loads(files.configuration_of("n2").read_text("utf-8"))
    assert settings["admin_token_hash"] == token.secret_hash.hex()
    assert token.secret not in files.configuration_of("n2").read_text("utf-8")
    root = x509.load_pem_x509_certificate(credentials["roots"].encode())
    assert token.fingerprint == fingerprint_of(root)


def test_secrets_are_for_their_owner_only(files: ClusterFiles) -> None:
    assert files.directory.stat().st_mode & 0o077 == 0
    secret = [*files.directory.rglob("*.key"), files.credentials, files.certify_user("ann")]
    assert len(secret) == 8
    assert all(file.stat().st_mode & 0o077 == 0 for file in secret)


def test_nodes_do_without_the_key_of_an_offline_authority(tmp_path: Path) -> None:
    plan = ClusterPlan("c", PLAN.nodes, offline_authority=True)
    files = create(tmp_path / "cluster", plan)
    assert [file.parent.name for file in files.directory.rglob("ca.key")] == ["authority"]


def test_nothing_is_overwritten(files: ClusterFiles, tmp_path: Path) -> None:
    before = files.credentials.read_bytes()
    with pytest.raises(ProvisionError, match="is not empty"):
        create(files.directory, PLAN)
    assert files.credentials.read_bytes() == before
    assert [entry.name for entry in tmp_path.iterdir()] == ["cluster"]


def test_an_empty_directory_can_be_used(tmp_path: Path) -> None:
    assert create(tmp_path / "new" / "cluster", PLAN).credentials.exists()
    (tmp_path / "empty").mkdir()
    assert create(tmp_path / "empty", PLAN).credentials.exists()


def test_a_node_cannot_have_the_name_of_a_file(tmp_path: Path) -> None:
    with pytest.raises(ProvisionError, match="is reserved; choose another"):
        create(tmp_path / "cluster", ClusterPlan("c", nodes_in("authority=host1")))
    assert list(tmp_path.iterdir()) == []


def test_a_node_is_added_later(files: ClusterFiles) -> None:
    files.add(node_in("n3=host3"))
    found = open_files(files.directory)
    assert found is not None
    assert [node.node_id for node in found.plan.nodes] == ["n1", "n2", "n3"]
    settings = tomllib.loads(found.configuration_of("n3").read_text("utf-8"))
    assert len(settings["members"]) == 3
    assert settings["admin_token_hash"] == files.admin_token_hash()


def test_certificates_are_renewed_by_the_same_authority(files: ClusterFiles) -> None:
    path = files.certificates_of("n1") / "node.crt"
    roots = (files.certificates_of("n1") / "ca.crt").read_bytes()
    old, token = certificate(path), files.admin_token_hash()
    user = files.certify_user("ann.b")
    before = load_credentials(user)
    files.renew()
    assert load_credentials(user).certificate != before.certificate
    assert certificate(path).serial_number != old.serial_number
    assert (files.certificates_of("n1") / "ca.crt").read_bytes() == roots
    assert files.admin_token_hash() == token


def test_the_old_authority_is_trusted_until_a_time(files: ClusterFiles) -> None:
    path = files.certificates_of("n1") / "ca.crt"
    old = path.read_text("ascii")
    files.replace_authority(dt.timedelta(days=7))
    new, mark, kept = re.split(r"(# trusted until \S+Z\n)", path.read_text("ascii"))
    assert kept == old
    assert new != old
    token = token_in(load_credentials(files.credentials).token)
    assert token.fingerprint == fingerprint_of(x509.load_pem_x509_certificate(new.encode()))
    assert token.secret_hash.hex() == files.admin_token_hash()
    until = dt.datetime.fromisoformat(mark.split()[-1])
    assert dt.timedelta(days=6) < until - dt.datetime.now(dt.UTC) <= dt.timedelta(days=7)


def test_the_old_authority_can_be_dropped_at_once(files: ClusterFiles) -> None:
    files.replace_authority(dt.timedelta(0))
    path = files.certificates_of("n1")
    assert "trusted until" not in (path / "ca.crt").read_text("ascii")
    assert (path / "node.crt").read_text("ascii").count("BEGIN") == 1


def test_what_is_missing_is_named(files: ClusterFiles) -> None:
    (files.directory / "authority" / "ca.key").unlink()
    with pytest.raises(ProvisionError, match=r"cannot read .*authority/ca\.key"):
        files.renew()
    files.credentials.unlink()
    roots = (files.directory / "authority" / "ca.crt").read_bytes()
    with pytest.raises(ProvisionError, match="cannot read the credentials"):
        files.replace_authority(dt.timedelta(0))
    assert (files.directory / "authority" / "ca.crt").read_bytes() == roots


def test_a_strange_record_is_refused(files: ClusterFiles) -> None:
    (files.directory / "cluster.json").write_text('{"format": 7}', encoding="utf-8")
    with pytest.raises(ProvisionError, match="not created by this version"):
        open_files(files.directory)


@pytest.mark.parametrize("server", [0, 1, 2])
@pytest.mark.parametrize("client", [0, 1, 2])
async def test_nodes_before_and_after_a_change_trust_each_other(
    server: int, client: int, tmp_path: Path
) -> None:
    """The files are copied to one node after another, and the authority may change twice."""
    trusts = [Trust.create("c")]
    for _ in range(2):
        trusts.append(trusts[-1].successor("c", dt.timedelta(days=1)))

    async def greet(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"hello")
        writer.close()

    def context(purpose: int, trust: Trust, name: str) -> ssl.SSLContext:
        made = ssl.SSLContext(purpose)
        made.check_hostname = False
        made.verify_mode = ssl.CERT_REQUIRED
        made.load_verify_locations(cadata=trust.roots.decode())
        signed: Signed = trust.issue(Identity("c", Holder.NODE, name), (), 1)
        pair = tmp_path / f"{name}.pem"
        pair.write_bytes(signed.certificate + signed.key)
        made.load_cert_chain(pair)
        return made

    listening = await asyncio.start_server(
        greet, "127.0.0.1", 0, ssl=context(ssl.PROTOCOL_TLS_SERVER, trusts[server], "n1")
    )
    async with listening:
        port = listening.sockets[0].getsockname()[1]
        reader, writer = await asyncio.open_connection(
            "127.0.0.1", port, ssl=context(ssl.PROTOCOL_TLS_CLIENT, trusts[client], "n2")
        )
        assert await reader.read() == b"hello"
        writer.close()
