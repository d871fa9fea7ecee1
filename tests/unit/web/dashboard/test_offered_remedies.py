"""A stopped run names its obstacle first, and every remedy that it offers works."""

import asyncio
import re
from contextlib import suppress

import pytest

from agentnode import Agent, Context, Retry
from coord.client import (
    CoordError,
    DeadlineError,
    FailedPreconditionError,
    InvalidArgumentError,
    TaskFailedError,
)
from tests.support.dashboard import dashboard
from tests.support.observers import Ledger
from tests.support.pages import Shell

pytestmark = pytest.mark.slow


def draft(is_warm):
    return "text"


def count(is_warm) -> int:
    return 1


count.__name__ = count.__qualname__ = "draft"


def charge() -> None:
    raise ConnectionError("card expired")


async def upload() -> None:
    try:
        await asyncio.sleep(1_000)
    finally:
        await asyncio.sleep(100)


def serve(d, body):
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def job(ctx: Context) -> None:
        await body(ctx)

    d.cluster.work(agent)
    return job


async def start(d, job):
    handle = await job.submit()
    await d.cluster.advance(0.1)
    return handle


async def coord(d, command):
    said = await Shell(d.cluster.client.endpoints).run(f"coord task {command}")
    await d.cluster.advance(1)
    return said


def decisions(page):
    return {one.split()[0] for form in page.forms for one in form.texts("button")} - {"Close"}


@pytest.mark.parametrize(
    ("edit", "offered"),
    [("argument", {"Keep", "Rerun"}), ("wait", {"Rerun"}), ("type", {"Rerun"}), ("bug", set())],
)
async def test_a_parked_run_offers_only_the_decisions_that_continue_it(edit, offered):
    edits = set()

    async def body(ctx):
        if "bug" in edits:
            charge()
        if "wait" not in edits:
            await ctx.wait("begin")
        await ctx.step(count if "type" in edits else draft, "argument" in edits)
        await ctx.wait("go")

    async with dashboard() as d:
        job, tasks, working = serve(d, body), d.cluster.client.tasks, set()
        for label in "Keep", "Rerun":
            edits.clear()
            task = (handle := await start(d, job)).task_id
            await coord(d, f"signal {task} begin")
            edits.add(edit)
            await coord(d, f"signal {task} go")

            obstacle = (await tasks.get(task)).parked.partition(". ")[0]
            said = await coord(d, f"explain {task}")
            assert said.startswith(f"Task {task}: it is parked because {obstacle}")
            if edit == "argument":
                assert said.index("--keep`") < said.index("If nothing has changed")
            for text in said, await coord(d, f"get {task}"):
                named = re.findall("`(coord .*?)`", text)
                assert named == [f"coord task resolve {task} --keep"] * ("Keep" in offered)
            for waiting in handle.result(timeout_ms=10), tasks.result(task, 10):
                with pytest.raises(DeadlineError, match=f"^task {task} is parked: the replay"):
                    await waiting
            assert ("Resolve…" in (await d.get("task", id=task)).text) == bool(offered)
            assert decisions(await d.get("resolve", id=task)) == offered

            await tasks.resolve(task, **{label.lower(): True})
            await d.cluster.advance(1)
            if (await handle.status()).name in ("SUSPENDED", "COMPLETED"):
                working.add(label)
        assert working == offered


async def test_every_retry_warns_of_a_lost_lock_and_only_a_rerun_is_offered():
    outages = Ledger([1])

    def push() -> None:
        if outages and outages.pop():
            charge()

    async def body(ctx):
        async with ctx.lock("repo"):
            await ctx.step(str, "clone")
            await ctx.step(push)

    async with dashboard() as d:
        job = serve(d, body)
        task = (handle := await start(d, job)).task_id
        pages = [f"/task?id={task}", f"/retry?id={task}&entry=2", "/bulk?action=retry&kind=tasks"]
        assert not any(["lost a lock" in (await d.get(one)).text for one in pages])
        await start(d, job)
        assert all(["lost a lock" in (await d.get(one)).text for one in pages])
        assert "lost a lock" in (await d.press(await d.get(pages[0]), "Retry"))["message"]
        await d.cluster.advance(1)
        page = await d.get("resolve", id=task)
        assert decisions(page) == {"Rerun"}
        await d.press(page, "Rerun")
        await handle.result(timeout_ms=5_000)


@pytest.mark.parametrize("reason", ["", "obsolete"])
async def test_a_failed_run_names_its_error_and_offers_a_retry_until_its_cleanup(reason):
    @Agent().task()
    async def tidy() -> None:
        pass

    async def body(ctx):
        await ctx.step(str, "plan")
        await ctx.on_exit(tidy)
        await ctx.step(charge)

    async with dashboard() as d:
        task = (handle := await start(d, serve(d, body))).task_id
        said = await coord(d, f"explain {task}")
        assert said.startswith(f"Task {task}: it is dead: ConnectionError: card expired;")
        assert re.findall("'(coord .*?)'", said) == [f"coord task retry {task}"]
        with pytest.raises(TaskFailedError, match=r"card expired") as failure:
            await handle.result()
        assert not hasattr(failure.value, "__notes__"), "pytest would match users' patterns on them"
        assert "Retry from this step" in (await d.get("task", id=task, step=1)).text

        await d.cluster.client.tasks.cancel(task, reason)
        why = " (obsolete)" if reason else "; its last error before that was: ConnectionError: card"
        assert f"it was cancelled{why}" in await coord(d, f"explain {task}")
        assert "Retry" not in (await d.get("task", id=task, step=1)).text


async def test_a_paused_child_leads_to_its_dead_parent_which_can_end_it():
    agent = Agent()

    @agent.task()
    async def hotel(ctx: Context) -> None:
        await ctx.wait("go")

    @agent.task(total_timeout_ms=1_000)
    async def trip(ctx: Context) -> None:
        await ctx.call(hotel)

    async with dashboard() as d:
        tasks = d.cluster.client.tasks
        d.cluster.work(agent)
        parent = (await start(d, trip)).task_id
        await d.cluster.advance(5)
        [child] = [one.task_id for one in await tasks.list() if one.task_id != parent]
        page = await d.get("task", id=child)
        for said in page.text, await coord(d, f"explain {child}"):
            assert f"paused because its caller {parent} is dead" in said
        assert "Retry" in decisions(page)
        assert "Resume" not in decisions(page)
        await d.press(await d.get("task", id=parent), "Cancel with its children")
        assert (await tasks.get(child)).state.name == "CANCELLED"


async def test_the_copy_that_lost_a_hedge_offers_no_retry():
    agent, delays = Agent(), [0, 100]

    @agent.task()
    async def lookup() -> None:
        await asyncio.sleep(delays.pop())

    @agent.task()
    async def ask(ctx: Context) -> None:
        await ctx.call(lookup.options(hedge_after_ms=1_000))
        await ctx.wait("go")

    async with dashboard() as d:
        tasks = d.cluster.client.tasks
        d.cluster.work(agent, workers=2)
        await start(d, ask)
        await d.cluster.advance(5)
        [task] = [one.task_id for one in await tasks.list() if one.state.name == "CANCELLED"]
        with pytest.raises(CoordError):
            await tasks.retry(task)
        said = await coord(d, f"explain {task}")
        assert "cannot be retried, because it is the losing copy" in said
        assert f"coord task retry {task}" not in said
        assert "Retry" not in (await d.get("task", id=task)).text


async def test_a_stopping_run_names_the_step_that_it_waits_for():
    async def body(ctx):
        async with ctx.lock("repo"):
            await ctx.step(upload)

    async with dashboard() as d:
        task = (handle := await start(d, serve(d, body))).task_id
        await handle.cancel()
        await d.cluster.advance(30)
        assert "(step 'upload' is still running)" in await coord(d, f"explain {task}")
        await d.cluster.advance(100)
        assert (await d.cluster.client.tasks.explain(task)).reasons == ("FINISHED", "LOCK_LOST")


async def offering(d, task, label, steps):
    """Return the steps on whose pages a button appears."""
    return [one for one in steps if label in (await d.get("task", id=task, step=one)).text]


@pytest.mark.parametrize("obstacle", ["is still running", "has no reply yet"])
async def test_no_fork_is_offered_while_an_earlier_call_has_no_answer(obstacle):
    @Agent().task(queue="unserved")
    async def child() -> None:
        pass

    async def body(ctx):
        async def later():
            await ctx.sleep(10)
            await ctx.step(str, "after")

        await ctx.step(str, "before")
        call = ctx.call(child) if "running" in obstacle else ctx.request("desk", "hello")
        await asyncio.gather(call, later())

    async with dashboard() as d:
        task, client = (await start(d, serve(d, body))).task_id, d.cluster.client
        await d.cluster.advance(15)
        steps = [one.number for one in await client.journal.read(task) if one.key.startswith("str")]
        assert await offering(d, task, "Fork after this step", steps) == steps[:1]
        await client.tasks.fork(task, after=steps[0])
        with pytest.raises(InvalidArgumentError, match=obstacle):
            await client.tasks.fork(task, after=steps[1])


async def test_a_fork_after_an_approval_is_offered_only_with_its_role():
    async def body(ctx):
        await ctx.step(str, "before")
        await ctx.approve("ship", "Ship it?", roles=["admin"])
        await ctx.step(str, "after")
        await ctx.wait("go")

    async with dashboard(roles=["worker"]) as d:
        task, client = (handle := await start(d, serve(d, body))).task_id, d.cluster.client
        await handle.decide("ship")
        await d.cluster.advance(1)
        steps = [one.number for one in await client.journal.read(task) if one.key.startswith("str")]
        await d.log_in_as("operator", user="otto")
        assert await offering(d, task, "Fork after this step", steps) == [steps[0]]
        await d.log_in_as("admin")
        assert await offering(d, task, "Fork after this step", steps) == [steps[0], steps[1]]


async def test_a_fork_is_offered_outside_lock_blocks_and_before_a_cleanup():
    @Agent().task()
    async def tidy() -> None:
        pass

    async def body(ctx):
        await ctx.step(str, "before")
        async with ctx.lock("repo"):
            async with ctx.lock("branch"):
                await ctx.step(str, "in both")
            await ctx.step(str, "in one")
        await ctx.step(str, "after")
        await ctx.on_exit(tidy)
        await ctx.step(str, "with a cleanup")
        await ctx.wait("go")

    async with dashboard() as d:
        task, client, working = (await start(d, serve(d, body))).task_id, d.cluster.client, []
        steps = [one.number for one in await client.journal.read(task) if one.key.startswith("str")]
        for step in steps:
            with suppress(InvalidArgumentError):
                await client.tasks.fork(task, after=step)
                working.append(step)
        assert working == [steps[0], steps[-2]]
        assert await offering(d, task, "Fork after this step", steps) == working


async def test_no_retry_from_a_step_is_offered_with_a_checkpoint():
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def job(ctx: Context) -> None:
        await ctx.step(str, "before")
        await ctx.step(lambda: ctx.save_checkpoint(1), key="save")
        await ctx.step(str, "after")
        charge()

    async with dashboard() as d:
        d.cluster.work(agent)
        task, client = (await start(d, job)).task_id, d.cluster.client
        steps = [one.number for one in await client.journal.read(task) if one.key.startswith("str")]
        with pytest.raises(FailedPreconditionError, match="resume from its checkpoint"):
            await client.tasks.retry(task, from_entry=steps[0])
        assert await offering(d, task, "Retry from this step", steps) == []


@pytest.mark.parametrize("state", ["failed", "cancelled", "completed"])
async def test_a_retry_is_offered_only_if_the_workflow_can_resume(state):
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def job(ctx: Context, item: str) -> None:
        await ctx.step(str, item)
        if item == "tea":
            await ctx.sleep(5_000)
            charge()

    @agent.workflow()
    def order(items: list[str]):
        return job.map(items, tolerate=0.5 if state == "completed" else 0)

    async with dashboard() as d:
        d.cluster.work(agent)
        flow, tasks = await order.start(["tea", "rum"]), d.cluster.client.tasks
        await d.cluster.advance(1)
        [task] = [one.task_id for one in await tasks.list() if not one.finished]
        if state == "cancelled":
            await flow.cancel()
        await d.cluster.advance(10)
        offered = await offering(d, task, "Retry from this step", [1])
        retry = tasks.retry(task, from_entry=await tasks.preview_retry(task, 1))
        if state == "failed":
            await retry
        else:
            with pytest.raises(FailedPreconditionError, match=f"its workflow is {state}"):
                await retry
        assert bool(offered) == (state == "failed")
