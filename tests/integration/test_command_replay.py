"""The replay rules for commands, on a real node."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from agentnode import Agent, ExecRunner, Result, Worker, WorkerConfig
from agentnode.replay.strict import gate
from coord.client import Client, TaskFailedError, TaskState, WorkflowFailedError
from coord.core.base.levels import SPARING_LEVEL
from tests.support.rpc import local_node
from tests.support.waiting import task_reaches

pytestmark = [pytest.mark.integration, pytest.mark.slow]

# `run VERB KEY COMMAND...` makes a step or an effect, and notes in the ledger if it runs.
PRELUDE = r"""
say() { echo "@agentnode $1" >&2; }
ask() { say "$1"; read -r answer; }
run() {
    ask "{\"$1\": \"$2\"}"
    case $answer in *'"run": true'*)
        echo "$2" >>ledger
        (shift 2; "$@")
        ask "{\"$1\": \"$2\", \"outcome\": $$}"
    esac
}
is_first() { mkdir "$1" 2>/dev/null; }
read -r task
"""


@pytest.fixture
async def client(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Client]:
    monkeypatch.chdir(tmp_path)
    async with local_node() as node, Client(node.address) as opened:
        yield opened


@contextlib.asynccontextmanager
async def working(client: Client, script: str) -> AsyncIterator[None]:
    runner = ExecRunner(["sh", "-c", PRELUDE + script], dialogue=True)
    worker = Worker(client, runner, WorkerConfig(queues=("q",)))
    running = asyncio.create_task(worker.run())
    try:
        yield
    finally:
        worker.stop()
        await running


async def result_of(client: Client, script: str) -> Any:
    task = await client.tasks.submit("q", max_attempts=2, backoff_initial_ms=1)
    async with working(client, script):
        return json.loads(await client.tasks.result(task.task_id, 60_000))


def ledger() -> list[str]:
    return Path("ledger").read_text().split()


async def test_a_key_alone_identifies_a_step(client: Client) -> None:
    script = r"""
    ask "{\"step\": \"pid\", \"outcome\": $$}"; first=$answer
    is_first attempt && exit 1
    run step pid
    echo "[$first, $answer, $$]"
    """
    first, second, last_pid = await result_of(client, script)
    assert first == second
    assert first["outcome"] != last_pid


async def test_a_replay_skips_the_requests_inside_a_recorded_step(client: Client) -> None:
    script = """
    inner() { run step look; run once pay; ask '{"sleep_ms": 1}'; }
    run step order inner
    ask '{"sleep_ms": 50}'
    run step ship
    is_first attempt && exit 1
    echo 1
    """
    assert await result_of(client, script) == 1
    assert ledger() == ["order", "look", "pay", "ship"]


async def test_an_interrupted_step_replays_the_requests_inside_it(client: Client) -> None:
    script = """
    inner() { run once pay; is_first attempt && kill -9 $$; }
    run step order inner
    echo 1
    """
    assert await result_of(client, script) == 1
    assert ledger() == ["order", "pay", "order"]


async def test_equal_waits_keep_their_order_among_other_requests(client: Client) -> None:
    script = """
    is_first start || ask '{"sleep_ms": "invalid"}'
    ask '{"wait": "go"}'; first=$answer
    ask '{"wait": "go"}'
    is_first attempt && exit 1
    echo "[$first, $answer]"
    """
    task = await client.tasks.submit("q", backoff_initial_ms=1)
    for value in (1, 2):
        await client.tasks.signal(task.task_id, "go", value)
    async with working(client, script):
        answers = json.loads(await client.tasks.result(task.task_id, 60_000))
    assert [one["value"] for one in answers] == [1, 2]


async def test_concurrent_requests_may_arrive_in_another_order(client: Client) -> None:
    script = """
    is_first start && keys="a b" || keys="b a"
    for key in $keys; do say "{\\"step\\": \\"$key\\", \\"outcome\\": \\"$keys\\"}"; done
    read -r first; read -r second
    is_first attempt && exit 1
    echo "[$first, $second]"
    """
    assert await result_of(client, script) == [{"step": key, "outcome": "a b"} for key in "ab"]


@pytest.mark.parametrize("changed", ["echo 1", "run once transfer; echo 1"])
async def test_a_command_that_skips_a_recorded_request_parks(
    client: Client, monkeypatch: pytest.MonkeyPatch, changed: str
) -> None:
    monkeypatch.setitem(gate._PATIENCE_S, gate.Activity.BUSY, 1.5)
    original = """run once card; ask '{"wait": "go"}'; echo 2"""
    task_id = (await client.tasks.submit("q")).task_id
    async with working(client, original):
        await task_reaches(client, task_id, lambda task: task.state is TaskState.SUSPENDED)
    await client.tasks.signal(task_id, "go")
    async with working(client, changed):
        await task_reaches(client, task_id, lambda task: task.parked)
    assert "effect 'card'" in (await client.tasks.explain(task_id)).summary
    assert ledger() == ["card"]


async def test_a_checkpoint_inside_a_step_reaches_the_next_attempt(client: Client) -> None:
    script = """
    download() { say '{"checkpoint": 3}'; is_first attempt && kill -9 $$; }
    run step plan
    run step download download
    echo "$task"
    """
    assert (await result_of(client, script))["checkpoint"] == 3
    assert ledger() == ["plan", "download", "download"]


@pytest.mark.parametrize("script", ["run step plan; say '{}'", "say '{}'; run step plan"])
async def test_a_checkpoint_outside_the_steps_is_an_error(client: Client, script: str) -> None:
    with pytest.raises(TaskFailedError, match="uses a checkpoint outside a step") as failure:
        await result_of(client, script.format('{"checkpoint": 3}'))
    assert "ctx.restart" not in str(failure.value)


@pytest.mark.parametrize("is_spared", [False, True])
async def test_a_missing_input_is_an_error_unless_the_run_is_spared(is_spared: bool) -> None:
    agent = Agent()

    @agent.task()
    async def check(value: Any = None) -> Result[int]:
        return Result(1, facts={"errors": 1})

    @agent.task(queue="q")
    async def command(value: Any = None) -> Any: ...

    @agent.workflow()
    def child():
        first = check.node()
        return check.node(first).when(first.facts["errors"] == 0)

    @agent.workflow()
    def parent():
        return command.node(child.node())

    async with (
        local_node(level=SPARING_LEVEL - is_spared) as node,
        agent.connect(node.address) as client,
        agent.serve(queues=["default"]),
        working(client, "echo 7"),
    ):
        run = await parent.start()
        if is_spared:
            assert await run.result() == 7
        else:
            with pytest.raises(WorkflowFailedError, match=r"ReplayError.*'child' has no result"):
                await run.result()
