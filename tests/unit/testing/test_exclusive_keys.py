"""A concurrency key with a limit of one and no strategy is held until its task ends."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from agentnode import (
    Agent,
    Concurrency,
    Context,
    Node,
    PermanentError,
    TaskContext,
    key,
    minutes,
    service,
)
from coord.client import ConcurrencyStrategy, TaskSpec, TaskState
from coord.common.causes import ReturnCause
from coord.core.base.levels import EXCLUSIVE_KEYS_LEVEL
from coord.pb import task_pb2
from coord.testing import LocalCluster
from coord.web.api.json_reader import read_message
from coord.workflow.compiling import compiled
from coord.workflow.describing import definition_data
from tests.support.blobs import checked_state

pytestmark = pytest.mark.slow
BY_ACCOUNT = Concurrency(key("account"))


@pytest.fixture
async def cluster() -> AsyncIterator[LocalCluster]:
    async with LocalCluster() as running:
        yield running
        checked_state(running)


@service
class Bank:
    """A deposit reads the balance, does what `between` says, and writes the sum."""

    def __init__(self, concurrency: Concurrency | int = BY_ACCOUNT) -> None:
        self.agent, self.balance, self.is_down = Agent(queue="q"), 0, True

        async def read() -> int:
            return self.balance

        async def write(balance: int, between: str) -> None:
            if between in {"retry", "crash"} and self.is_down:
                self.is_down = False
                if between == "crash":
                    await self.cluster.crash()
                raise ConnectionError("the database restarts")
            if between == "die" and self.is_down:
                raise PermanentError("the database is gone")
            self.balance = balance

        @self.agent.task()
        async def screen() -> None:
            await asyncio.sleep(1)

        @self.agent.task(concurrency=concurrency)
        async def deposit(ctx: Context, account: str, amount: int, between: str = "sleep") -> None:
            balance = await ctx.step(read)
            if between == "child":
                await ctx.call(screen)
            elif between == "sleep":
                await ctx.sleep(minutes(1))
            await ctx.step(write, balance + amount, between)

        self.deposit = deposit

    def open(self, cluster: LocalCluster) -> None:
        self.cluster = cluster
        cluster.work(self.agent)


async def results(handles: list[Any]) -> list[Any]:
    return [await one.result() for one in handles]


@pytest.mark.parametrize("between", ["child", "sleep", "retry", "crash"])
async def test_deposits_do_not_interleave(cluster: LocalCluster, between: str) -> None:
    (bank := Bank()).open(cluster)
    await results([await bank.deposit.submit("ada", one, between) for one in (10, 5)])
    assert bank.balance == 15


@pytest.mark.parametrize(
    "concurrency",
    [1, *[Concurrency(key("account"), strategy=one) for one in ("queue", 0)]],
    ids=["number", "queue", "zero"],
)
async def test_a_number_and_queue_release_the_key(cluster: LocalCluster, concurrency: Any) -> None:
    (bank := Bank(concurrency)).open(cluster)
    handles = [await bank.deposit.submit("ada", one) for one in (10, 5)]
    await cluster.advance(seconds=5)
    assert [(await one.info()).state for one in handles] == [TaskState.SUSPENDED] * 2


async def test_a_task_that_is_submitted_by_name_is_exclusive(cluster: LocalCluster) -> None:
    (bank := Bank()).open(cluster)
    await cluster.advance(seconds=1)
    for options in {}, {"concurrency_key": "ada"}, {}:
        payload = b'{"account": "ada", "amount": 5}'
        await cluster.client.tasks.submit("q", payload, type="deposit", **options)
    await cluster.advance(minutes=4)
    assert bank.balance == 15


async def test_explain_names_the_holder_and_a_delayed_task_holds_nothing(
    cluster: LocalCluster,
) -> None:
    (bank := Bank()).open(cluster)
    await bank.deposit.options(delay_ms=minutes(60)).submit("ada", 1)
    first, second = [await bank.deposit.submit("ada", one) for one in (10, 5)]
    await cluster.advance(seconds=5)
    checked_state(cluster)
    (blocker,) = (await cluster.client.tasks.explain(second.task_id)).blocked_by
    assert (blocker.name, blocker.unblocks_when) == ("ada", f"{first.task_id} finishes")
    await first.cancel()
    await second.result()
    assert bank.balance == 5


async def test_children_use_the_key_of_their_parent_one_at_a_time(cluster: LocalCluster) -> None:
    bank = Bank()

    @bank.agent.task(concurrency=BY_ACCOUNT)
    async def pay_twice(ctx: Context, account: str) -> None:
        await asyncio.gather(*[ctx.call(bank.deposit, account, one) for one in (1, 2)])

    bank.open(cluster)
    await results([await pay_twice.submit("ada"), await bank.deposit.submit("ada", 4)])
    assert bank.balance == 7


@pytest.mark.parametrize("lingers", [False, True])
async def test_children_that_outlive_their_parent_still_exclude_others(
    cluster: LocalCluster, lingers: bool
) -> None:
    bank = Bank()

    @bank.agent.task(concurrency=BY_ACCOUNT)
    async def start_two(ctx: Context, account: str) -> None:
        for amount in 1, 2:
            await ctx.start(bank.deposit, account, amount)
        if lingers:
            await ctx.sleep(10_000)

    bank.open(cluster)
    await start_two.submit("ada")
    await bank.deposit.submit("ada", 4)
    await cluster.advance(minutes=5)
    assert bank.balance == 7


async def die_after_reading(cluster: LocalCluster, bank: Bank, task: Any = None) -> Any:
    handle = await (task or bank.deposit).submit("ada", 1, "die")
    await cluster.advance(seconds=10)
    assert (await cluster.client.tasks.get(handle.task_id)).state is TaskState.DEAD
    return handle


async def retry_until_parked(cluster: LocalCluster, task_id: str) -> None:
    await cluster.client.tasks.retry(task_id)
    await cluster.advance(minutes=3)
    assert (await cluster.client.tasks.get(task_id)).return_cause == ReturnCause.STALE_OUTCOME
    summary = (await cluster.client.tasks.explain(task_id)).summary
    assert all(f"coord task resolve {task_id} {one}" in summary for one in ("--rerun", "--keep"))


@pytest.mark.parametrize("in_thread", [False, True])
@pytest.mark.parametrize(("rerun", "balance"), [(True, 5), (False, 1)])
async def test_a_retry_after_another_holder_is_parked(
    cluster: LocalCluster, in_thread: bool, rerun: bool, balance: int
) -> None:
    bank = Bank()

    def read() -> int | None:
        return bank.balance or None

    def write(balance: int) -> None:
        if bank.is_down:
            raise PermanentError("the database is gone")
        bank.balance = balance

    @bank.agent.task(concurrency=BY_ACCOUNT)
    def plain(ctx: TaskContext, account: str, amount: int, between: str) -> None:
        ctx.step(write, (ctx.step(read) or 0) + amount)

    bank.open(cluster)
    handle = await die_after_reading(cluster, bank, plain if in_thread else None)
    checked_state(cluster)
    await (await bank.deposit.submit("ada", 4)).result()
    bank.is_down = False
    await retry_until_parked(cluster, handle.task_id)
    assert bank.balance == 4
    checked_state(cluster)
    await cluster.client.tasks.resolve(handle.task_id, rerun=rerun, keep=not rerun)
    await handle.result()
    assert bank.balance == balance


async def test_a_retry_continues_if_its_key_had_no_other_holder(cluster: LocalCluster) -> None:
    bank = Bank()
    bank.open(cluster)
    handle = await die_after_reading(cluster, bank)
    await (await bank.deposit.submit("grace", 0)).result()
    bank.is_down = False
    await cluster.client.tasks.retry(handle.task_id)
    await handle.result()
    assert bank.balance == 1


async def test_a_decision_does_not_cover_a_later_holder(cluster: LocalCluster) -> None:
    bank = Bank()
    bank.open(cluster)
    handle = await die_after_reading(cluster, bank)
    for _ in range(2):
        await (await bank.deposit.submit("ada", 4)).result()
        await retry_until_parked(cluster, handle.task_id)
        await cluster.client.tasks.resolve(handle.task_id, keep=True)
        await cluster.advance(seconds=10)
    await cluster.advance(days=15)
    assert not checked_state(cluster).task_tables.released_keys


@pytest.mark.parametrize("is_taken", [False, True])
@pytest.mark.parametrize("has_key", [False, True])
async def test_a_paused_child_waits_for_the_decision_on_a_lost_key(
    cluster: LocalCluster, has_key: bool, is_taken: bool
) -> None:
    bank = Bank()

    @bank.agent.task(**({"concurrency": BY_ACCOUNT} if has_key else {}))
    async def child(ctx: Context, account: str, amount: int) -> None:
        async def read() -> int:
            return bank.balance

        async def write(balance: int) -> None:
            bank.balance = balance

        balance = await ctx.step(read)
        await ctx.sleep(minutes(1))
        await ctx.step(write, balance + amount)

    @bank.agent.task(concurrency=BY_ACCOUNT)
    async def parent(ctx: Context, account: str, amount: int, between: str) -> None:
        async def check() -> None:
            if bank.is_down:
                raise PermanentError("the database is gone")

        async def later() -> None:
            await ctx.sleep(2_000)
            await ctx.step(check)

        await asyncio.gather(ctx.call(child, account, amount), later())

    bank.open(cluster)
    handle = await die_after_reading(cluster, bank, parent)
    bank.is_down = False
    if not is_taken:
        await cluster.client.tasks.retry(handle.task_id)
    else:
        await (await bank.deposit.submit("ada", 4)).result()
        await retry_until_parked(cluster, handle.task_id)
        assert bank.balance == 4
        await cluster.client.tasks.resolve(handle.task_id, keep=True)
    if is_taken and has_key:
        await cluster.advance(seconds=10)
        (parked,) = [one for one in await cluster.client.tasks.list("q") if one.parked]
        await cluster.client.tasks.resolve(parked.task_id, rerun=True)
    await handle.result()
    assert bank.balance == (5 if is_taken and has_key else 1)


async def test_a_retried_parent_shares_the_key_with_its_earlier_child(
    cluster: LocalCluster,
) -> None:
    bank, broken = Bank(), [True]

    async def check() -> None:
        if broken:
            raise PermanentError("broken")

    @bank.agent.task(concurrency=BY_ACCOUNT)
    async def parent(ctx: Context, account: str) -> None:
        child = await ctx.start(bank.deposit, account, 1)
        await ctx.step(check)
        await child.result()

    bank.open(cluster)
    handle = await parent.submit("ada")
    await bank.deposit.submit("ada", 4)
    await cluster.advance(seconds=10)
    broken.clear()
    await retry_until_parked(cluster, handle.task_id)
    await cluster.client.tasks.resolve(handle.task_id, keep=True)
    await handle.result()
    assert bank.balance == 5


@pytest.mark.parametrize("is_spared", [False, True])
@pytest.mark.parametrize("delay_ms", [0, 10_000])
async def test_a_cycle_fails_one_task(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch, delay_ms: int, is_spared: bool
) -> None:
    monkeypatch.setattr("coord.core.run_locks.jobs.is_spared", lambda *_: is_spared)
    bank = Bank()

    @bank.agent.task(concurrency=BY_ACCOUNT)
    async def transfer(ctx: Context, account: str, to: str) -> None:
        await ctx.sleep(5_000)
        await ctx.call(bank.deposit.options(delay_ms=delay_ms), to, 1)

    bank.open(cluster)
    handles = [await transfer.submit("ada", "bob"), await transfer.submit("bob", "ada")]
    await cluster.advance(minutes=5)
    tasks = [await one.info() for one in handles]
    assert all(one.finished for one in tasks)
    errors = [one.last_error for one in tasks if one.state is not TaskState.COMPLETED]
    assert ['strategy="queue"' in one for one in errors] == ([] if is_spared else [True])


def workflow_of(bank: Bank) -> Any:
    @bank.agent.workflow()
    def one(account: str, amount: int) -> Node[None]:
        return bank.deposit.node(account, amount)

    @bank.agent.workflow()
    def outer(account: str, amount: int) -> Node[None]:
        return one.node(account, amount)

    return outer


async def test_the_nodes_of_workflows_hold_their_keys(cluster: LocalCluster) -> None:
    flow = workflow_of(bank := Bank())
    bank.open(cluster)
    await results([await flow.start("ada", one) for one in (10, 5)])
    assert bank.balance == 15


async def test_below_its_level_the_key_is_released(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("coord.testing.cluster.HIGHEST_LEVEL", EXCLUSIVE_KEYS_LEVEL - 1)
    async with LocalCluster() as cluster:
        flow = workflow_of(bank := Bank())

        @bank.agent.task()
        async def plan(ctx: Context) -> None:
            ctx.spawn(flow, "ada", 5)

        @bank.agent.workflow()
        def planned() -> Node[None]:
            return plan.node()

        bank.open(cluster)
        await cluster.client.schedules.put("s", cron="0 0 1 1 *", workflow=flow)
        handles = [await flow.start("ada", 10), await bank.deposit.submit("ada", 10)]
        await results(handles)
        assert bank.balance == 10
        await results([await planned.start()])
        assert bank.balance == 15


async def test_a_repeated_submit_of_an_earlier_release_is_no_conflict(
    cluster: LocalCluster,
) -> None:
    tasks, same = cluster.client.tasks, {"concurrency_key": "k", "idempotency_key": "i"}
    first = await tasks.submit("q", b"", concurrency_strategy="queue", **same)
    assert (await tasks.submit("q", b"", **same)).task_id == first.task_id
    assert (await tasks.get(first.task_id)).spec.concurrency_strategy is ConcurrencyStrategy.QUEUE


@pytest.mark.parametrize("strategy", [None, "queue"])
def test_files_and_http_are_exclusive_without_a_strategy(strategy: str | None) -> None:
    node = {"queue": "q", "concurrency_key": {"input": "account"}}
    node |= {"concurrency_strategy": strategy} if strategy else {}
    definition = compiled({"name": "w", "nodes": {"a": node}})
    assert definition.nodes[0].task.task.needs.exclusive == (strategy is None)
    assert compiled(definition_data(definition)) == definition
    given = b', "concurrency_strategy": 0' if strategy else b""
    body = b'{"tasks": [{"needs": {"concurrency_key": "k", "concurrency_limit": 1%s}}]}' % given
    assert read_message(body, task_pb2.SubmitRequest).tasks[0].needs.exclusive == (strategy is None)


@pytest.mark.parametrize("strategy", ["cancel_newest", "cancel_oldest", "replace"])
async def test_a_strategy_affects_only_its_own_type(cluster: LocalCluster, strategy: str) -> None:
    tasks, options = cluster.client.tasks, {"concurrency_key": "42"}
    ship = await tasks.submit("q", b"", type="ship", **options)
    answers = [
        await tasks.submit("q", b"", type="answer", concurrency_strategy=strategy, **options)
        for _ in range(2)
    ]
    cancelled = [(await tasks.get(one.task_id)).finished for one in (ship, *answers)]
    assert cancelled == [False, strategy != "cancel_newest", strategy == "cancel_newest"]


@pytest.mark.parametrize("overlap", ["skip", "queue", "cancel"])
async def test_a_schedule_that_stops_allowing_overlaps_heeds_its_older_runs(
    cluster: LocalCluster, overlap: str
) -> None:
    client, timing = cluster.client, {"every_ms": 60_000, "task": TaskSpec("q")}
    await client.schedules.put("s", overlap="allow", **timing)
    await cluster.advance(minutes=3)
    *older, last = sorted(await client.tasks.list("q"), key=lambda one: one.create_revision)
    await client.tasks.cancel(last.task_id)
    await client.schedules.put("s", overlap=overlap, **timing)
    await cluster.advance(minutes=2)
    checked_state(cluster)

    async def unfinished() -> set[str]:
        return {one.task_id for one in await client.tasks.list("q") if not one.finished}

    if overlap != "cancel":
        assert await unfinished() == {one.task_id for one in older}
        for one in older:
            await client.tasks.cancel(one.task_id)
        await cluster.advance(minutes=1)
    (newest,) = await unfinished()
    assert (await client.tasks.get(newest)).create_revision > last.create_revision
