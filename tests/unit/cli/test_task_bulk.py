"""`coord task submit --jsonl`: what a line may say, how lines become calls, how it ends."""

from __future__ import annotations

import json
import os
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from coord.cli.tasks import read_ahead
from coord.client import TaskSpec
from coord.client.tasks.convert import spec_message
from coord.client.transport import errors
from coord.client.types import SubmittedTask
from coord.node.codec.kinds import CommandKind
from coord.node.codec.shape import check_bytes
from coord.pb.task_pb2 import SubmitRequest
from tests.support.cli import Cli
from tests.support.saved_files import SAVED


@pytest.fixture
def cli(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Cli:
    cli = Cli(monkeypatch, capsys)
    cli.client.replies["tasks.submit_many"] = accept
    return cli


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "tasks.jsonl"


def accept(tasks: Sequence[TaskSpec]) -> list[SubmittedTask]:
    return [SubmittedTask(f"t{n}", n, task.payload == b"known") for n, task in enumerate(tasks)]


def accept_unless(payload: bytes, error: Exception) -> Any:
    def reply(tasks: Sequence[TaskSpec]) -> list[SubmittedTask]:
        if any(task.payload == payload for task in tasks):
            raise error
        return accept(tasks)

    return reply


def calls(cli: Cli) -> list[list[TaskSpec]]:
    return [arguments[0] for name, arguments, _ in cli.client.calls if name != "queues.task_types"]


def sent(cli: Cli) -> list[TaskSpec]:
    return [task for call in calls(cli) for task in call]


def write(file: Path, *lines: object) -> None:
    file.write_text("".join(f"{json.dumps(line)}\n" for line in lines))


def test_lines_take_what_they_do_not_say_from_the_options(cli: Cli, file: Path) -> None:
    write(
        file,
        {"payload": "text"},
        {"queue": "r", "payload": {"a": ["é", 1]}, "priority": -1, "labels": {"b": "2"}},
        {"payload_base64": "/wA=", "max-attempts": 5, "idempotency_key": "mine"},
        {"payload": None, "type": "other"},
        {},
    )
    result = cli(
        *("task", "submit", "--jsonl", str(file), "-q", "q", "--payload", "usual"),
        *("--priority", "7", "--type", "t", "--label", "a=1", "--key-prefix", "run1:"),
    )
    assert (result.code, result.out, result.err) == (0, "5 tasks submitted\n", "")
    usual: dict[str, Any] = {"priority": 7, "type": "t", "labels": {"a": "1"}}
    both = {"a": "1", "b": "2"}
    assert sent(cli) == [
        TaskSpec("q", b"text", idempotency_key="run1:1", **usual),
        TaskSpec(
            "r",
            '{"a":["é",1]}'.encode(),
            idempotency_key="run1:2",
            **{**usual, "priority": -1, "labels": both},
        ),
        TaskSpec("q", b"\xff\x00", max_attempts=5, idempotency_key="mine", **usual),
        TaskSpec("q", b"null", idempotency_key="run1:4", **{**usual, "type": "other"}),
        TaskSpec("q", b"usual", idempotency_key="run1:5", **usual),
    ]


def test_json_tells_how_many_there_were_already(cli: Cli, file: Path) -> None:
    write(file, {"payload": "known"}, {"payload": "new"})
    result = cli("task", "submit", "--jsonl", str(file), "-q", "q", "-o", "json")
    assert result.json == {"submitted": 2, "existed": 1}
    table = cli("task", "submit", "--jsonl", str(file), "-q", "q")
    assert table.out == "2 tasks submitted, 1 of them by an earlier command\n"


@pytest.mark.parametrize(
    ("line", "why"),
    [
        ("{", "invalid JSON"),
        ("[" * 100_000, "invalid JSON"),
        ("[]", "expected a JSON object"),
        ("[", "each line must be one whole object"),
        ('{"a": 1,}', "invalid JSON at column"),
        ('{"priority": 2.5}', "priority must be an integer, not 2.5"),
        ('{"prio": 1}', "unknown field 'prio'"),
        ('{"queue": ""}', '"queue" is missing'),
        ('{"queue": 3}', "queue must be a string, not 3"),
        ('{"priority": "high"}', "priority must be an integer, not 'high'"),
        ('{"priority": true}', "priority must be an integer, not True"),
        ('{"on_exhausted": "ask"}', "on_exhausted must be dead or pause, not 'ask'"),
        ('{"on_exhausted": 1}', "on_exhausted must be a string, not 1"),
        ('{"concurrency_strategy": "x"}', "concurrency_strategy must be queue or cancel-newest or"),
        ('{"delay_ms": -1}', "delay_ms must be an integer from 0"),
        ('{"labels": ["a=b"]}', "labels must be an object"),
        ('{"labels": {"a": 1}}', "the label 'a' must be a string"),
        ('{"payload": NaN}', "the payload cannot be encoded"),
        (r'{"payload": "\ud800"}', "the payload cannot be encoded"),
        (r'{"type": "\ud800"}', "type is not valid Unicode"),
        ('{"payload_base64": "?"}', "payload_base64 is not valid base64"),
        ('{"payload": "", "payload_base64": ""}', "payload and payload_base64 cannot be combined"),
    ],
)
def test_a_wrong_line_is_named_and_those_before_it_are_submitted(
    cli: Cli, file: Path, line: str, why: str
) -> None:
    file.write_text(f"{{}}\n\n{{}}\n{line}\n{{}}\n")
    result = cli("task", "submit", "--jsonl", str(file), "-q", "q")
    assert (result.code, result.out) == (2, "")
    assert result.err.startswith("error: line 4: ")
    assert why in result.err
    assert result.err.endswith("; 2 tasks submitted so far; continue with --from-line 4\n")
    assert len(sent(cli)) == 2


def test_a_line_without_an_end_is_refused_within_bounded_memory(
    cli: Cli, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(read_ahead, "LONGEST_LINE", 1_000_000)
    file.write_text("{}\n" + "x" * 3_000_000)
    result = cli("task", "submit", "--jsonl", str(file), "-q", "q")
    assert result.code == 2
    assert result.err.startswith("error: line 2: it is longer than ")


def test_the_one_task_that_is_refused_is_named(cli: Cli, file: Path) -> None:
    write(file, *({"payload": str(n)} for n in range(1, 301)))
    error = errors.FailedPreconditionError("tasks[0]: the key is taken", "IDEMPOTENCY_CONFLICT")
    cli.client.replies["tasks.submit_many"] = accept_unless(b"123", error)
    result = cli("task", "submit", "--jsonl", str(file), "-q", "q")
    assert result.code == 1
    assert result.err == (
        "error: line 123: the key is taken (IDEMPOTENCY_CONFLICT); 122 tasks submitted so "
        "far; continue with --from-line 123\n"
    )


@pytest.mark.parametrize(
    ("error", "prefix", "code", "how"),
    [
        (errors.NoLeaderError("no leader", "NO_LEADER"), "", 3, "continue with --from-line 1"),
        (
            errors.ResourceExhaustedError("full", "QUOTA_EXCEEDED"),
            "",
            1,
            "continue with --from-line 1",
        ),
        (
            errors.DeadlineError("late", "DEADLINE_EXCEEDED"),
            "",
            3,
            "lines 1 to 2 may also have been submitted: check, then continue with "
            "--from-line 1 or 3",
        ),
        (
            errors.DeadlineError("late", "DEADLINE_EXCEEDED"),
            "k",
            3,
            "continue with --from-line 1, which creates no duplicates",
        ),
    ],
)
def test_a_failed_call_says_how_to_go_on(
    cli: Cli, file: Path, error: Exception, prefix: str, code: int, how: str
) -> None:
    write(file, {}, {})
    cli.client.replies["tasks.submit_many"] = error
    keys = ("--key-prefix", prefix) if prefix else ()
    result = cli("task", "submit", "--jsonl", str(file), "-q", "q", *keys)
    assert result.code == code
    assert result.err.startswith("error: lines 1 to 2: ")
    assert result.err.endswith(f"; 0 tasks submitted so far; {how}\n")


def test_going_on_keeps_the_numbers_of_lines_and_with_them_their_keys(cli: Cli, file: Path) -> None:
    write(file, {}, {}, {})
    options = ("-q", "q", "--key-prefix", "k", "--from-line", "3")
    assert cli("task", "submit", "--jsonl", str(file), *options).out == "1 task submitted\n"
    assert [task.idempotency_key for task in sent(cli)] == ["k3"]


def test_calls_are_bounded(cli: Cli, file: Path) -> None:
    large = [{"payload": "x" * 1_000_000}] * 9
    labelled = [{"labels": {"a": "1"}}] * 900
    write(file, *large, *labelled, *[{}] * 2_500)
    assert cli("task", "submit", "--jsonl", str(file), "-q", "q", "--key-prefix", "k").code == 0
    assert len(sent(cli)) == 3_409
    for call in calls(cli):
        assert sum(len(task.payload) for task in call) <= 4 * 1024 * 1024
        assert sum(1 + len(task.labels) for task in call) <= 1_000


def test_calls_have_no_more_parts_than_a_node_takes(cli: Cli, file: Path) -> None:
    needs = {
        "requires": ["zone in (a, b, c)", "ssd", "gpu=a100"],
        "resources": {"gpu": 1, "ram": 9},
        "limits": {"x": 1, "y": 2, "z": 3},
        "labels": {"a": "1"},
    }
    write(file, *[needs] * 1_500)
    assert cli("task", "submit", "--jsonl", str(file), "-q", "q").code == 0
    assert len(sent(cli)) == 1_500
    for call in calls(cli):
        request = SubmitRequest(tasks=[spec_message(task) for task in call])
        check_bytes(CommandKind.SUBMIT_TASKS, request.SerializeToString())


def test_a_pipe_is_submitted_as_it_comes(
    cli: Cli, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    reading, writing = os.pipe()
    first = threading.Event()

    def reply(tasks: Sequence[TaskSpec]) -> list[SubmittedTask]:
        first.set()
        return accept(tasks)

    def write_slowly() -> None:
        os.write(writing, b'{"payload": "1"}\n{"payload')
        assert first.wait(30), "it waits for more before it submits"
        os.write(writing, b'": "2"}')
        os.close(writing)

    cli.client.replies["tasks.submit_many"] = reply
    writer = threading.Thread(target=write_slowly)
    writer.start()
    with open(reading) as stdin:
        monkeypatch.setattr("sys.stdin", stdin)
        result = cli("task", "submit", "--jsonl", "-", "-q", "q")
    writer.join()
    assert (result.code, result.out) == (0, "2 tasks submitted\n")
    assert [[task.payload for task in call] for call in calls(cli)] == [[b"1"], [b"2"]]


@pytest.mark.parametrize(
    "wrong",
    [
        ["--jsonl", "/no/such/file"],
        ["--jsonl", "/"],
        ["--jsonl", "-", "--payload", "-"],
        ["--jsonl", "-", "--wait"],
        ["--jsonl", "-", "--idempotency-key", "k"],
        ["--jsonl", "-", "--from-line", "0"],
        ["--key-prefix", "k"],
        ["--from-line", "2"],
    ],
)
def test_wrong_usage(cli: Cli, wrong: list[str]) -> None:
    result = cli("task", "submit", "-q", "q", *wrong)
    assert (result.code, result.out) == (2, "")
    assert result.err.startswith("error: ")
    assert result.err.count("\n") == 1
    assert cli.client.calls == []


@pytest.mark.parametrize("way", ["bom", "powershell"])
def test_lines_may_be_saved_as_on_windows(cli: Cli, file: Path, way: str) -> None:
    file.write_bytes(SAVED[way]('{"payload": "Café"}\n{"payload": "b"}\n'))
    assert cli("task", "submit", "--jsonl", str(file), "-q", "q").code == 0
    assert [task.payload for task in sent(cli)] == ["Café".encode(), b"b"]


def test_an_undecodable_line_ends_the_command_after_those_before_it(cli: Cli, file: Path) -> None:
    file.write_bytes(b'{"payload": "a"}\n{"payload": "Caf\xe9"}\n')
    result = cli("task", "submit", "--jsonl", str(file), "-q", "q")
    assert "line 2: byte 0xE9 is not UTF-8" in result.err
    assert [task.payload for task in sent(cli)] == [b"a"]
