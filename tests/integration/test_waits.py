"""Waits and signals on one node over real gRPC: handlers that wait have no worker meanwhile."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from agentnode import (
    Agent,
    Context,
    ExecRunner,
    RegistryRunner,
    Retry,
    TaskContext,
    WaitTimeoutError,
    Worker,
)
from agentnode.config import WorkerConfig
from coord.client import (
    Client,
    FailedPreconditionError,
    JournalState,
    NotFoundError,
    StaleFencingTokenError,
    TaskFailedError,
    TaskState,
)
from coord.core.base.levels import HIGHEST_LEVEL
from tests.support.rpc import local_node
from tests.support.waiting import eventually

ROOT = Path(__file__).parents[2]
EXAMPLE = ROOT / "examples" / "any_language" / "publish.sh"


@dataclass
class Decision:
    by: str
    granted: bool


@pytest.fixture
async def client() -> AsyncIterator[Client]:
    async with local_node() as node, Client(node.address) as client:
        await eventually(lambda: node.server.state_machine.state.level == HIGHEST_LEVEL)
        yield client


@contextlib.asynccontextmanager
async def working(
    client: Client, agent: Agent, name: str = "w", slots: int = 1
) -> AsyncIterator[None]:
    """A worker for the tasks of an agent while the block runs."""
    config = WorkerConfig(queues=("default",), slots=1, name="w")
    worker = Worker(client, RegistryRunner(agent.registry), config)
    running = asyncio.create_task(worker.run())
    try:
        yield
    finally:
        worker.stop()
        await running


async def suspended(client: Client, task_id: str) -> None:
    while (await client.tasks.get(task_id)).state is not TaskState.SUSPENDED:  # noqa: ASYNC110
        await asyncio.sleep(0.01)


async def test_a_task_that_waits_leaves_its_worker_to_others(client: Client) -> None:
    agent, begun = Agent(), []

    @agent.task()
    async def publish(ctx: Context, text: str) -> str:
        begun.append(text)
        draft = await ctx.step(str.upper, text)
        decision = await ctx.wait("decision", returns=Decision)
        return f"{draft}: {decision.granted} by {decision.by}"

    @agent.task()
    def other(ctx: TaskContext) -> str:
        return "done"

    async with agent.connect(client), working(client, agent):
        waiting = await publish.submit("hello")
        await suspended(client, waiting.task_id)
        assert (await waiting.info()).waits_for == ("decision",)
        assert await (await other.submit()).result() == "done"
        value = {"by": "ada", "granted": True}
        assert await client.tasks.signal(waiting.task_id, "decision", value, signal_id="1")
        assert await waiting.result() == "HELLO: True by ada"
        assert (len(begun), (await waiting.info()).attempt) == (2, 1)
        assert not await client.tasks.signal(waiting.task_id, "decision", value, signal_id="1")
        with pytest.raises(FailedPreconditionError):
            await client.tasks.signal(waiting.task_id, "decision", value)


async def test_signals_that_come_first_are_taken_in_order(client: Client) -> None:
    agent = Agent()

    @agent.task()
    def collect(ctx: TaskContext) -> list[list[object]]:
        found = [list(ctx.wait_any("a", "b")) for _ in range(3)]
        with pytest.raises(WaitTimeoutError):
            ctx.wait("a", timeout_ms=0)
        return found

    async with agent.connect(client):
        handle = await collect.submit()
        for name, value in (("b", 1), ("a", [2]), ("b", None)):
            assert not await client.tasks.signal(handle.task_id, name, value)
        async with working(client, agent):
            assert await handle.result() == [["b", 1], ["a", [2]], ["b", None]]
        assert (await handle.info()).attempt == 1


async def test_a_sleep_and_a_time_out_end_by_themselves(client: Client) -> None:
    agent = Agent()

    @agent.task()
    async def remind(ctx: Context) -> str:
        await ctx.sleep(50)
        try:
            await ctx.wait("answer", timeout_ms=50)
        except WaitTimeoutError as error:
            return str(error)
        return "answered"

    async with agent.connect(client), working(client, agent):
        assert "'answer'" in await (await remind.submit()).result()


async def test_a_task_with_a_wrong_value_waits_anew_when_it_is_retried(client: Client) -> None:
    agent = Agent()

    @agent.task()
    async def publish(ctx: Context) -> list[str]:
        return [(await ctx.wait("decision", returns=Decision)).by for _ in range(2)]

    async with agent.connect(client), working(client, agent):
        handle = await publish.submit()
        for wrong in ("yes", {"by": "ada"}):
            await handle.signal("decision", wrong)
            with pytest.raises(
                TaskFailedError, match="does not match the type that the handler expects"
            ):
                await handle.result(timeout_ms=20_000)
            assert await client.tasks.retry(handle.task_id) is not TaskState.DEAD
            await suspended(client, handle.task_id)
        for who in ("ada", "grace"):
            await handle.signal("decision", {"by": who, "granted": True})
        assert await handle.result(timeout_ms=20_000) == ["ada", "grace"]


async def test_an_error_of_a_call_in_a_thread_shows_the_code_of_the_user_only(
    client: Client,
) -> None:
    agent = Agent()

    @agent.task()
    def hasty(ctx: TaskContext) -> None:
        ctx.wait("go", timeout_ms=0)

    async with agent.connect(client), working(client, agent):
        handle = await hasty.options(retry=Retry(1)).submit()
        with pytest.raises(TaskFailedError):
            await handle.result(timeout_ms=20_000)
        shown = re.findall(r'File "(.*?)"', (await handle.info()).last_error)
        assert shown == [__file__]


async def test_a_wait_ends_while_a_step_is_running(client: Client) -> None:
    agent, began, release = Agent(), asyncio.Event(), asyncio.Event()

    async def slow() -> str:
        began.set()
        await release.wait()
        return "done"

    @agent.task()
    async def hasty(ctx: Context) -> str:
        step = asyncio.create_task(ctx.step(slow))
        value = await ctx.wait("go")
        release.set()
        return f"{value} {await step}"

    async with agent.connect(client), working(client, agent):
        handle = await hasty.submit()
        await began.wait()
        assert not await handle.signal("go", "told")  # the task was not suspended
        assert await handle.result(timeout_ms=20_000) == "told done"


async def test_a_handler_that_goes_on_after_its_end_is_told_why_it_does_not_count(
    client: Client, capsys: pytest.CaptureFixture[str]
) -> None:
    agent = Agent()

    @agent.task()
    async def stubborn(ctx: Context) -> str:
        try:
            return str(await ctx.wait("go"))
        except BaseException:
            return "nobody asked"

    async with agent.connect(client), working(client, agent):
        handle = await stubborn.submit()
        await suspended(client, handle.task_id)
        await handle.signal("go", "asked")
        assert await handle.result(timeout_ms=20_000) == "asked"
    assert "is already suspended, but its handler kept running" in capsys.readouterr().out


async def test_a_wait_in_a_task_group_is_a_wait(
    client: Client, capsys: pytest.CaptureFixture[str]
) -> None:
    agent = Agent()

    @agent.task()
    async def both(ctx: Context) -> list[object]:
        async with asyncio.TaskGroup() as group:
            waits = [group.create_task(ctx.wait(name)) for name in ("a", "b")]
        return [one.result() for one in waits]

    async with agent.connect(client), working(client, agent):
        handle = await both.submit()
        await suspended(client, handle.task_id)
        await handle.signal("b", 2)
        await handle.signal("a", 1)
        assert await handle.result(timeout_ms=20_000) == [1, 2]
    logged = capsys.readouterr().out
    assert "task waits" in logged
    assert "task dropped" not in logged


async def test_times_are_whole_milliseconds(client: Client) -> None:
    agent = Agent()

    @agent.task()
    async def nap(ctx: Context) -> None:
        with pytest.raises(TypeError, match="duration_ms must be an integer"):
            await ctx.sleep(0.5)  # type: ignore[arg-type]
        with pytest.raises(ValueError, match="timeout_ms must be 0 to"):
            await ctx.wait("go", timeout_ms=10**12)

    async with agent.connect(client), working(client, agent):
        await (await nap.submit()).result(timeout_ms=20_000)


async def test_a_waiting_task_can_be_cancelled(client: Client) -> None:
    agent = Agent()

    @agent.task()
    async def patient(ctx: Context) -> None:
        await ctx.wait("never")

    async with agent.connect(client), working(client, agent):
        handle = await patient.submit()
        await suspended(client, handle.task_id)
        assert await handle.cancel("not needed") is TaskState.CANCELLED
        with pytest.raises(FailedPreconditionError):
            await client.tasks.signal(handle.task_id, "never")


async def test_a_command_in_any_language_waits_too(client: Client) -> None:
    """The process ends, and is started again when the signal has come."""
    task = await client.tasks.submit("texts", b'"so many words"')
    config = WorkerConfig(queues=("texts",), slots=1, name="w")
    worker = Worker(client, ExecRunner([str(EXAMPLE)], dialogue=True), config)
    running = asyncio.create_task(worker.run())
    await suspended(client, task.task_id)
    assert await client.tasks.signal(task.task_id, "approval")
    assert json.loads(await client.tasks.result(task.task_id, 20_000))["published"] > 0
    entries = await client.journal.read(task.task_id)
    assert [entry.key for entry in entries][1:] == ["approval", "publish"]
    worker.stop()
    await running


async def test_signals_and_children_of_a_command_keep_their_digits(client: Client) -> None:
    amount = "1.123456789012345678"
    script = f"""read task; echo '@agentnode {{"wait": "paid"}}' >&2; read signal
        echo '@agentnode {{"call": "book", "queue": "books", "payload": {amount}}}' >&2; read child
        echo "[$signal, $child]" """
    task = await client.tasks.submit("orders")
    await client.tasks.signal(task.task_id, "paid", amount.encode())
    config = WorkerConfig(queues=("orders",), slots=1, name="w")
    worker = Worker(client, ExecRunner(["/bin/sh", "-c", script], dialogue=True), config)
    running = asyncio.create_task(worker.run())
    try:
        (child,) = await client.tasks.claim(["books"], lease_ttl_ms=60_000, wait_ms=20_000)
        await client.tasks.complete(child, child.payload)
        result = await client.tasks.result(task.task_id, 20_000)
    finally:
        worker.stop()
        await running
    signal, answer = json.loads(result, parse_float=str)
    assert (signal["value"], answer["result"]) == (amount, amount)


async def test_the_calls_of_the_client(client: Client) -> None:
    submitted = await client.tasks.submit("q")
    (task,) = await client.tasks.claim(["q"], lease_ttl_ms=60_000, wait_ms=5_000)
    assert await client.tasks.suspend(task, "w", ["go"]) is None
    with pytest.raises(StaleFencingTokenError):
        await client.tasks.complete(task)
    explained = await client.tasks.explain(task.task_id)
    assert explained.reasons == ("WAITING",)
    assert [(one.kind, one.name) for one in explained.blocked_by] == [("dependency", "go")]
    assert (await client.queues.list())[0].suspended == 1
    assert await client.tasks.signal(submitted.task_id, "go", b"\x00\xff")
    (again,) = await client.tasks.claim(["q"], lease_ttl_ms=60_000, wait_ms=5_000)
    ended = await client.tasks.suspend(again, "w", ["go"])
    assert ended is not None
    assert (ended.state, ended.signal, ended.outcome) == (JournalState.WAITED, "go", b"\x00\xff")
    with pytest.raises(NotFoundError):
        await client.tasks.signal("t999999", "go")
