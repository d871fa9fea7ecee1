"""`coord serve` with settings that cannot be: one line that names the field, no traceback, and
nothing is started."""

from __future__ import annotations

import socket
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.support.coord_command import coord_here, coord_process
from tests.support.faults import complaint
from tests.support.ports import free_port

pytestmark = pytest.mark.integration
USAGE, CANNOT_START = 2, 1


@dataclass(frozen=True)
class Wrong:
    """Arguments of `coord serve`, environment and file; what the complaint must hold."""

    words: tuple[str, ...]
    arguments: tuple[str, ...] = ()
    environment: dict[str, str] = field(default_factory=dict)
    file: str = ""
    code: int = USAGE


DATA = ("--data-dir", "data")
CASES = {
    "no data directory": Wrong(("data_dir", "missing")),
    "bad name": Wrong(("node_id", "'a b'", "1 to 64"), (*DATA, "--node-id", "a b")),
    "bad port": Wrong(("listen", "host:port, port 1 to 65535"), (*DATA, "--listen", "h:99999")),
    "not a member": Wrong(("node_id", "n2"), (*DATA, "--member", "n2=h:1,h:2")),
    "half a member": Wrong(("members", "peer_address"), (*DATA, "--member", "n1")),
    "shared address": Wrong(
        ("members", "more than once"),
        (*DATA, "--member", "n1=h:1,h:2", "--member", "n2=h:1,h:3"),
    ),
    "members in memory": Wrong(
        ("in_memory", "a single node"),
        ("--in-memory", "--member", "n1=h:1,h:2", "--member", "n2=h:3,h:4"),
    ),
    "heartbeat too slow": Wrong(
        ("heartbeat_interval_ms", "a third of election_timeout_ms"),
        (*DATA, "--set", "heartbeat_interval_ms=300"),
    ),
    "environment": Wrong(
        ("election_timeout_ms", "'soon'", "60 to 60000"),
        DATA,
        {"COORD_ELECTION_TIMEOUT_MS": "soon"},
    ),
    "misspelt in the file": Wrong(
        ("wrong.toml", "elction_timeout_ms", "election_timeout_ms"),
        DATA,
        file="elction_timeout_ms=1",
    ),
    "not a file of settings": Wrong(("wrong.toml", "is not valid TOML"), DATA, file="node_id = "),
    "two mistakes": Wrong(
        ("pipeline", "log_level"), (*DATA, "--set", "pipeline=0", "--log-level", "loud")
    ),
    "data directory is a file": Wrong(
        ("data directory", "wrong.toml", "cannot be used"),
        ("--data-dir", "wrong.toml"),
        file="pipeline = 3",
        code=CANNOT_START,
    ),
    "port in use": Wrong(
        ("cannot start", "{taken}"),
        (*DATA, "--listen", "{taken}", "--peer-listen", "{free}"),
        code=CANNOT_START,
    ),
}
# The others run in this process: they are refused before anything is started.
IN_A_PROCESS = {"two mistakes", "data directory is a file", "port in use"}


@pytest.mark.slow
@pytest.mark.parametrize("name", CASES)
def test_wrong_settings_are_named(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    case = CASES[name]
    monkeypatch.chdir(tmp_path)
    for variable, value in case.environment.items():
        monkeypatch.setenv(variable, value)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        addresses = {
            "taken": f"127.0.0.1:{taken.getsockname()[1]}",
            "free": f"127.0.0.1:{free_port()}",
        }
        arguments = ["serve", *(one.format(**addresses) for one in case.arguments)]
        if case.file:
            (tmp_path / "wrong.toml").write_text(case.file)
            arguments += ["--config", "wrong.toml"]
        done = coord_process(*arguments) if name in IN_A_PROCESS else coord_here(capsys, *arguments)
    line = complaint(done.returncode, done.stderr, done.stdout, expected_code=case.code)
    assert line.startswith(("error: ", "coord: "))
    for word in case.words:
        assert word.format(**addresses) in line, line
    assert "node.serving" not in done.stdout
