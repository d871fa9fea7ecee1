"""The commands of `coord`: each is imported when it is asked for."""

from __future__ import annotations

import subprocess
import sys
from unittest.mock import Mock

import pytest
from typer.main import get_group

from coord.cli.app import whole_app
from coord.cli.auth.passwords import ask_password
from coord.cli.catalog import MODULES
from tests.support.cli import Cli


def test_the_table_names_all_commands() -> None:
    assert set(get_group(whole_app()).commands) == set(MODULES)


@pytest.mark.slow
def test_a_command_loads_no_other() -> None:
    program = (
        "import sys; from coord.cli.app import app;"
        "app(['lock', '--help'], standalone_mode=False);"
        "sys.exit(', '.join({'coord.cli.tasks.task', 'coord.node.node', 'jsonschema'}"
        " & set(sys.modules)) or None)"
    )
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=False
    )
    assert (done.returncode, done.stderr) == (0, "")


def test_help_leads_with_ten_commands_and_lists_each_command_once(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    _, _, _, *sections, options, _ = Cli(monkeypatch, capsys)("--help").out.split("\n\n")
    names = [[line.split()[0] for line in one.splitlines()[1:]] for one in sections]
    assert len(names[0]) == max(map(len, names)) == 10
    assert {"new", "task", "web", "status"} < set(names[0])
    assert sorted(name for section in names for name in section) == sorted(MODULES)
    assert "--endpoints" in options


def test_a_misspelt_command_is_suggested(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert "Did you mean 'member'?" in Cli(monkeypatch, capsys)("membr").err


def test_the_help_shows_how_to_claim_a_task_and_start_a_worker(monkeypatch, capsys) -> None:
    cli = Cli(monkeypatch, capsys)
    lines = cli("--help").out.split("\n\n")[2].splitlines()
    *commands, worker = (line.partition(":")[2].split() for line in lines)
    assert commands[-1][:3] == ["coord", "task", "claim"]
    for words in commands:  # an unknown command or option would be an error
        assert cli(*words[1:], "--help").out.startswith(f"Usage: {' '.join(words[:3])} ")
    assert worker[:2] == ["agentnode", "run"]


def test_an_unexpected_end_of_data_is_not_an_interrupt(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    cli = Cli(monkeypatch, capsys)
    cli.client.replies["kv.put"] = EOFError("3 of 8 bytes read")
    result = cli("kv", "put", "k", "v")
    assert result.code == 1
    assert result.err.strip() == "error: unexpected end of data: 3 of 8 bytes read"


def test_ctrl_d_at_a_password_prompt_is_an_interrupt(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    cli = Cli(monkeypatch, capsys)
    monkeypatch.setattr("sys.stdin", Mock(isatty=lambda: True))
    monkeypatch.setattr("getpass.getpass", Mock(side_effect=EOFError))
    cli.client.replies["kv.put"] = lambda *_, **__: ask_password()
    assert cli("kv", "put", "k", "v").code == 130
