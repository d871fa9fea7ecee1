"""A search ends with a true verdict, even if the program or its caller strains virtual time."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import gc
import threading
import time

import pytest

from agentnode import Agent, Context, TaskContext
from coord.client import FailedPreconditionError
from coord.testing import explore
from coord.testing.exploring import scheduling, trial
from coord.testing.exploring.faults import Kind, spot_of
from tests.support.observers import fail_until

pytestmark = pytest.mark.slow

agent = Agent()
payments: list[int] = []
ledger_lock = threading.Lock()
released = threading.Event()


@pytest.fixture(autouse=True)
def short_search(monkeypatch):
    monkeypatch.setattr("coord.testing.exploring.frontier._MOST_FAULTS", 1)
    monkeypatch.setattr(trial, "_MOST_ITERATIONS", 5_000)


def only(*kinds):
    return [one for one in Kind if one not in kinds]


async def charge() -> None:
    payments.append(1)


@agent.task()
async def bill(ctx: Context) -> None:
    await ctx.step(charge)


@agent.task()
def bill_with_lock(ctx: TaskContext) -> None:
    with ledger_lock:
        ctx.step(lambda: payments.append(1), key="pay")


@agent.task()
def wait_for_release(ctx: TaskContext) -> None:
    if ctx.step(fail_until, 1) > 1:
        released.wait()


async def spin() -> None:
    while True:  # noqa: ASYNC110 - the mistake under test
        await asyncio.sleep(0)


@agent.task()
async def spin_in_background() -> None:
    await asyncio.create_task(spin())


async def runs(cluster, function=bill):
    payments.clear()
    cluster.work(agent)
    await (await function.submit()).result()


async def pays_once(cluster):
    await runs(cluster)
    assert payments == [1]


@pytest.mark.parametrize("kinds", [(), ("date",)])
async def test_a_search_without_any_fault_does_not_pass(kinds):
    with pytest.raises(ValueError, match="would test nothing"):
        await explore(pays_once, without=only(*kinds))


async def test_a_timeout_around_the_search_counts_real_time():
    async with asyncio.timeout(60):  # a slow step takes 65 s of virtual time
        assert await explore(runs, seconds=200, without=only("slow")) > 2
    assert await asyncio.wait_for(explore(runs, seconds=200, without=only("slow")), 60) > 2
    began_s = time.monotonic()
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.1):
            await explore(runs, seconds=200)
    assert time.monotonic() - began_s >= 0.1


async def test_a_scenario_that_polls_without_sleeping_is_stuck():
    async def scenario(cluster):
        payments.clear()
        cluster.work(agent)
        await bill.submit()
        while not payments:  # noqa: ASYNC110 - the mistake under test
            await asyncio.sleep(0)

    with pytest.raises(AssertionError, match=r"(?s)is stuck.*asyncio\.sleep\(0\)") as caught:
        await explore(scenario, seconds=200, without=only("delay"))
    assert "a delay of 3 s" in caught.value.__notes__[0]


async def test_a_handler_that_spins_after_the_scenario_is_stuck():
    async def scenario(cluster):
        cluster.work(agent)
        await spin_in_background.submit()

    with pytest.raises(AssertionError, match=r"(?s)asyncio\.sleep\(0\).*spin_in_background"):
        await explore(scenario)


async def test_a_successor_can_wait_for_the_lock_of_a_frozen_thread():
    scenario = functools.partial(runs, function=bill_with_lock)
    began_s = time.monotonic()
    assert await explore(scenario, seconds=1e-6, without=only("freeze")) == 2
    assert time.monotonic() - began_s < 30  # a second for each timer would take minutes
    assert not ledger_lock.locked()


@pytest.mark.long
async def test_a_thread_that_blocks_forever_is_stuck(monkeypatch):
    monkeypatch.setattr(scheduling, "_MOST_STALLS", 1)
    monkeypatch.setattr(scheduling, "_BLOCKED_PATIENCE_S", 1e-9)
    seed = f"0 fail@{spot_of('wait_for_release 1', 'before step fail_until')}.1"
    try:
        with pytest.raises(AssertionError, match=r"(?s)is stuck.*wait_for_release"):
            await explore(functools.partial(runs, function=wait_for_release), seed=seed)
    finally:
        released.set()


async def test_a_cancelled_future_is_a_failure_and_not_a_cancellation():
    async def scenario(cluster):
        await runs(cluster)
        if cluster.crashes:
            reply = asyncio.get_running_loop().create_future()
            reply.cancel()
            await reply

    with pytest.raises(AssertionError, match="was cancelled") as caught:
        await explore(scenario, seconds=200, without=only("crash"))
    assert isinstance(caught.value.__cause__, asyncio.CancelledError)


async def test_a_scenario_without_a_name_gets_its_seed_instead_of_a_call():
    with pytest.raises(AssertionError) as caught:
        await explore(functools.partial(pays_once), seconds=200, without=only("crash"))
    words, seed, _ = caught.value.__notes__[-1].split('"')
    assert words == "Repeat it with the same call and seed="
    with pytest.raises(AssertionError):
        await explore(pays_once, seed=seed)


@agent.task()
async def publish_after_a_month(ctx: Context) -> str:
    await ctx.step(charge)
    with contextlib.suppress(TimeoutError):
        return await ctx.wait("verdict", timeout_ms=30 * 86_400_000)
    return "published"


async def test_a_timeout_of_a_month_is_the_first_fault_to_be_tried():
    async def scenario(cluster):
        cluster.work(agent)
        handle = await publish_after_a_month.submit()
        with contextlib.suppress(FailedPreconditionError):
            await handle.signal("verdict", "rejected")
        assert await handle.result() == "rejected"

    with pytest.raises(AssertionError, match="published") as caught:
        await explore(scenario, seconds=1e-6)
    assert "a delay, until a timeout has expired, before the request" in caught.value.__notes__[0]


@agent.task()
async def differs_after_a_timeout(ctx: Context) -> str:
    with contextlib.suppress(TimeoutError):
        return await ctx.wait("verdict", timeout_ms=3_600_000)
    payments.append(1)
    await ctx.step(str, len(payments))
    if len(payments) == 1:
        raise ConnectionError
    return "published"


async def test_a_late_signal_excuses_no_replay_that_differs():
    async def scenario(cluster):
        payments.clear()
        cluster.work(agent)
        handle = await differs_after_a_timeout.submit()
        await handle.signal("verdict", "rejected")
        await handle.result()

    with pytest.raises(AssertionError, match="differs_after_a_timeout"):
        await explore(scenario, seconds=1e-6, without=["warnings"])


async def test_the_objects_that_a_program_has_frozen_stay_frozen():
    idle = Agent()

    @idle.task()
    async def nothing(ctx: Context) -> None:
        pass

    async def scenario(cluster):
        cluster.work(idle)
        await (await nothing.submit()).result()

    was_frozen = gc.get_freeze_count() > 10_000
    gc.freeze()
    try:
        frozen = gc.get_freeze_count()
        await explore(scenario, without=[one for one in Kind if one is not Kind.CRASH])
        assert gc.get_freeze_count() > frozen / 2
    finally:
        if not was_frozen:
            gc.unfreeze()
