"""A TypeScript worker as a process, with Python callers, children and operators."""

import asyncio
import itertools
import json
from dataclasses import replace

import pytest

from agentnode import Agent, Context, Debounce, key
from coord.client import NotFoundError, TaskFailedError, TaskState
from coord.web.dashboard.story.steps import steps_of
from tests.support.typescript import needs_typescript
from tests.support.waiting import eventually, once_accepted

pytestmark = [needs_typescript, pytest.mark.slow]


async def submit(client, workers, name, value=None):
    return (await client.tasks.submit(workers.queue, json.dumps(value).encode(), type=name)).task_id


async def result(client, task_id):
    return json.loads(await client.tasks.result(task_id, timeout_ms=60_000))


async def reach(client, task_id, condition):
    async with asyncio.timeout(60):
        while not condition(await client.tasks.get(task_id)):  # noqa: ASYNC110 - has no event
            await asyncio.sleep(0.02)


def is_suspended(task):
    return task.state is TaskState.SUSPENDED


async def test_a_run_with_a_python_child_reads_like_any_other(address, client, workers):
    agent = Agent(queue=f"{workers.queue}-python")

    @agent.task()
    async def count(words: list[str], extra: int = 0) -> int:
        return len(words) + extra

    workers.start(address)
    task_id = await submit(client, workers, "tour", {"text": "a b c"})
    async with agent.connect(address), agent.serve():
        await once_accepted(lambda: client.tasks.decide(task_id, "publish", approve=True), "", 60)
    await reach(client, task_id, lambda task: "note" in task.waits_for)
    assert "note" in (await client.tasks.explain(task_id)).summary
    await client.tasks.signal(task_id, "note", "hello")
    expected = {"count": 3, "approved": True, "note": "hello"}
    assert await result(client, task_id) == expected

    entries = await client.journal.read(task_id)
    shown = [(one.kind, one.name) for one in steps_of(0, entries, []) if not one.is_internal]
    assert shown == [
        ("step", "split"),
        ("step", "flaky"),
        ("effect", "mail"),
        ("wait", "sleep#pause"),
        ("approval", "publish"),
        ("wait", "note"),
    ]
    after = next(one.number for one in entries if one.key.endswith(" start 1"))
    fork = (await client.tasks.fork(task_id, after=after)).task_id
    await once_accepted(lambda: client.tasks.decide(fork, "publish", approve=True), "", 60)
    await client.tasks.signal(fork, "note", "hello")
    assert await result(client, fork) == expected


async def test_an_operator_resolves_parked_runs(address, client, workers):
    edits = {
        "priced": ("step price has other arguments", [10, 20]),
        "shortened": ("one of them was removed", [10, 20]),
        "extended": ("one of them was added", [25, 30]),
    }
    old = workers.start(address)
    runs = {name: [await submit(client, workers, name) for _ in range(2)] for name in edits}
    for task_id in itertools.chain(*runs.values()):
        await reach(client, task_id, is_suspended)
    old.terminate()
    await eventually(lambda: old.poll() == 0)
    workers.start(address, edition=2)
    for name, (reason, results) in edits.items():
        kept, rerun = runs[name]
        for task_id in kept, rerun:
            await client.tasks.signal(task_id, "go")
            await reach(client, task_id, lambda task: task.parked)
        assert reason in (await client.tasks.explain(kept)).summary
        await client.tasks.resolve(kept, keep=True)
        await client.tasks.resolve(rerun, rerun=True)
        await client.tasks.signal(rerun, "go")
        assert [await result(client, kept), await result(client, rerun)] == results, name


async def test_failures_stay_with_their_runs(address, client, workers):
    worker = workers.start(address)
    for how in "floating", "effect":
        with pytest.raises(TaskFailedError, match=f"Error: {how}"):
            await result(client, await submit(client, workers, "careless", how))
    for how in "afterwards", "handled later":
        assert await result(client, await submit(client, workers, "careless", how)) == "done"
    workers.open("afterwards")
    await eventually(lambda: "rejected" in workers.ledger())

    parent = await submit(client, workers, "parent")
    with pytest.raises(TaskFailedError, match="broken"):
        await result(client, parent)
    workers.open("fixed")
    await client.tasks.retry(parent)
    assert await result(client, parent) == "fixed"
    assert worker.poll() is None


async def test_an_interrupted_effect_is_not_repeated(address, client, workers):
    first = workers.start(address, leaseMs=2_000)
    task_id = await submit(client, workers, "pay")
    await eventually(lambda: "effect" in workers.ledger())
    first.kill()
    workers.open("pay")
    workers.start(address)
    with pytest.raises(TaskFailedError, match="UnknownOutcomeError: effect pay may have happened"):
        await result(client, task_id)
    await client.tasks.retry(task_id)
    with pytest.raises(TaskFailedError, match=r"began it and recorded no outcome\. Catch") as again:
        await result(client, task_id)
    assert "threw" not in str(again.value)
    assert workers.ledger() == ["step", "effect"]


async def test_a_step_keeps_its_count_of_failures_through_a_crash(address, client, workers):
    first = workers.start(address, leaseMs=2_000)
    task_id = await submit(client, workers, "retried")
    await eventually(lambda: len(workers.ledger()) == 3)
    first.kill()
    workers.start(address, edition=2)
    assert await result(client, task_id) == "declined"
    # Four failures and the interrupted attempt, all with one idempotency key.
    assert workers.ledger() == workers.ledger()[:1] * 5
    steps = steps_of(0, await client.journal.read(task_id), [])
    assert [(one.name, one.note) for one in steps] == [("charge", "failed")] * 4


async def test_a_blocked_event_loop_keeps_its_lease_for_a_while(address, client, workers):
    workers.start(address, leaseMs=5_000, maxBlockedMs=10_000)
    task_id = await submit(client, workers, "block", 7_000)
    assert (await result(client, task_id))[0] == 1
    assert (await client.tasks.get(task_id)).lost_leases == 0

    task_id = await submit(client, workers, "block", 600_000)
    await eventually(lambda: len(workers.ledger()) == 2)
    workers.start(address, edition=2)
    assert (await result(client, task_id))[0] == 2


async def test_a_reader_gets_the_durable_output_of_a_python_task(address, client, workers):
    agent = Agent(queue=f"{workers.queue}-python")

    @agent.task(durable_output=True)
    async def talk(ctx: Context) -> None:
        ctx.emit("before")
        await ctx.wait("go")
        ctx.emit("after")

    workers.start(address)
    async with agent.connect(address), agent.serve():
        talking = (await client.tasks.submit(f"{workers.queue}-python", type="talk")).task_id
        await reach(client, talking, is_suspended)
        listening = await submit(client, workers, "listen", talking)
        await eventually(workers.ledger)
        await client.tasks.signal(talking, "go")
        assert await result(client, listening) == ["before", "after"]


async def test_a_run_follows_a_debounced_task(address, client, workers):
    agent = Agent(queue=f"{workers.queue}-python")

    @agent.task(debounce=Debounce(key("doc"), quiet_ms=1_000), durable_output=True)
    async def index(ctx: Context, doc: str, edit: int) -> int:
        ctx.emit(edit)
        return edit + await ctx.wait("go")

    async with agent.connect(address), agent.serve():
        specs = [index.spec(doc, edit) for edit in (1, 2) for doc in "ab"]
        a, b, _, last = [one.task_id for one in await client.tasks.submit_many(specs)]
        workers.start(address)
        assert await result(client, await submit(client, workers, "direct", [a, b])) == [[2], 9]
    assert (await client.tasks.get(last)).state is TaskState.CANCELLED


async def test_a_replaced_task_has_the_result_of_its_purged_successor(address, client, workers):
    agent = Agent(queue=f"{workers.queue}-python")

    @agent.task(debounce=Debounce(key("doc"), quiet_ms=100))
    async def index(doc: str, edit: int) -> int:
        return edit

    async def until_purged(task_id):
        with pytest.raises(NotFoundError):
            await reach(client, task_id, lambda _: False)

    workers.start(address)
    async with agent.connect(address), agent.serve():
        retentions = enumerate([600_000, 1, 1])
        specs = [replace(index.spec("a", edit), retention_ms=ms) for edit, ms in retentions]
        kept, purged, last = [one.task_id for one in await client.tasks.submit_many(specs)]
        await asyncio.gather(until_purged(purged), until_purged(last))
    assert (await client.tasks.get(kept)).state is TaskState.CANCELLED
    assert await result(client, await submit(client, workers, "results", [kept, purged])) == [2, 2]
