"""`coord task follow`: text as it comes, remarks on standard error, or a line of JSON an event."""

from __future__ import annotations

import json
import sys

import pytest

from coord.client import OutputChunk, OutputEnd, OutputEvent, OutputGap, OutputReset, TaskState
from coord.client.transport.errors import NotFoundError
from tests.support.cli import Cli

COMPLETED = OutputEnd(TaskState.COMPLETED, "")


@pytest.fixture
def cli(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Cli:
    return Cli(monkeypatch, capsys)


def chunks(*values: object) -> list[OutputEvent]:
    return [OutputChunk(value, 5, number) for number, value in enumerate(values, start=1)]


def test_text_is_printed_as_it_comes(cli: Cli) -> None:
    cli.client.replies["tasks.stream"] = [
        *chunks("Once ", "upon", " a time\n", "The end"),
        COMPLETED,
    ]
    result = cli("task", "follow", "t1")
    assert result.out == "Once upon a time\nThe end\n"
    assert (result.code, result.err) == (0, "task t1 is completed\n")
    assert cli.client.calls == [("tasks.stream", ("t1",), {"after": None})]


def test_other_values_have_lines_of_their_own(cli: Cli) -> None:
    events = [*chunks("a", {"ü": [1]}, 7, b"raw", None), COMPLETED]
    cli.client.replies["tasks.stream"] = events
    assert cli("task", "follow", "t1").out == 'a\n{"ü": [1]}\n7\nraw\nnull\n'


def test_remarks_are_not_part_of_the_output(cli: Cli) -> None:
    cli.client.replies["tasks.stream"] = [
        *chunks("half an ans"),
        OutputReset(9),
        OutputGap(1),
        OutputChunk("whole", 9, 2),
        OutputGap(20),
        OutputGap(None),
        OutputEnd(TaskState.DEAD, "Traceback (most recent call last):\n  x\nValueError: no"),
    ]
    result = cli("task", "follow", "t1")
    assert (result.code, result.out) == (1, "half an ans\nwhole\n")
    assert result.err.splitlines() == [
        "-- a new attempt has started; disregard the output above --",
        "-- 1 chunk is missing --",
        "-- 20 chunks are missing --",
        "-- some chunks may be missing --",
        "error: task t1 is dead: ValueError: no",
    ]


def test_json_is_a_line_an_event(cli: Cli) -> None:
    cli.client.replies["tasks.stream"] = [
        *chunks("a\n", {"b": 1}, b"\xff"),
        OutputReset(9),
        OutputGap(3),
        OutputGap(None),
        OutputEnd(TaskState.CANCELLED, "why"),
    ]
    result = cli("task", "follow", "t1", "-o", "json", "--after", "5:17")
    assert result.code == 1
    assert [json.loads(line) for line in result.out.splitlines()] == [
        {"event": "chunk", "value": "a\n", "fencing_token": 5, "number": 1},
        {"event": "chunk", "value": {"b": 1}, "fencing_token": 5, "number": 2},
        {
            "event": "chunk",
            "value": "/w==",
            "value_encoding": "base64",
            "fencing_token": 5,
            "number": 3,
        },
        {"event": "reset", "fencing_token": 9},
        {"event": "gap", "missing": 3},
        {"event": "gap", "missing": None},
        {"event": "end", "state": "cancelled", "error": "why"},
    ]
    assert cli.client.calls == [("tasks.stream", ("t1",), {"after": (5, 17)})]


def test_output_cannot_steer_a_terminal(cli: Cli, monkeypatch: pytest.MonkeyPatch) -> None:
    cli.client.replies["tasks.stream"] = [*chunks("a\x1b[2J\tb\n", b"\x07"), COMPLETED]
    assert cli("task", "follow", "t1").out == "a\x1b[2J\tb\n\x07\n"
    cli.client.replies["tasks.stream"] = [*chunks("a\x1b[2J\tb\n", b"\x07\xff"), COMPLETED]
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    assert cli("task", "follow", "t1").out == "a\\x1b[2J\tb\n\\x07\N{REPLACEMENT CHARACTER}\n"


@pytest.mark.parametrize("after", ["5", "5:", ":5", "a:b", "-1:2"])
def test_a_position_that_is_none_is_a_usage_error(cli: Cli, after: str) -> None:
    result = cli("task", "follow", "t1", f"--after={after}")
    assert (result.code, result.out, cli.client.calls) == (2, "", [])
    assert "--after must be TOKEN:NUMBER" in result.err


def test_a_task_that_is_not_known_is_exit_code_1(cli: Cli) -> None:
    cli.client.replies["tasks.stream"] = NotFoundError("no task t9", "TASK_NOT_FOUND")
    result = cli("task", "follow", "t9")
    assert (result.code, result.out, result.err) == (1, "", "error: no task t9 (TASK_NOT_FOUND)\n")
