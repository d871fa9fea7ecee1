"""Pausing and resuming one run."""

import asyncio
import weakref

import pytest

from agentnode import Agent, Context, Debounce, Retry, TaskContext, key
from coord.client import CoordError, TaskState
from coord.testing import replay
from tests.support.deployments import checked_cluster
from tests.support.pages import Shell

pytestmark = pytest.mark.slow


class Log(list):
    """Steps reach it through a weak reference, so it is no part of their data."""


def application():  # noqa: C901
    agent, log = Agent(queue="q"), Log()
    outside = weakref.ref(log)

    async def work(name: str, seconds: int = 2) -> None:
        outside().append(name)
        await asyncio.sleep(seconds)

    async def flaky() -> None:
        await work("b" if outside() else "a")
        if len(outside()) == 1:
            raise ConnectionError

    @agent.task(max_attempts=1)
    async def run(ctx: Context, shape: str) -> None:
        async def both() -> None:
            await ctx.step(work, "a")
            async with asyncio.timeout(3):
                await ctx.once(work, "b", key="b")

        if shape == "child":
            await ctx.call(run, "steps")
        elif shape == "workflow":
            await ctx.call(flow)
        elif shape == "branches":
            await asyncio.gather(both(), ctx.step(asyncio.sleep, 9), ctx.sleep(12_000))
        elif shape == "lock":
            async with ctx.lock("l"):
                await both()
        elif shape == "tries":
            with ctx.retrying(Retry(3)):
                await ctx.step(flaky)
        elif shape == "signal":
            await ctx.wait("go")
            await both()
        else:
            await both()

    @agent.workflow()
    def flow():
        return run.node("steps")

    return agent, run, log


@pytest.mark.parametrize("shape", ["steps", "child", "workflow", "branches", "lock", "tries"])
async def test_running_steps_finish_and_nothing_new_starts(shape):
    agent, run, log = application()
    async with checked_cluster() as cluster:
        cluster.work(agent)
        handle, tasks = await run.submit(shape), cluster.client.tasks
        await cluster.advance(1)
        await handle.pause()
        await cluster.advance(60)
        assert log == ["a"]
        found = {(one.state, one.paused_by) for one in await tasks.list("q")}
        assert found == {(TaskState.SUSPENDED, handle.task_id)}
        reasons = (await tasks.explain(handle.task_id)).reasons
        assert (reasons[0], "HOLDS_LOCK" in reasons) == ("PAUSED", shape == "lock")
        await handle.resume()
        await handle.result()
        assert log == ["a", "b"]
        assert {one.attempt for one in await tasks.list("q")} == {1}
        cluster.check_replays()


async def test_a_resume_reaches_a_branch_while_another_step_still_runs():
    agent, run, log = application()
    async with checked_cluster() as cluster:
        cluster.work(agent)
        handle = await run.submit("branches")
        await cluster.advance(1)
        await handle.pause()
        await cluster.advance(5)
        await handle.resume()
        await cluster.advance(1)
        assert log == ["a", "b"]
        await handle.result()


async def test_a_paused_run_keeps_its_signals():
    agent, run, log = application()
    async with checked_cluster() as cluster:
        cluster.work(agent)
        handle = await run.submit("signal")
        await cluster.advance(1)
        await handle.pause()
        await handle.signal("go")
        await cluster.advance(10)
        assert log == []
        await handle.resume()
        await handle.result()
        with pytest.raises(CoordError, match="already completed"):
            await handle.pause()


async def test_a_paused_run_keeps_its_concurrency_key_until_it_is_cancelled():
    agent, run, log = application()
    async with checked_cluster() as cluster:
        cluster.work(agent)
        first, second = [await run.options(concurrency_key="k").submit("steps") for _ in "12"]
        await cluster.advance(1)
        await first.pause()
        await cluster.advance(30)
        assert log == ["a"]
        await first.cancel()
        await second.result()


async def test_a_child_stays_paused_when_its_parent_is_resumed():
    agent, run, log = application()
    async with checked_cluster() as cluster:
        cluster.work(agent)
        handle, tasks = await run.submit("child"), cluster.client.tasks
        await cluster.advance(1)
        await handle.pause()
        await cluster.advance(5)
        child = (await tasks.list("q"))[1].task_id
        await tasks.pause(child)
        await handle.resume()
        await cluster.advance(5)
        assert log == ["a"]
        await tasks.resume(child)
        await handle.result()


@pytest.mark.parametrize("is_purged", [False, True])
async def test_children_stay_paused_when_the_last_step_of_their_parent_ends(is_purged):
    agent, run, log = application()

    @agent.task(retention_ms=5_000 if is_purged else 60_000)
    async def parent(ctx: Context) -> None:
        for _ in range(2):
            await ctx.start(run.options(retention_ms=5_000), "steps")
        await ctx.step(asyncio.sleep, 2)

    async with checked_cluster() as cluster:
        cluster.work(agent)
        handle, tasks = await parent.submit(), cluster.client.tasks
        await cluster.advance(1)
        await handle.pause()
        await handle.result()
        await cluster.advance(20)
        assert log == ["a", "a"]
        child, _ = await tasks.list("q", [TaskState.SUSPENDED])
        assert child.paused_by == (child if is_purged else handle).task_id
        await tasks.resume(child.paused_by)
        await cluster.advance(20)
        assert log == ["a", "a", "b", "b"]


async def test_a_run_that_completes_during_its_pause_cleans_up():
    agent, run, log = application()

    @agent.task(retention_ms=1_000)
    async def guarded(ctx: Context) -> None:
        await ctx.on_exit(run.options(retention_ms=1_000), "steps")
        await ctx.step(asyncio.sleep, 2)

    async with checked_cluster() as cluster:
        cluster.work(agent)
        handle = await guarded.submit()
        await cluster.advance(1)
        await handle.pause()
        await cluster.advance(20)
        assert log == ["a", "b"]


async def test_a_plain_handler_is_paused_between_two_tries():
    agent, log = Agent(queue="q"), Log()
    outside = weakref.ref(log)

    def flaky() -> None:
        outside().append("try")
        if len(outside()) == 1:
            raise ConnectionError

    @agent.task(max_attempts=1)
    def run(ctx: TaskContext) -> None:
        with ctx.retrying(Retry(3, backoff_initial_ms=400)):
            ctx.step(flaky)

    async with checked_cluster() as cluster:
        cluster.work(agent)
        handle = await run.submit()
        await cluster.advance(0.1)
        assert await handle.pause() is TaskState.CLAIMED
        await cluster.advance(30)
        assert log == ["try"]
        assert await handle.resume() is TaskState.READY
        await handle.result()
        assert log == ["try"] * 2


async def test_a_paused_run_and_its_pending_cleanup_replay_locally(tmp_path):
    agent, run, _ = application()

    @agent.task()
    async def guarded(ctx: Context) -> None:
        await ctx.on_exit(run, "steps")
        await ctx.step(asyncio.sleep, 2)
        await ctx.step(asyncio.sleep, 3)

    async with checked_cluster() as cluster:
        cluster.work(agent)
        handle = await guarded.submit()
        await cluster.advance(1)
        await handle.pause()
        await cluster.advance(5)
        for task in await cluster.client.tasks.list("q"):
            assert task.state is TaskState.SUSPENDED
            file = tmp_path / task.task_id
            await Shell(cluster.client.endpoints).run(
                f"coord task export {task.task_id} --out {file}"
            )
            await replay(agent, file)


async def test_the_handle_of_a_replaced_task_resumes_its_successor(cluster):
    agent = Agent()

    @agent.task(debounce=Debounce(key("page"), quiet_ms=5_000))
    async def index(page: str, text: str) -> str:
        return text

    cluster.work(agent)
    first, _ = [await index.submit("home", text) for text in ("draft", "final")]
    await first.pause()
    await cluster.advance(60)
    assert await first.status() is TaskState.SUSPENDED
    await first.resume()
    assert await first.result(timeout_ms=60_000) == "final"


@pytest.mark.parametrize("child", ["task", "workflow"])
async def test_the_handle_of_a_purged_run_resumes_its_descendants(cluster, child):
    agent, run, log = application()

    @agent.workflow()
    def launched():
        return run.node("steps")

    @agent.task(retention_ms=1_000)
    async def launch(ctx: Context) -> None:
        await (ctx.start(run, "steps") if child == "task" else ctx.start(launched))
        await asyncio.sleep(2)

    cluster.work(agent)
    handle = await launch.submit()
    await cluster.advance(1)
    await handle.pause()
    await cluster.advance(60)
    assert (log, len(await cluster.client.tasks.list("q"))) == (["a"], 1)
    await handle.resume()
    await cluster.advance(60)
    assert log == ["a", "b"]


@pytest.mark.parametrize("pause_s", [10, 60])
async def test_a_pending_receive_neither_ends_nor_times_out(cluster, pause_s):
    agent, taken = Agent(), set()

    @agent.task(max_attempts=1)
    async def listen(ctx: Context) -> None:
        async def receive() -> None:
            taken.add(await ctx.receive("inbox", timeout_ms=5_000))

        await asyncio.gather(receive(), ctx.step(asyncio.sleep, 20))

    cluster.work(agent)
    handle = await listen.submit()
    await cluster.advance(1)
    await handle.pause()
    await cluster.client.mailboxes.send("inbox", "hello")
    await cluster.advance(pause_s)
    assert not taken
    await handle.resume()
    await handle.result()
    assert taken == {"hello"}


@pytest.mark.parametrize("seconds", [1, 10], ids=["running", "ended"])
async def test_the_list_of_mailboxes_shows_a_pause_and_how_to_end_it(cluster, capsys, seconds):
    agent, shell = Agent(), Shell(cluster.client.endpoints)

    @agent.mailbox("desk")
    async def desk(ctx: Context) -> None:
        await ctx.step(asyncio.sleep, await ctx.receive())

    cluster.work(agent)
    await cluster.client.mailboxes.send("desk/ann", 5)
    await cluster.advance(1)
    await cluster.client.tasks.pause((await cluster.client.tasks.list())[-1].task_id)
    await cluster.advance(seconds)
    await shell.run("coord mailbox list")
    said = " ".join(capsys.readouterr().err.split())
    assert "'desk/ann' is paused" in said
    await shell.run(said.split("`")[1])
    assert not (await cluster.client.mailboxes.list())[0].paused_task_id


async def test_cancelling_an_instance_ends_the_pause_of_its_agent():
    agent = Agent()

    @agent.mailbox("desk")
    async def desk(ctx: Context) -> None:
        await ctx.step(asyncio.sleep, await ctx.receive())

    async with checked_cluster() as cluster:
        tasks = cluster.client.tasks
        cluster.work(agent)
        for action in tasks.pause, tasks.cancel:
            await cluster.client.mailboxes.send("desk/ann", 5)
            await cluster.advance(1)
            await action((await tasks.list())[-1].task_id)
            await cluster.advance(10)
        states = [one.state.name for one in await tasks.list()]
        assert states == ["COMPLETED", "CANCELLED", "COMPLETED"]
