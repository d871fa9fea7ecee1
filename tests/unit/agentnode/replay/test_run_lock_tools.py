"""What an operator sees of runs that use `ctx.lock`, and what the tools make of them."""

import asyncio
import json
import re

import pytest

from agentnode import (
    Agent,
    Context,
    LimitBudget,
    Retry,
    TaskContext,
    TaskLockGrant,
    current_context,
    hours,
)
from agentnode.handler.postponing import postpone
from coord.testing import crash_everywhere, explore
from tests.support.dashboard import dashboard
from tests.support.offline import replayed, verdicts
from tests.support.pages import Shell

counter = {"n": 0, "token": 0}
APPROVAL = "waiting for approval 'change'"


def read() -> int:
    return counter["n"]


def write(n: int, grant) -> None:
    if grant.fencing_token >= counter["token"]:
        counter.update(n=n, token=grant.fencing_token)


def write_unfenced(n: int, grant) -> None:
    counter["n"] = n


def app():
    agent = Agent()
    task = agent.task(retry=Retry(1), retention_ms=hours(9))

    @task
    async def hold(ctx: Context, names: list[str], wait_ms: int | None = None) -> None:
        async def inside(names):
            if not names:
                await ctx.approve("change", await ctx.step(read))
                return await ctx.step(str, "changed")
            name = names[0].removeprefix("shared ")
            async with ctx.lock(name, shared=name != names[0], wait_ms=wait_ms):
                return await inside(names[1:])

        await inside(names)

    @task
    async def crossing(ctx: Context, first: str, second: str) -> None:
        async def locking():
            async with ctx.lock(first):
                await ctx.sleep(5_000)
                async with ctx.lock(second):
                    pass

        await asyncio.gather(locking(), ctx.wait("go"))

    return agent, hold, crossing


async def start(cluster, task, *args):
    handle = await task.submit(*args)
    await cluster.advance(1)
    return handle


async def test_explain_names_the_holder_and_what_it_waits_for(cluster):
    agent, hold, _ = app()
    cluster.work(agent)
    explain = cluster.client.tasks.explain
    first = (await start(cluster, hold, ["b"])).task_id
    second = (await start(cluster, hold, ["a", "b"])).task_id
    await start(cluster, hold, ["b"])
    last = (await start(cluster, hold, ["a"], 60_000)).task_id

    why = await explain(first)
    assert why.summary.endswith(f"{APPROVAL}; it holds lock 'b' (2 waiters).")
    assert why.reasons == ("WAITING", "HOLDS_LOCK")
    why = await explain(second)
    assert f"lock 'b' (position 1 of 2; held by task {first}, which is {APPROVAL})" in why.summary
    assert [(one.kind, one.name) for one in why.blocked_by] == [("lock", "b")]
    assert re.search(
        rf"task {second}, which is waiting for lock 'b'; times out in 59 s\)\.$",
        (await explain(last)).summary,
    )
    lock = await cluster.client.locks.get("a")
    assert (lock.task_id, lock.holders[0].task_id, lock.waiters[0].task_id) == (
        second,
        second,
        last,
    )


async def test_explain_with_sessions_shares_and_many_locks(cluster):
    agent, hold, _ = app()
    cluster.work(agent)
    locks, explain = cluster.client.locks, cluster.client.tasks.explain
    grant = await locks.acquire("a", holder="t1/2", shared=True)
    reader = await start(cluster, hold, ["shared a", *"bcdefg"])
    writer = await start(cluster, hold, ["a"])
    assert [one.task_id for one in (await locks.get("a")).holders] == ["", reader.task_id]
    oldest = f"shared by 2 holders, the oldest being 't1/2' of session {grant.session_id}"
    assert oldest in (await explain(writer.task_id)).summary
    summary = (await explain(reader.task_id)).summary
    assert "it holds shared lock 'a' (1 waiter)" in summary
    assert summary.endswith("it holds lock 'e'; it uses 2 more locks.")


@pytest.mark.slow
async def test_the_commands_follow_a_run_that_loses_its_lock(cluster):
    agent, hold, _ = app()
    cluster.work(agent)
    client, run = cluster.client, Shell(cluster.client.endpoints).run
    holder, waiter = await start(cluster, hold, ["a"]), await start(cluster, hold, ["a"])
    refused = await start(cluster, hold, ["a"], 500)
    first, second = holder.task_id, waiter.task_id

    assert re.search(rf"holder:? +task {first}\n", await run("coord lock get a"))
    assert f"task {first}" in await run("coord lock list")
    said = await run("coord lock explain a")
    assert re.search(rf"task {first} \(token \d+\)\n +its handler is {APPROVAL}", said)
    assert f"1 waiter, in order: task {second}" in said
    shown = json.loads(await run("coord lock explain a -o json"))
    assert (shown["task_id"], shown["waiters"][0]["task_id"]) == (first, second)
    assert APPROVAL in shown["tasks"][first]
    assert await verdicts(client, agent) == {"continue": 2}
    assert "stops at" in await replayed(client, agent, second)
    assert "LockNotAcquiredError" in await replayed(client, agent, refused.task_id)

    released = await run(f"coord lock release a --token {shown['fencing_token']} -o json")
    assert json.loads(released)["task_id"] == first
    await cluster.advance(1)
    why = await client.tasks.explain(first)
    assert "LOCK_LOST" in why.reasons
    assert "which another holder has had since" in why.summary
    assert await verdicts(client, agent) == {"continue": 1, "undecided": 1}

    await holder.decide("change")
    await cluster.advance(1)
    summary = (await client.tasks.explain(first)).summary
    assert summary.startswith(f"Task {first}: it is parked because the run no longer holds lock")
    assert "with --keep or --rerun" not in summary
    assert "repeats the steps of all branches" in summary
    assert "earlier code" not in await run(f"coord task explain {first}")
    [worker] = await client.workers.list()
    said = await run(f"coord worker explain {worker.session_id}")
    assert "they have lost their locks" in said
    assert "parks again" in await run(f"coord task resolve {first} --keep --dry-run")

    await waiter.decide("change")
    await waiter.result()
    assert "returns the recorded result" in await replayed(client, agent, second)
    for task_id, states in (second, "queued acquired ended"), (refused.task_id, "queued refused"):
        entries = json.loads(await run(f"coord task journal {task_id} -o json"))["entries"]
        found = " ".join(one["state"] for one in entries if one["kind"] == "lock")
        assert found.startswith(states)


async def test_a_waiter_names_its_lock_and_what_blocks_the_holder(cluster):
    agent, hold, _ = app()

    @agent.task(limits={"tokens": 1})
    async def spend(ctx: Context) -> None:
        async with ctx.lock("a"):
            ctx.charge("tokens", 100)
            await ctx.sleep(5_000)

    await cluster.client.limits.set("tokens", budget=LimitBudget(10, period_ms=hours(720)))
    cluster.work(agent)
    holder, waiter = await start(cluster, spend), await start(cluster, hold, ["a"])
    await cluster.advance(10)
    summary = (await cluster.client.tasks.explain(waiter.task_id)).summary
    assert f"task {holder.task_id}, which is blocked: limit 'tokens' has spent its" in summary
    run = Shell(cluster.client.endpoints).run
    assert re.search(r"waits for:? +lock a\n", await run(f"coord task get {waiter.task_id}"))
    said = await run(f"coord task get {waiter.task_id} --stale")
    assert re.search(r"waits for:? +a lock\n", said)


async def test_lock_explain_reports_the_outage_that_the_holder_waits_out(cluster):
    agent = Agent()

    def ask() -> None:
        postpone(current_context(), "the model is unavailable", after_ms=100_000)

    @agent.task()
    async def asking(ctx: Context) -> None:
        async with ctx.lock("a"):
            await ctx.step(ask)

    cluster.work(agent)
    await start(cluster, asking)
    said = await Shell(cluster.client.endpoints).run("coord lock explain a")
    assert "is retrying a step" in said
    assert "the model is unavailable" in said


async def test_the_advice_names_a_rerun_once_the_lock_has_had_another_holder(cluster):
    agent, hold, _ = app()
    cluster.work(agent)
    run, holder = Shell(cluster.client.endpoints).run, await start(cluster, hold, ["a"])
    explain, rerun = (f"coord task {one} {holder.task_id}" for one in ("explain", "resolve"))
    await holder.cancel()
    await cluster.advance(1)
    assert "--rerun" not in await run(explain)

    await (await start(cluster, hold, ["a"])).cancel()
    assert f"'{rerun} --rerun' takes the lock again" in await run(explain)
    failure = json.loads(await run(f"{explain} -o json"))["first_failure"]
    for command in failure["commands"] + failure["commands_once_parked"]:
        await run(command.replace("--rerun", "--rerun --yes"))
        await cluster.advance(1)
    assert "HOLDS_LOCK" in (await cluster.client.tasks.explain(holder.task_id)).reasons


@pytest.mark.parametrize("is_inside", [True, False])
async def test_the_advice_recovers_a_run_from_a_step_in_a_block_that_it_has_left(
    cluster, is_inside
):
    agent = Agent()
    counter["n"] = 0

    @agent.task(retry=Retry(1))
    async def merge(ctx: Context) -> None:
        async with ctx.lock("a"):
            found = await ctx.step(read) if is_inside else None
        assert (found if is_inside else await ctx.step(read)) == 1

    cluster.work(agent)
    run, task = Shell(cluster.client.endpoints).run, await start(cluster, merge)
    failure = json.loads(await run(f"coord task explain {task.task_id} -o json"))["first_failure"]
    assert ("commands_once_parked" in failure) == is_inside
    counter["n"] = 1
    for command in failure["commands"] + failure.get("commands_once_parked", []):
        await run(f"{command} --yes")
        await cluster.advance(1)
    assert str((await task.info()).state) == "completed"


@pytest.mark.parametrize("is_taken", [False, True])
async def test_retry_warns_once_the_lock_has_had_another_holder(cluster, capsys, is_taken):
    agent, hold, _ = app()
    cluster.work(agent)
    await (holder := await start(cluster, hold, ["a"])).cancel()
    if is_taken:
        await start(cluster, hold, ["a"])
    await Shell(cluster.client.endpoints).run(f"coord task retry {holder.task_id}")
    assert (f"`coord task resolve {holder.task_id} --rerun`" in capsys.readouterr().err) == is_taken


async def test_the_summary_of_a_deadlock_ends_with_the_cycle(cluster):
    agent = Agent()

    @agent.task()
    async def cross(ctx: Context, first: str, second: str) -> None:
        async with ctx.lock(first):
            await ctx.sleep(5_000)
            async with ctx.lock(second):
                pass

    cluster.work(agent)
    await start(cluster, cross, "a", "b")
    victim = await start(cluster, cross, "b", "a")
    await cluster.advance(10)
    summary = (await cluster.client.tasks.explain(victim.task_id)).summary
    assert f"which task {victim.task_id} has first [...]; its worker reported" in summary
    assert "; it no longer holds lock 'b'" in summary


@pytest.mark.parametrize("annotation", [TaskLockGrant, object])
async def test_a_child_cannot_be_given_the_grant(cluster, annotation):
    agent = Agent()

    @agent.task()
    async def child(ctx: Context, grant: annotation) -> None:
        pass

    @agent.task(retry=Retry(1))
    async def parent(ctx: Context) -> None:
        async with ctx.lock("a") as grant:
            await ctx.call(child, grant)

    cluster.work(agent)
    task = await cluster.client.tasks.get((await start(cluster, parent)).task_id)
    assert "grant of lock 'a', and a child cannot use its parent's lock" in task.last_error


async def test_a_cycle_that_other_branches_keep_open_names_the_runs(cluster):
    agent, _, crossing = app()
    cluster.work(agent)
    one, other = await start(cluster, crossing, "a", "b"), await start(cluster, crossing, "b", "a")
    await cluster.advance(60)
    said = await Shell(cluster.client.endpoints).run("coord lock explain a")
    assert f"  task {one.task_id} holds lock a and waits for lock b\n" in said
    assert f"  task {other.task_id} holds lock b and waits for lock a\n" in said


@pytest.mark.slow
async def test_the_dashboard_leads_from_a_waiter_to_the_approval_of_the_holder():
    async with dashboard() as d:
        agent, hold, _ = app()
        d.cluster.work(agent)
        holder = await start(d.cluster, hold, ["a"])
        assert APPROVAL in (await d.get("lock", name="a")).text
        waiter = await start(d.cluster, hold, ["a"])
        refused = await start(d.cluster, hold, ["a"], 500)
        first, second = f"Task {holder.task_id}", f"Task {waiter.task_id}"

        assert (await d.get("locks")).link(holder.task_id).endswith(f"id={holder.task_id}")
        chain = (await d.get("lock", name="a")).all(".chain")[0]
        assert chain.texts("strong") == [second, f"{first} · hold"]
        page = await d.get("task", id=waiter.task_id)
        chain = page.all(".chain")[0]
        assert chain.texts("strong") == [f"{second} · hold", "Lock a", f"{first} · hold"]
        assert "Review change" in chain.text
        assert page.texts(".tree .name")[1:] == ["lock a waiting"]
        page = await d.get("task", id=refused.task_id)
        assert page.texts(".tree .name")[1:] == ["lock a", "lock a failed"]

        await d.press(chain, "Release")
        await waiter.wait_for_approval("change")
        await waiter.decide("change")
        await waiter.result()
        names = (await d.get("task", id=waiter.task_id)).texts(".tree .name")[1:]
        assert names == ["lock a", "read", "change approved", "str", "unlock a"]

        await holder.decide("change")
        await d.cluster.advance(1)
        text = (await d.get("resolve", id=holder.task_id)).text
        assert "no longer holds lock" in text
        assert "roll back" not in text


def counting(write, *, is_plain=False):
    agent = Agent()

    async def add(ctx: Context) -> None:
        async with ctx.lock("counter") as grant:
            await ctx.step(write, await ctx.step(read) + 1, grant)

    def add_in_thread(ctx: TaskContext) -> None:
        with ctx.lock("counter") as grant:
            ctx.step(write, ctx.step(read) + 1, grant)

    task = agent.task(name="add")(add_in_thread if is_plain else add)

    async def scenario(cluster):
        counter.update(n=0, token=0)
        cluster.work(agent, workers=2)
        for handle in [await task.submit() for _ in range(3)]:
            await handle.result()
        assert counter["n"] == 3

    return scenario


@pytest.mark.long
@pytest.mark.parametrize("is_plain", [False, True])
async def test_a_fenced_counter_survives_every_fault(is_plain):
    await crash_everywhere(counting(write, is_plain=is_plain))
    await explore(counting(write, is_plain=is_plain), seconds=30)


@pytest.mark.long
async def test_explore_finds_a_write_that_ignores_the_token():
    with pytest.raises(AssertionError, match="the worker freezes before step 'write_unfenced'"):
        await explore(counting(write_unfenced, is_plain=True), seconds=120)
