"""`ctx.lock` of a TypeScript worker, with Python runs and an operator."""

import json

import pytest

from agentnode import Agent, Context
from tests.support.typescript import needs_typescript
from tests.typescript.test_worker import is_suspended, reach, result, submit

pytestmark = [needs_typescript, pytest.mark.slow]


async def test_runs_of_both_languages_take_turns(address, client, workers):
    agent, name = Agent(queue=f"{workers.queue}-python"), workers.queue

    async def read() -> int:
        return int((await client.kv.get(name)).value)

    async def write(value: int, grant) -> None:
        await client.kv.put(name, str(value), fence=grant.fence)

    @agent.task()
    async def increment(ctx: Context) -> int:
        async with ctx.lock(name) as grant:
            count = await ctx.step(read)
            await ctx.wait("go")
            await ctx.step(write, count + 1, grant)
        return count + 1

    workers.start(address)
    async with agent.connect(address), agent.serve():
        runs = [await submit(client, workers, "increment", name)]
        await reach(client, runs[0], is_suspended)
        runs.append((await increment.submit()).task_id)
        await reach(client, runs[1], is_suspended)
        runs.append(await submit(client, workers, "increment", name))
        await reach(client, runs[2], is_suspended)
        assert (await client.locks.get(name)).task_id == runs[0]
        for task_id in reversed(runs):
            await client.tasks.signal(task_id, "go")
        assert [await result(client, one) for one in runs] == [1, 2, 3]


async def test_a_run_that_has_lost_its_lock_parks_until_it_is_rerun(address, client, workers):
    name = workers.queue
    workers.start(address)
    held = await client.locks.acquire(name)
    runs = []
    for _ in range(2):
        runs.append(await submit(client, workers, "increment", name))
        await reach(client, runs[-1], is_suspended)
    loser, other = runs
    await client.locks.release(held)
    await reach(client, loser, lambda task: "go" in task.waits_for)
    await client.locks.release_by_token(name, (await client.locks.get(name)).fencing_token)
    await client.tasks.signal(other, "go")
    assert await result(client, other) == 1

    await client.tasks.signal(loser, "go")
    await reach(client, loser, lambda task: task.parked)
    assert f"coord task resolve {loser} --rerun" in (await client.tasks.get(loser)).parked
    await client.tasks.resolve(loser, rerun=True)
    assert await result(client, loser) == 2
    assert await client.locks.get(name) is None

    # A fork is refused after any request that has no release.
    fork = await client.tasks.fork(loser, after=len(await client.journal.read(loser)))
    assert await result(client, fork.task_id) == 2


@pytest.mark.parametrize(("rerun", "count"), [(True, 2), (False, 1)])
async def test_a_run_that_has_lost_its_key_parks(address, client, workers, rerun, count):
    workers.start(address)
    runs, payload = [], json.dumps(workers.queue).encode()
    for _ in range(2):
        options = {"type": "incrementUnlocked", "concurrency_key": "k"}
        runs.append((await client.tasks.submit(workers.queue, payload, **options)).task_id)
    loser, other = runs
    await reach(client, loser, is_suspended)
    await client.tasks.cancel(loser)
    await client.tasks.signal(other, "go")
    assert await result(client, other) == 1

    await client.tasks.retry(loser)
    await reach(client, loser, lambda task: task.return_cause == "STALE_OUTCOME")
    await client.tasks.resolve(loser, rerun=rerun, keep=not rerun)
    await client.tasks.signal(loser, "go")
    assert await result(client, loser) == count


async def test_a_rerun_does_not_silently_keep_an_old_read(address, client, workers):
    name = workers.queue
    workers.start(address)
    task_id = await submit(client, workers, "readsInEffect", name)
    await reach(client, task_id, is_suspended)
    await client.locks.release_by_token(name, (await client.locks.get(name)).fencing_token)
    await client.locks.release(await client.locks.acquire(name))
    await client.tasks.signal(task_id, "go")
    await reach(client, task_id, lambda task: task.parked)
    await client.tasks.resolve(task_id, rerun=True)
    await reach(client, task_id, lambda task: "was not repeated by the rerun" in task.parked)
    await client.tasks.resolve(task_id, keep=True)
    await client.tasks.signal(task_id, "go")
    assert await result(client, task_id) == 8


async def test_a_truncated_list_of_signals_shows_that_a_run_can_continue(address, client, workers):
    workers.start(address)
    held = await client.locks.acquire(workers.queue)
    task_id = await submit(client, workers, "crowded", workers.queue)
    await reach(client, task_id, is_suspended)
    await client.tasks.signal(task_id, "begin")
    await reach(client, task_id, lambda task: "go" in task.waits_for)
    await client.tasks.cancel(task_id)
    await client.locks.release(held)
