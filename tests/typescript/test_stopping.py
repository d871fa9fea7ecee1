"""A TypeScript run keeps its lock until its shell script has stopped, as the scripts' ledger shows.
The script `old` ignores SIGTERM, and ends when the test opens its gate."""

import asyncio
import json

import pytest

from coord.client import TaskState
from tests.support.typescript import needs_typescript
from tests.support.waiting import eventually
from tests.typescript.test_worker import is_suspended, reach, result, submit

pytestmark = [needs_typescript, pytest.mark.slow]

LEASE_MS = 3_000
LONG_LEASE_MS = 300_000  # only a confirmation ends the cluster's wait in time
IN_GATE = [pytest.mark.long, pytest.mark.gate]  # CI runs each form with at least one other event
IN_TURN = ["old begins", "old ends", "new begins", "new ends"]


@pytest.fixture(autouse=True)
def end_the_scripts(workers):
    yield
    workers.open("old")


def scripts(workers):
    return [line for line in workers.ledger() if line.endswith((" begins", " ends"))]


async def noted(workers, line):
    await eventually(lambda: line in workers.ledger(), 60)


async def contend(client, workers, form, **options):
    """Return a run whose script is running, and one that waits for its lock."""
    payload = json.dumps({"who": "old", "form": form}).encode()
    old = (await client.tasks.submit(workers.queue, payload, type="deploy", **options)).task_id
    await noted(workers, "old begins")
    workers.open("new")
    new = await submit(client, workers, "deploy", {"who": "new", "form": "step"})
    await reach(client, new, is_suspended)
    return old, new


async def finish(client, workers, old, new):
    """An early release would have arrived by the time that another task has run."""
    await result(client, await submit(client, workers, "echo", 1))
    assert (await client.locks.get(workers.queue)).task_id == old
    workers.open("old")
    await result(client, new)


@pytest.mark.parametrize("form", ["step", "effect", "aborted", "handler", "child"])
async def test_a_cancelled_run_keeps_its_lock(address, client, workers, form):
    workers.start(address, leaseMs=LONG_LEASE_MS)
    old, new = await contend(client, workers, form)
    await client.tasks.cancel(old)
    await noted(workers, "old is interrupted")
    await finish(client, workers, old, new)
    assert scripts(workers) == IN_TURN
    assert not (await client.tasks.get(old)).stop_error


async def test_the_retry_of_a_timeout_waits_for_more_than_a_lease(address, client, workers):
    workers.start(address, leaseMs=LEASE_MS)
    options = {"attempt_timeout_ms": 2_000, "max_attempts": 2, "backoff_initial_ms": 1}
    old, new = await contend(client, workers, "step", **options)
    await noted(workers, "old is interrupted")
    await asyncio.sleep(1.25 * LEASE_MS / 1_000)
    await finish(client, workers, old, new)
    assert scripts(workers) == IN_TURN[:2] + IN_TURN


@pytest.mark.parametrize("form", ["step", "effect", pytest.param("child", marks=IN_GATE)])
async def test_a_drain_waits_for_the_script(address, client, workers, form):
    draining = workers.start(address, leaseMs=LONG_LEASE_MS, drainMs=0)
    old, new = await contend(client, workers, form)
    draining.terminate()
    await noted(workers, "old is interrupted")
    workers.start(address)
    await finish(client, workers, old, new)
    assert scripts(workers) == ([] if form == "effect" else IN_TURN[:2]) + IN_TURN
    assert await result(client, old) == "deployed"
    assert await asyncio.to_thread(draining.wait, 60) == 0


@pytest.mark.parametrize(
    ("form", "cancels"),
    [pytest.param("race", False, marks=IN_GATE), ("race", True), ("timeout", False)],
)
async def test_a_step_that_has_timed_out_keeps_the_lock(address, client, workers, form, cancels):
    workers.start(address, leaseMs=LONG_LEASE_MS)
    old, new = await contend(client, workers, form)
    workers.open("timeout")
    await noted(workers, "old is interrupted")
    if cancels:
        await client.tasks.cancel(old)
    await finish(client, workers, old, new)
    assert scripts(workers) == IN_TURN


@pytest.mark.parametrize("form", ["step", "race", pytest.param("timeout", marks=IN_GATE)])
async def test_the_lock_passes_on_with_an_error_at_the_limit(address, client, workers, capfd, form):
    workers.start(address, leaseMs=LONG_LEASE_MS, stopTimeoutMs=100)
    old, new = await contend(client, workers, form)
    if form == "step":
        await client.tasks.cancel(old)
    workers.open("timeout")
    await result(client, new)
    assert scripts(workers) == ["old begins", "new begins", "new ends"]
    (task,) = await client.tasks.wait([old], timeout_ms=60_000)
    assert task.state is (TaskState.CANCELLED if form == "step" else TaskState.COMPLETED)
    assert task.stop_error.startswith("step script did not stop within 100 ms")
    assert capfd.readouterr().err.count(task.stop_error) == 1


async def test_a_cancelled_run_without_a_lock_frees_its_slot(address, client, workers):
    workers.start(address, slots=1)
    old = await submit(client, workers, "script", "old")
    await noted(workers, "old begins")
    await client.tasks.cancel(old)
    assert await result(client, await submit(client, workers, "echo", 1)) == 1
    assert scripts(workers) == ["old begins"]
