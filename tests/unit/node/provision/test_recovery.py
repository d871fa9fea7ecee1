"""The way back in after a lock-out: new credentials, and their hash in the configuration."""

from __future__ import annotations

import tomllib
from pathlib import Path

import pytest

from coord.node.provision.cluster import ClusterFiles, create
from coord.node.provision.layout import ClusterPlan, ProvisionError, nodes_in
from coord.node.provision.recovery import recover_admin
from coord.security.credentials import load_credentials
from coord.security.tokens import token_in
from tests.support.coord_command import coord_here

NODES = nodes_in("n1=host1,n2=host2")


@pytest.fixture
def files(tmp_path: Path) -> ClusterFiles:
    return create(tmp_path / "c", ClusterPlan("c", NODES, client_certificates=True))


def test_the_node_knows_the_new_token(files: ClusterFiles, tmp_path: Path) -> None:
    path, old = files.configuration_of("n1"), files.admin_token_hash()
    before = path.read_text("utf-8")
    recover_admin(path, tmp_path / "new")
    credentials = load_credentials(tmp_path / "new")
    new = token_in(credentials.token).secret_hash.hex()
    assert new != old
    assert path.read_text("utf-8") == before.replace(old, new)
    assert credentials.endpoints == "host1:7400,host2:7400"
    assert credentials.certificate


@pytest.mark.parametrize(
    "members",
    [
        'members = "n1=h:7500,h:7400;n2=i:7500,i:7400"',
        '[[members]]\nnode_id = "n1"\nclient_address = "h:7400"\n'
        '[[members]]\nnode_id = "n2"\nclient_address = "i:7400"',
    ],
)
def test_a_configuration_of_ones_own_is_changed_too(
    members: str, files: ClusterFiles, tmp_path: Path
) -> None:
    path = tmp_path / "node.toml"
    path.write_text(f'tls_dir = "{files.certificates_of("n1")}"\n{members}\n', encoding="utf-8")
    recover_admin(path, tmp_path / "new")
    assert tomllib.loads(path.read_text("utf-8"))["admin_token_hash"]
    assert load_credentials(tmp_path / "new").endpoints == "h:7400,i:7400"


def test_mistakes_change_nothing(files: ClusterFiles, tmp_path: Path) -> None:
    path = files.configuration_of("n1")
    before = path.read_bytes()
    with pytest.raises(ProvisionError, match="exists; choose another file"):
        recover_admin(path, files.credentials)
    (files.certificates_of("n1") / "ca.key").unlink()
    with pytest.raises(ProvisionError, match=r"no CA key.*copy authority/ca\.key"):
        recover_admin(path, tmp_path / "new")
    with pytest.raises(ProvisionError, match="cannot be read"):
        recover_admin(tmp_path / "none.toml", tmp_path / "new")
    (tmp_path / "plain.toml").write_text("", encoding="utf-8")
    with pytest.raises(ProvisionError, match="not secured"):
        recover_admin(tmp_path / "plain.toml", tmp_path / "new")
    assert path.read_bytes() == before
    assert not (tmp_path / "new").exists()


def test_the_command_says_to_revoke_the_lost_token(
    files: ClusterFiles, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    options = ("--config", str(files.configuration_of("n1")), "--out", str(tmp_path / "new"))
    assert "coord token revoke" in coord_here(capsys, "user", "recover", *options).stdout
