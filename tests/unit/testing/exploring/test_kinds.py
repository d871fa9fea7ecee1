"""Each kind of fault reveals a mistake that the others miss, and correct programs pass."""

from __future__ import annotations

import asyncio
import contextlib
from datetime import UTC, datetime

import pytest

from agentnode import Agent, Context, Retry, TaskContext, TaskFailedError, service
from coord.client import FailedPreconditionError
from coord.testing import explore
from coord.testing.exploring.faults import Kind
from tests.support import planted_faults as planted

pytestmark = pytest.mark.slow

MISTAKES = [
    ("crash", planted.cleanup_in_finally),
    ("freeze", planted.write_without_fence),
    ("freeze", planted.write_without_fence_in_thread),
    ("lost_reply", planted.unknown_outcome_as_failure),
    ("leader", planted.outage_as_missing_key),
    ("fail", planted.swallowed_error),
    ("slow", planted.timeout_as_failure),
    ("reorder", planted.fast_steps_in_starting_order),
    ("delay", planted.last_signal_as_newest),
    ("date", planted.quota_by_date),
    ("deploy", planted.edit_before_a_commitment),
    ("keep_alive", planted.reconnect_by_restart),
]


@pytest.fixture(autouse=True)
def single_faults_only(monkeypatch):
    """The search then ends when it has tried them all, however busy the machine is."""
    monkeypatch.setattr("coord.testing.exploring.frontier._MOST_FAULTS", 1)


def only(*kinds):
    return [one for one in Kind if one not in kinds]


def test_every_kind_has_a_mistake():
    assert {kind for kind, _ in MISTAKES} == set(Kind)


@pytest.mark.parametrize(("kind", "scenario"), MISTAKES)
async def test_its_kind_reveals_the_mistake(kind, scenario):
    deploy = planted.next_agent if kind == "deploy" else None
    with pytest.raises(AssertionError) as caught:
        await explore(scenario, seconds=200, deploy=deploy, without=only(kind))
    assert f'seed="0 {kind}' in caught.value.__notes__[-1]


@pytest.mark.parametrize(
    ("kind", "scenario"),
    [pytest.param(*one, marks=() if one[0] == "fail" else pytest.mark.long) for one in MISTAKES],
)
async def test_no_other_kind_reveals_the_mistake(kind, scenario):
    deploy = planted.next_agent if kind == "deploy" else None
    assert await explore(scenario, seconds=200, deploy=deploy, without=[kind]) > 10


agent = Agent()
calls: list = []


@agent.task()
def fenced(ctx: TaskContext) -> str:
    def save() -> str:
        calls.append(ctx.attempt)
        ctx.client.kv.put("plan", f"plan {ctx.attempt}", fence=ctx.fence)
        return f"plan {ctx.attempt}"

    return ctx.step(save)


async def test_a_frozen_thread_continues_after_its_successor_and_a_fence_stops_it():
    orders = set()

    async def scenario(cluster):
        calls.clear()
        cluster.work(agent)
        result = await (await fenced.submit()).result()
        assert (await cluster.client.kv.get("plan")).value.decode() == result
        orders.add(tuple(calls))

    await explore(scenario, seconds=200, without=only("freeze"))
    assert orders == {(1,), (1, 2), (2, 1)}


def flaky() -> None:
    calls.append("call")
    if len(calls) < 3:
        raise OSError("not yet")


@agent.task(retry=Retry(3))
async def needs_all_attempts(ctx: Context) -> None:
    await ctx.step(flaky)


@agent.task(retry=Retry(1, max_lost_leases=1), attempt_timeout_ms=2_000)
async def fragile(ctx: Context) -> None:
    await ctx.step(lambda: None, key="nothing")


@pytest.mark.parametrize("function", [needs_all_attempts, fragile])
async def test_a_task_that_the_faults_exhaust_is_no_failure(function):
    async def scenario(cluster):
        calls.clear()
        cluster.work(agent)
        await (await function.submit()).result()

    assert await explore(scenario, seconds=200, without=only("fail", "slow", "crash")) > 5


def create() -> None:
    if calls:
        raise FileExistsError("it exists")
    calls.append("created")


@agent.task()
async def cannot_be_retried(ctx: Context) -> None:
    await ctx.step(create)


async def test_a_task_whose_retries_fail_by_themselves_is_a_failure():
    async def scenario(cluster):
        calls.clear()
        cluster.work(agent)
        await (await cannot_be_retried.submit()).result()

    with pytest.raises(TaskFailedError, match="it exists"):
        await explore(scenario, seconds=200, without=only("fail"))


@agent.task()
async def clocks(ctx: Context) -> list[float]:
    await ctx.sleep(5_000)
    outside = await ctx.step(lambda: datetime.now(UTC).timestamp(), key="clock")
    return [outside, (await ctx.now()).timestamp()]


async def test_the_date_is_that_of_the_cluster():
    days = set()

    async def scenario(cluster):
        cluster.work(agent)
        began = cluster.now
        outside, recorded = await (await clocks.submit()).result()
        assert outside == pytest.approx(recorded, abs=0.01)
        assert recorded == pytest.approx(began.timestamp() + 5, abs=0.5)
        days.add(datetime.now().day)

    await explore(scenario, seconds=200, without=only("date"))
    assert days == {1, 2}
    assert datetime.now().year != 2030


@agent.task()
async def shout(ctx: Context, text: str) -> str:
    return await ctx.step(text.upper)


@agent.task()
async def everything(ctx: Context) -> str:
    async def increment() -> None:
        async with ctx.client.locks.lock("counter") as grant:
            await asyncio.sleep(0.1)
            await ctx.client.kv.put("done", "yes", fence=grant.fence)

    texts = await asyncio.gather(ctx.call(shout, "a"), ctx.step(asyncio.to_thread, str, "b"))
    await ctx.once(increment, key="increment", repeatable=True)
    return "".join(texts) + await ctx.wait("go")


@pytest.mark.long
async def test_a_correct_program_survives_every_fault():
    async def scenario(cluster):
        cluster.work(agent, workers=2)
        handle = await everything.submit()
        await handle.signal("go", "!")
        assert await handle.result() == "Ab!"

    assert await explore(scenario, seconds=200) > 100


@agent.task()
async def publishes_anyway(ctx: Context) -> str:
    with contextlib.suppress(TimeoutError):
        return await ctx.wait("verdict", timeout_ms=4 * 3_600_000)
    return "published"


@pytest.mark.parametrize("expects_to_be_late", [False, True])
async def test_a_signal_comes_after_a_long_timeout_if_the_scenario_expects_it(expects_to_be_late):
    async def scenario(cluster):
        cluster.work(agent)
        handle = await publishes_anyway.submit()
        with contextlib.suppress(*[FailedPreconditionError] * expects_to_be_late):
            await handle.signal("verdict", "rejected")
        assert await handle.result() == "rejected"

    with pytest.raises(AssertionError) if expects_to_be_late else contextlib.nullcontext():
        await explore(scenario, seconds=200, without=only("delay"))


@agent.task()
async def without_steps(ctx: Context) -> int:
    await asyncio.sleep(1)
    calls.append(ctx.fencing_token)
    return ctx.fencing_token


async def test_a_worker_freezes_in_a_handler_without_steps():
    async def scenario(cluster):
        calls.clear()
        cluster.work(agent)
        assert await (await without_steps.submit()).result() == calls[-1]

    with pytest.raises(AssertionError) as caught:
        await explore(scenario, seconds=200, without=only("freeze"))
    assert "the worker freezes after a sleep" in caught.value.__notes__[0]


@service
class Bank:
    payments = 0

    def pay(self) -> None:
        self.payments += 1


bank = Bank()


@agent.task()
async def payer(ctx: Context) -> None:
    await ctx.step(bank.pay)


async def test_a_scenario_can_replace_its_fakes():
    async def scenario(cluster):
        global bank  # noqa: PLW0603
        bank = Bank()
        cluster.work(agent)
        await (await payer.submit()).result()

    assert await explore(scenario, seconds=200, without=only("fail")) == 3


@pytest.mark.parametrize("versions", [("", ""), ("1", "2")])
async def test_a_compatible_deploy_passes_and_runs_the_new_code(versions):
    old, new = (Agent(version=one) for one in versions)
    results = set()

    @old.task(name="greet")
    async def greet(ctx: Context) -> str:
        await ctx.step(str, "old")
        await ctx.sleep(1_000)
        return "old"

    @new.task(name="greet")
    async def greet_anew(ctx: Context) -> str:
        await ctx.step(str, "old")
        await ctx.sleep(1_000)
        return await ctx.step(repr, 1) and "new"

    async def scenario(cluster):
        async with cluster.work(old):
            results.add(await (await greet.submit()).result())

    assert await explore(scenario, seconds=200, deploy=new, without=only("deploy")) > 4
    assert results == ({"old"} if versions[0] else {"old", "new"})
