"""`coord init` and `coord certificate`: what they print can be pasted, and mistakes are named."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from cryptography import x509

from coord.security.credentials import load_credentials
from tests.support.cli import Cli


@pytest.fixture
def cli(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Cli:
    return Cli(monkeypatch, capsys)


def test_it_says_what_to_copy_and_what_to_start(cli: Cli, tmp_path: Path) -> None:
    said = cli("init", "--dir", f"{tmp_path}/my cluster", "--nodes", "n1=host1,n2=host2").out
    assert f"  scp -rp '{tmp_path}/my cluster/n2' host2:coord-n2\n" in said
    assert "  coord serve --config coord-n2/coord.toml    # on host2\n" in said
    assert f"  export COORD_CREDENTIALS='{tmp_path}/my cluster/admin.credentials'\n" in said


def test_three_nodes_on_this_machine_are_the_default(cli: Cli, tmp_path: Path) -> None:
    made = cli("init", "--dir", str(tmp_path / "c"), "-o", "json").json
    assert [node["address"] for node in made["nodes"]] == [
        f"127.0.0.1:{7400 + i}" for i in range(3)
    ]
    assert load_credentials(made["credentials"]).endpoints.count(",") == 2
    assert "scp" not in cli("init", "--dir", str(tmp_path / "c")).out


def test_the_same_command_again_changes_nothing(cli: Cli, tmp_path: Path) -> None:
    command = ("init", "--dir", str(tmp_path / "c"), "--nodes", "n1=host1")
    first = cli(*command).out
    before = (tmp_path / "c" / "admin.credentials").read_bytes()
    second = cli(*command).out
    assert "is unchanged" in second
    assert first.splitlines()[1:] == second.splitlines()[1:]
    assert (tmp_path / "c" / "admin.credentials").read_bytes() == before


def test_an_existing_cluster_gets_a_release_key_once(cli: Cli, tmp_path: Path) -> None:
    command = ("init", "--dir", str(tmp_path / "c"))
    path = Path(cli(*command, "-o", "json").json["release_key"])
    path.unlink()
    assert "has a new release key" in cli(*command).out
    key = path.read_text()
    for options in (), ("--renew",), ("--new-authority",):
        assert cli(*command, *options).code == 0
    assert path.read_text() == key


def test_another_cluster_is_not_written_over_it(cli: Cli, tmp_path: Path) -> None:
    cli("init", "--dir", str(tmp_path / "c"), "--nodes", "n1=host1")
    refused = cli("init", "--dir", str(tmp_path / "c"), "--nodes", "n1=host2")
    assert refused.code == 1
    assert "already contains cluster coord with nodes n1=host1:7400" in refused.err


def test_a_node_is_added_and_certificates_are_replaced(cli: Cli, tmp_path: Path) -> None:
    place = ("--dir", str(tmp_path / "c"))
    cli("init", *place, "--nodes", "n1=host1")
    added = cli("init", *place, "--add", "n4=host4").out
    assert "coord member add n4 --address host4:7400 --peer-address host4:7500\n" in added
    renewed = cli("init", *place, "--renew").out
    assert f"  scp -rp {tmp_path}/c/n4/tls host4:coord-n4/\n" in renewed
    changed = cli("init", *place, "--new-authority", "--keep-old", "3d").out
    assert "trusted for 3d" in changed
    assert (tmp_path / "c/n4/tls/ca.crt").read_text("ascii").count("BEGIN") == 2
    assert "no longer trusted" in cli("init", *place, "--new-authority", "--keep-old", "0").out


def test_a_user_gets_a_certificate(cli: Cli, tmp_path: Path) -> None:
    cli("init", "--dir", str(tmp_path / "c"))
    said = cli("certificate", "create", "ann", "--dir", str(tmp_path / "c")).out
    path = said.splitlines()[2].partition("=")[2]
    assert load_credentials(path).certificate
    assert not load_credentials(path).token


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (["--renew", "--add", "n4=host4"], "--add and --renew cannot be combined; choose one"),
        (["--renew", "--nodes", "3"], "--renew modifies an existing cluster"),
        (["--keep-old", "3d"], "--keep-old requires --new-authority"),
        (["--cluster-id", "my cluster"], "invalid cluster id"),
        (["--nodes", "host1"], "ID=HOST"),
        (["--renew"], "no cluster found in"),
        (["--days", "0"], "must be an integer from 1"),
    ],
)
def test_mistakes_are_named(arguments: list[str], says: str, cli: Cli, tmp_path: Path) -> None:
    refused = cli("init", "--dir", str(tmp_path / "c"), *arguments)
    assert refused.code in {1, 2}
    assert says in refused.err
    assert refused.err.count("\n") == 1
    assert list(tmp_path.iterdir()) == []


def test_a_bad_period_changes_nothing(cli: Cli, tmp_path: Path) -> None:
    place = ("--dir", str(tmp_path / "c"))
    cli("init", *place)
    before = (tmp_path / "c/authority/ca.crt").read_bytes()
    assert "must be a duration" in cli("init", *place, "--new-authority", "--keep-old", "soon").err
    assert (tmp_path / "c/authority/ca.crt").read_bytes() == before


@pytest.mark.parametrize("change", ["--renew", "--new-authority"])
def test_the_ca_key_can_be_taken_off_the_nodes(cli: Cli, tmp_path: Path, change: str) -> None:
    init = ("init", "--dir", str(tmp_path / "c"))
    assert "--renew --offline-authority" in cli(*init, "--nodes", "n1=host1").out
    assert "ssh host1 rm -f coord-n1/tls/ca.key" in cli(*init, change, "--offline-authority").out
    cli(*init, "--renew")
    cli(*init, "--add", "n2=host2")
    assert [key.parent.name for key in tmp_path.rglob("ca.key")] == ["authority"]


def test_the_last_copies_of_the_ca_key_stay(cli: Cli, tmp_path: Path) -> None:
    init = ("init", "--dir", str(tmp_path / "c"))
    cli(*init)
    (tmp_path / "c/authority/ca.key").unlink()
    assert "the CA's private key" in cli(*init, "--renew", "--offline-authority").err
    assert len(list(tmp_path.rglob("ca.key"))) == 3


def test_extra_hosts_are_in_every_later_certificate(cli: Cli, tmp_path: Path) -> None:
    def extra_hosts(node: str) -> list[str]:
        pem = (tmp_path / f"c/{node}/tls/node.crt").read_bytes()
        extensions = x509.load_pem_x509_certificate(pem).extensions
        names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        return [str(one.value) for one in names][4:]  # after the URI and the node's own names

    init = "init", "--dir", str(tmp_path / "c")
    cli(*init, "--nodes", "n1=host1")
    record = json.loads((path := tmp_path / "c/cluster.json").read_text())
    del record["extra_hosts"]  # stored records may lack it
    path.write_text(json.dumps(record))
    assert "--renew" in cli(*init, "--extra-hosts", "a.example.com").err
    cli(*init, "--renew", "--extra-hosts", "a.example.com, 192.0.2.7")
    cli(*init, "--add", "n2=host2")
    cli(*init, "--new-authority")
    assert extra_hosts("n1") == extra_hosts("n2") == ["a.example.com", "192.0.2.7"]
    assert "omit any scheme and port" in cli(*init, "--renew", "--extra-hosts", "b:7400").err
    cli(*init, "--renew", "--extra-hosts", "*.example.com")
    assert extra_hosts("n2") == ["*.example.com"]
