"""Long numbers, logs, reasons and cron lines, against a cluster in memory."""

import json
import re
import shlex
from collections import defaultdict
from decimal import Decimal
from unittest.mock import AsyncMock

import pytest

from agentnode import Agent
from coord.cli.exits import CommandError
from coord.client import TaskSpec, TaskState
from coord.common.error_text import MAX_ERROR_BYTES
from coord.core.base.limits import LIMITS
from tests.support.cli import Cli
from tests.support.pages import Shell
from tests.support.saved_files import SAVED
from tests.unit.cli.test_bad_input import REMOTE, is_argument, option_of

AMOUNT = "1.123456789012345678"
LONG_LOG = "first line\n" + "→ retrying\n" * 30_000 + "disk error\n"


@pytest.fixture
def coord(cluster):
    async def run(*words):
        return await Shell(cluster.client.endpoints).run(shlex.join(["coord", *map(str, words)]))

    return run


def test_every_json_input_reaches_the_client_with_its_digits(monkeypatch, capsys):
    cli, tried = Cli(monkeypatch, capsys), 0
    monkeypatch.setattr(
        "coord.cli.keys.board._board", AsyncMock(return_value=cli.client.boards.named())
    )
    for command in REMOTE:
        for name, (info, _, _) in command.parameters.items():
            is_data = name == "value" if is_argument(info) else "@FILE|-" in (info.metavar or "")
            if not is_data or name == "token" or "handle" in command.parameters:
                continue  # a handle is looked up first
            cli.client.replies = defaultdict(lambda: CommandError("asked"))
            cli.client.calls.clear()
            words = ["t1" if word == "x" else word for word in command.good(name)]
            if command.path == "coord schedule put" and name == "given":
                words = ["schedule", "put", "s", "--every", "1h", "--workflow", "w"]
            if command.path == "coord queue clear-cache":
                words += ["--type", "t"]
            cli(*words, *([] if is_argument(info) else [option_of(name, info)]), f"[{AMOUNT}]")
            assert AMOUNT in repr(cli.client.calls), (command.path, name)
            tried += 1
    assert tried > 15


@pytest.mark.parametrize("amount", [AMOUNT, "12345678901234567.89", "19.90", "1e-400", "-0.0"])
async def test_json_lines_keep_their_digits(cluster, coord, tmp_path, amount):
    (file := tmp_path / "tasks.jsonl").write_text(f'{{"payload": [{amount}], "priority": 2.0}}')
    await coord("task", "submit", "-q", "q", "--jsonl", file)
    (task,) = await cluster.client.tasks.claim(["q"])
    assert (task.payload, task.priority) == (f"[{amount}]".encode(), 2)


@pytest.mark.parametrize(
    ("name", "written"),
    [("f.json", AMOUNT), ("f.yaml", AMOUNT), ("f.yaml", f"!!float +0{AMOUNT}e0")],
)
async def test_a_workflow_keeps_the_digits_of_its_file_and_input(
    cluster, coord, tmp_path, name, written
):
    nodes = {
        "a": {"queue": "q", "type": "take", "args": ["N"]},
        "b": {"queue": "q", "type": "take", "input": [{"input": "amount"}, {"value": "N"}]},
        "c": {"queue": "q", "after": ["a"], "when": {"fact": "a.x", "equals": "N"}},
    }
    text = json.dumps({"name": "f", "nodes": nodes})
    if name.endswith(".yaml"):
        text = f"name: f\nnodes: {json.dumps(nodes)}"
    (file := tmp_path / name).write_text(text.replace('"N"', written))
    stored = json.loads(await coord("-o", "json", "workflow", "definition", "put", file))
    await coord("workflow", "start", "f", "--input", f'{{"amount": {AMOUNT}}}')
    agent, received = Agent(), []

    @agent.task(queue="q")
    async def take(payload: bytes) -> None:
        received.append(json.loads(payload, parse_float=Decimal))

    cluster.work(agent)
    await cluster.advance(seconds=5)
    assert sorted(received) == [[Decimal(AMOUNT)], [Decimal(AMOUNT)] * 2]
    assert (await coord("-o", "json", "workflow", "definition", "get", "f")).count(AMOUNT) == 2
    (again := tmp_path / "again.yaml").write_text(await coord("workflow", "definition", "get", "f"))
    repeated = json.loads(await coord("-o", "json", "workflow", "definition", "put", again))
    assert repeated["digest"] == stored["digest"]


@pytest.mark.parametrize("cron", ["25 6\t1 1 *", "25\t6\t1\t1\t*\r\n"])
async def test_a_cron_line_may_have_tabs(cluster, cron):
    await cluster.client.schedules.put("s", cron, task=TaskSpec("q", b""))
    assert (await cluster.client.schedules.get("s")).cron == "25 6 1 1 *"


@pytest.mark.parametrize(
    "log",
    [
        pytest.param(LONG_LOG.encode(), id="long"),
        pytest.param(LONG_LOG.encode() * 25, id="over the limit of files"),
        pytest.param(SAVED["powershell"](LONG_LOG), id="powershell"),
        pytest.param(b"first line\n\x86\x92 caf\xe9\0\ndisk error\n", id="broken"),
    ],
)
async def test_a_failure_is_recorded_with_both_ends_of_its_log(cluster, coord, tmp_path, log):
    task_id = (await cluster.client.tasks.submit("default", max_attempts=1)).task_id
    handle = json.loads(await coord("-o", "json", "task", "claim"))["handle"]
    (tmp_path / "log").write_bytes(log)
    await coord("task", "fail", handle, "--error", f"@{tmp_path}/log")
    task = await cluster.client.tasks.get(task_id)
    assert task.state is TaskState.DEAD
    assert re.fullmatch(r"first line\n.*\ndisk error\n", task.last_error, re.DOTALL)


async def test_the_client_shortens_an_error_too(cluster):
    await cluster.client.tasks.submit("q", max_attempts=1)
    (task,) = await cluster.client.tasks.claim(["q"])
    assert (await cluster.client.tasks.fail(task, "\udc86" + LONG_LOG)).state is TaskState.DEAD


def test_every_reason_is_made_to_fit(monkeypatch, capsys):
    assert LIMITS.max_error_bytes == MAX_ERROR_BYTES
    cli, given = Cli(monkeypatch, capsys), []
    monkeypatch.setattr("coord.cli.remote._run", lambda *parts: given.append(parts[-1]["reason"]))
    monkeypatch.setattr("asyncio.run", lambda _: None)
    for command in REMOTE:
        if "reason" in command.parameters:
            limit = LIMITS.max_note_bytes if "bulk" in command.words else LIMITS.max_error_bytes
            assert "shortened" in cli(*command.good(), "--reason", "\udc86" + LONG_LOG).err
            assert len(given[-1].encode()) <= limit, command.path
            assert given[-1].startswith("\ufffdfirst line")
    assert len(given) > 10


async def test_a_schedule_takes_a_reason_of_several_lines(cluster):
    await cluster.client.schedules.put("s", "@daily", task=TaskSpec("q", b""))
    await Shell(cluster.client.endpoints).coord("schedule", "pause", "s", "--reason", LONG_LOG)
    assert (await cluster.client.schedules.get("s")).paused


def test_an_empty_token_file_is_reported(monkeypatch, capsys, tmp_path):
    (tmp_path / "token").write_text("\n")
    said = Cli(monkeypatch, capsys)("status", "--token", f"@{tmp_path}/token").err
    assert "warning: --token is empty" in said


def test_an_audit_record_whose_number_is_text_is_one_error(monkeypatch, capsys, tmp_path):
    texts = dict.fromkeys(["principal", "user", "action", "subject", "outcome", "hash"], "")
    (tmp_path / "audit").write_text(json.dumps({"number": "1", "unix_ms": 1, "times": 1} | texts))
    assert "line 1 of" in Cli(monkeypatch, capsys)("audit", "verify", f"{tmp_path}/audit").err
