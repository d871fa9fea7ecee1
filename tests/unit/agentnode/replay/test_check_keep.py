"""`agentnode check --keep` decides for runs before a worker parks them."""

from __future__ import annotations

import asyncio

import pytest

from agentnode import Agent, Context, Retry, days
from agentnode.offline import text
from agentnode.offline.keeping import keep
from coord.client import Client, InvalidArgumentError, PermissionDeniedError, TaskState
from coord.client.tasks.resolving import Foreseen, keep_in_advance
from coord.core.journal.queries import journal_of
from tests.support.cross_products import sampled
from tests.support.deployments import check_state, checked_cluster
from tests.support.offline import checked, verdicts

ran = []


@pytest.fixture
async def cluster():
    ran.clear()
    async with checked_cluster() as running:
        yield running


def write(prompt: str) -> str:
    ran.append(prompt)
    return f"a {prompt} reply"


def release(prompt, pause, *, returns=str):
    """Return an agent and its task. The prompt stands for the content of the handler's file."""
    agent = Agent()

    async def reply(ctx: Context, turn: int = 0):
        draft = await ctx.step(write if returns is str else count, prompt)
        await pause(ctx)
        return draft

    def count(prompt: str) -> int:
        return len(prompt)

    count.__name__ = "write"
    task = agent.task(retry=Retry(1))(reply)
    object.__setattr__(agent.registry.find("reply", ""), "source", prompt[:6].ljust(6, "x"))
    return agent, task


async def signal(ctx):
    await ctx.wait("go")


async def approval(ctx):
    await ctx.approve("send", "the reply")


async def sleep(ctx):
    await ctx.once(lambda: asyncio.sleep(0), key="sent")
    await ctx.sleep(days(3))


async def several_waits(ctx):
    await asyncio.gather(ctx.wait("go"), ctx.sleep(days(1)))


async def start(cluster, pause, count=1, seconds=5):
    agent, task = release("brief", pause)
    async with cluster.work(agent, slots=100):
        handles = await asyncio.gather(*[task.submit() for _ in range(count)])
        await cluster.advance(seconds)
    return handles


async def planned(client, agent):
    return (await checked(client, agent, keep=True)).plans


async def kept(client, agent):
    plans = await planned(client, agent)
    assert await keep(client, plans) == {}
    return list(plans)


async def finish(cluster, handle, pause):
    if pause is approval:
        await handle.decide("send")
    elif pause is not sleep:
        await handle.signal("go")
    return await handle.result(timeout_ms=days(4))


def task_of(cluster, handle):
    return cluster._server.state_machine.state.tasks[int(handle.task_id[1:])]


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize("pause", [signal, approval, sleep, several_waits]),
    pytest.mark.parametrize("worker", ["friendly", "brief"]),
)
async def test_a_sealed_run_keeps_waiting_and_then_continues_on_new_or_old_code(
    cluster, pause, worker
):
    (handle,) = await start(cluster, pause, seconds=200)
    assert journal_of(cluster._server.state_machine.state).storage.sealed.size == 1
    new, before = release("friendly", pause)[0], task_of(cluster, handle)
    wait, token = before.wait, before.token
    cluster.work(release(worker, pause)[0])
    assert await kept(cluster.client, new) == [handle.task_id]
    await cluster.advance(200)
    check_state(cluster)
    after = task_of(cluster, handle)
    assert (after.state, after.wait, after.token) == (TaskState.SUSPENDED, wait, token)
    assert await verdicts(cluster.client, new) == {"continue": 1}
    assert await kept(cluster.client, new) == []
    assert await finish(cluster, handle, pause) == "a brief reply"
    assert ran == ["brief"]


async def test_each_days_edit_needs_its_own_decision(cluster):
    async def twice(ctx):
        await ctx.wait("go")
        await ctx.wait("go")

    (handle,) = await start(cluster, twice)
    for prompt in "monday", "tuesday", "friday":
        agent = release(prompt, twice)[0]
        assert await verdicts(cluster.client, agent) == {"parked": 1}
        assert await kept(cluster.client, agent) == [handle.task_id]
        if prompt == "tuesday":
            async with cluster.work(agent):
                await handle.signal("go")
                await cluster.advance(5)
    cluster.work(agent)
    assert await finish(cluster, handle, signal) == "a brief reply"
    assert ran == ["brief"]


async def test_the_preview_is_that_of_resolve_and_a_parked_run_continues(cluster):
    (handle,) = await start(cluster, signal)
    new = release("friendly", signal)[0]
    foreseen = (await planned(cluster.client, new))[handle.task_id].changes
    cluster.work(new)
    await handle.signal("go")
    await cluster.advance(5)
    change = await cluster.client.tasks.preview_resolve(handle.task_id)
    assert [(one.pairs, one.later) for one in foreseen] == [(change.pairs, change.later)]
    assert await kept(cluster.client, new) == [handle.task_id]
    assert await handle.result(timeout_ms=5_000) == "a brief reply"


async def test_a_running_attempt_is_not_disturbed(cluster):
    async def busy(ctx):
        await ctx.once(lambda: asyncio.sleep(0), key="sent")
        await ctx.step(asyncio.sleep, 60)
        await several_waits(ctx)

    old, task = release("brief", busy)
    async with cluster.work(old):
        handle = await task.submit()
        await cluster.advance(5)
        assert await kept(cluster.client, release("friendly", busy)[0]) == [handle.task_id]
        await cluster.advance(120)
    cluster.work(release("friendly", busy)[0])
    assert await finish(cluster, handle, signal) == "a brief reply"


async def test_a_run_may_continue_between_the_preview_and_the_decision(cluster):
    async def twice(ctx):
        await ctx.wait("go")
        await ctx.wait("go")

    (handle,) = await start(cluster, twice)
    new = release("friendly", twice)[0]
    plans = await planned(cluster.client, new)
    async with cluster.work(release("brief", twice)[0]):
        await handle.signal("go")
        await cluster.advance(5)
    assert await keep(cluster.client, plans) == {}
    cluster.work(new)
    assert await finish(cluster, handle, signal) == "a brief reply"


@pytest.mark.slow
@pytest.mark.parametrize("event", ["restart", "rerun", "finish"])
async def test_a_decision_about_another_journal_is_refused(cluster, event):
    async def pause(ctx):
        await ctx.wait("go")
        if event == "restart":
            ctx.restart(1)

    (handle,) = await start(cluster, pause)
    plans = await planned(cluster.client, release("friendly", pause)[0])
    async with cluster.work(release("other" if event == "rerun" else "brief", pause)[0]):
        await handle.signal("go")
        await cluster.advance(5)
        if event == "rerun":
            await cluster.client.tasks.resolve(handle.task_id, rerun=True)
            await cluster.advance(5)
    journal = await cluster.client.journal.read(handle.task_id)
    (error,) = (await keep(cluster.client, plans)).values()
    assert error.metadata["why"] == ("finished" if event == "finish" else "moved")
    assert await cluster.client.journal.read(handle.task_id) == journal
    if event == "restart":
        assert await kept(cluster.client, release("friendly", pause)[0]) == [handle.task_id]


async def test_a_run_that_keeping_would_not_help_is_excluded(cluster):
    (handle,) = await start(cluster, signal)
    report = await checked(cluster.client, release("long", signal, returns=int)[0], keep=True)
    assert not report.plans
    assert "still be parked: the code cannot read" in report.excluded[handle.task_id]

    async def refuse(ctx):
        raise ValueError("the draft is too short")

    report = await checked(cluster.client, release("long", refuse)[0], keep=True)
    assert "still be parked: the handler raises ValueError" in report.excluded[handle.task_id]

    other = Agent()

    @other.task()
    async def reply(ctx: Context, customer: str) -> None: ...

    report = await checked(cluster.client, other, keep=True)
    assert f"1 task excluded; for example, {handle.task_id}" in text.keep_preview(report)


async def test_a_change_that_the_first_decision_does_not_cover_gets_another(cluster):
    def app(prompt):
        async def pause(ctx):
            await ctx.step(write, f"{prompt} again", key="again")
            await ctx.wait("go")

        return release(prompt, pause)

    old, task = app("brief")
    async with cluster.work(old):
        handle = await task.submit()
        await cluster.advance(5)
    new = app("friendly")[0]
    plans = await planned(cluster.client, new)
    assert [one.pairs[0][1].number for one in plans[handle.task_id].changes] == [1, 2]
    assert await keep(cluster.client, plans) == {}
    cluster.work(new)
    assert await finish(cluster, handle, signal) == "a brief reply"


async def test_a_fork_is_kept_only_once_it_has_started(cluster):
    async def twice(ctx):
        await ctx.wait("go")
        await ctx.wait("go")

    (handle,) = await start(cluster, twice)
    async with cluster.work(release("brief", twice)[0]):
        await handle.signal("go")
        await cluster.advance(5)
    length = len(await cluster.client.journal.read(handle.task_id))
    fork = await cluster.client.tasks.fork(handle.task_id, after=length)
    new = release("friendly", twice)[0]
    failed = await keep(cluster.client, await planned(cluster.client, new))
    assert {at: one.metadata["why"] for at, one in failed.items()} == {fork.task_id: "not_started"}
    cluster.work(new)
    await cluster.advance(5)
    assert await kept(cluster.client, new) == [fork.task_id]
    await cluster.client.tasks.signal(fork.task_id, "go")
    assert await cluster.client.tasks.result(fork.task_id) == b'"a brief reply"'


async def test_a_decision_takes_an_operator_and_is_audited():
    async with checked_cluster(roles=["worker"]) as cluster:
        admin, (handle,) = cluster.client, await start(cluster, signal)
        await admin.auth.put_user("sam", ["submitter", "worker", "reader"])
        async with Client(token=(await admin.auth.create_token("sam")).text) as sam:
            plans = await planned(sam, release("friendly", signal)[0])
            with pytest.raises(PermissionDeniedError, match="manage"):
                await keep(sam, plans)
        assert await keep(admin, plans) == {}
        last = (await admin.auth.audit()).records[-1]
        assert (last.subject, last.outcome) == (f"{handle.task_id} (keep)", "done")


async def test_a_note_must_be_an_object(cluster):
    (handle,) = await start(cluster, signal)
    with pytest.raises(InvalidArgumentError, match="JSON object"):
        await keep_in_advance(cluster.client._core, Foreseen(handle.task_id, "keep", 1, 0))


@pytest.mark.slow
@pytest.mark.parametrize("count", [40, pytest.param(1_000, marks=pytest.mark.long)])
async def test_many_runs_have_one_preview(cluster, count):
    handles = await start(cluster, signal, count)
    new = release("friendly", signal)[0]
    report = await checked(cluster.client, new, keep=True)
    group, pair, total = text.keep_preview(report).splitlines()
    assert f"and {count - 5} more: " in group
    assert "gets the outcome of entry 1" in pair
    assert total == f"{count:,} tasks to resolve"
    assert await keep(cluster.client, report.plans) == {}
    cluster.work(new, slots=100)
    results = await asyncio.gather(*[finish(cluster, one, signal) for one in handles])
    assert set(results) == {"a brief reply"}
    assert len(ran) == count
