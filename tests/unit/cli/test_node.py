"""`coord serve` and `coord dev`: what reaches the node, and how mistakes are told."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from coord.node.config import ConfigError, ServerConfig
from coord.node.join import JoinError, Newcomer
from tests.support.cli import Cli


@pytest.fixture
def cli(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Cli:
    return Cli(monkeypatch, capsys)


@pytest.fixture
def served(monkeypatch: pytest.MonkeyPatch) -> list[ServerConfig]:
    found: list[ServerConfig] = []

    def run(config: ServerConfig) -> int:
        found.append(config)
        return 5

    monkeypatch.setattr("coord.node.serve.run", run)
    return found


def test_flags_win_over_the_file(cli: Cli, served: list[ServerConfig], tmp_path: Path) -> None:
    (tmp_path / "node.toml").write_text('cluster_id = "c"\nnode_id = "n9"\nlog_level = "error"\n')
    result = cli(
        *("serve", "--config", str(tmp_path / "node.toml"), "--data-dir", str(tmp_path / "d")),
        *("--node-id", "n2", "--member", "n1=h:1,h:2", "--member", "n2=h:3,h:4", "--insecure"),
        *("--set", "election_timeout_ms=800"),
    )
    assert (result.code, result.err) == (5, "")
    (config,) = served
    assert (config.cluster_id, config.node_id, config.log_level) == ("c", "n2", "error")
    assert [m.client_address for m in config.members] == ["h:2", "h:4"]
    assert (config.election_timeout_ms, config.data_dir) == (800, tmp_path / "d")


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ([], "data_dir"),
        (["--data-dir", "d", "--set", "elction_timeout_ms=1"], "election_timeout_ms"),
        (["--data-dir", "d", "--set", "election_timeout_ms=soon"], "election_timeout_ms"),
        (["--data-dir", "d", "--set", "nonsense"], "--set must be KEY=VALUE"),
        (["--data-dir", "d", "--member", "n1"], "peer_address"),
        (["--config", "/no/such/file"], "/no/such/file"),
    ],
)
def test_mistakes_are_named_in_one_line(
    cli: Cli, served: list[ServerConfig], arguments: list[str], words: str
) -> None:
    result = cli("serve", *arguments)
    assert result.code == 2
    assert words in result.err
    assert result.err.count("\n") == 1
    assert served == []


def test_a_directory_with_a_configuration_says_the_rest(
    cli: Cli, served: list[ServerConfig], tmp_path: Path
) -> None:
    (tmp_path / "coord.toml").write_text('node_id = "n4"\n', encoding="utf-8")
    assert cli("serve", "--data-dir", str(tmp_path)).code == 5
    again = cli("serve", "--data-dir", str(tmp_path), "--join", "@gone")  # it has joined before
    assert (again.code, again.err) == (5, "")
    assert [config.node_id for config in served] == ["n4", "n4"]
    assert served[0].data_dir == tmp_path / "data"


def test_a_node_joins_before_its_first_start(
    cli: Cli, served: list[ServerConfig], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def join(token: str, newcomer: Newcomer) -> None:
        if token != "good":
            raise JoinError("the token is malformed")
        (newcomer.directory / "coord.toml").write_text('node_id = "n4"\n', encoding="utf-8")

    monkeypatch.setattr("coord.node.join.join", join)
    place = ("--data-dir", str(tmp_path))
    refused = cli("serve", "--join", "bad", *place)
    assert (refused.code, refused.err) == (
        1,
        "error: the node could not join: the token is malformed\n",
    )
    assert "requires --data-dir" in cli("serve", "--join", "good").err
    assert (
        "--listen must be HOST:PORT" in cli("serve", "--join", "good", *place, "--listen", "x").err
    )
    assert served == []
    joined = cli("serve", "--join", "good", *place)
    assert (joined.code, served[0].node_id) == (5, "n4")
    assert "coord member promote n4" in joined.err


def test_dev(cli: Cli, monkeypatch: pytest.MonkeyPatch) -> None:
    calls: list[Any] = []

    def run(data_dir: Path | None, **options: Any) -> int:
        calls.append((data_dir, options))
        if options["base_port"] == 65_535:
            raise ConfigError(["base_port: found 65535"])
        return 0

    monkeypatch.setattr("coord.localcluster.dev.run", run)
    assert cli("dev").code == 0
    assert cli("dev", "--nodes", "1", "--base-port", "65535").code == 2
    assert cli("dev", "--nodes", "10").code == 2
    assert calls[0] == (
        None,
        {"base_port": None, "nodes": None, "log_level": "info", "secure": False, "with_web": True},
    )
