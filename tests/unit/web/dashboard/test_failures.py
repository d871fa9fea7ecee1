""" "Why it failed" leads to the first failure, and its button recovers the run."""

from __future__ import annotations

import asyncio

import pytest

from agentnode import Agent, Context
from coord.client import Budget, TaskState
from tests.support.dashboard import Dashboard, Page, dashboard
from tests.support.fan_out import ANSWERS, TOPICS, FanOut
from tests.support.web import web_client


def subjects(page: Page) -> list[str]:
    """Return the links of the chain without their IDs."""
    names = page.all(".chain")[0].texts("strong")
    return [one if one.startswith(("Step", "Node")) else one.rpartition(" ")[2] for one in names]


async def dead_child(d: Dashboard) -> str:
    await d.cluster.advance(5)
    dead = await d.cluster.client.tasks.list(states=[TaskState.DEAD])
    return next(one.task_id for one in dead if one.type == "research")


@pytest.mark.slow
async def test_the_retry_button_of_a_child_recovers_the_whole_run() -> None:
    app = FanOut()
    app.down.update(TOPICS[:2])
    async with dashboard() as d:
        d.cluster.work(app.agent)
        handle = await app.publish.submit(TOPICS[:3])
        child = await dead_child(d)
        step = "Step search · entry 2"
        top = await d.get("task", id=handle.task_id)
        assert subjects(top) == ["publish", "pipeline", "report", "research", step]
        app.down.clear()
        await d.press(await d.get("task", id=child), "Retry run")
        assert await handle.result() == ANSWERS[:3]
        assert app.repeated() == {("search", topic): 2 for topic in TOPICS[:2]}


async def test_a_workflow_leads_to_the_reply_that_its_grandchild_died_on() -> None:
    app = FanOut()
    app.malformed.add(TOPICS[0])
    async with dashboard() as d:
        d.cluster.work(app.agent)
        handle = await app.pipeline.start(TOPICS[:2], id="w")
        await dead_child(d)
        page = await d.get("workflow", id="w")
        step = "Step ask_model · entry 1"
        assert subjects(page) == ["w", "Node report", "report", "research", step]
        await d.press(page, "Retry from ask_model")
        assert await handle.result() == ANSWERS[:2]
        assert app.repeated() == {("model", TOPICS[0]): 2}


async def test_a_step_before_an_effect_needs_a_current_preview() -> None:
    app = FanOut(notifies=True)
    app.malformed.add("a")
    async with dashboard() as d:
        d.cluster.work(app.agent)
        handle = await app.report.submit(["a"])
        child = await dead_child(d)
        page = await d.get("task", id=child, step=1)
        assert not [one for one in page.forms if "retry-from" in str(one.attrs["action"])]
        url = page.link("Retry from this step…")
        assert page.link("Retry from ask_model…") == url
        outdated = await d.get(url)
        assert "notify" in outdated.text
        assert "not undone" in outdated.text

        await d.press(page, "Retry run")
        await dead_child(d)
        await d.press(outdated, "Discard and retry", status=409)
        await d.act("task/retry-from", id=child, entry=1, status=400)
        assert app.repeated() == {}
        await d.press(await d.get(url), "Discard and retry")
        assert await handle.result() == ["notes on a"]
        assert app.repeated() == {("model", "a"): 2}


@pytest.mark.slow
async def test_a_retry_from_a_step_needs_the_token_the_role_and_a_writable_server() -> None:
    app = FanOut()
    app.malformed.add("a")
    async with dashboard(roles=["worker"]) as d:
        d.cluster.work(app.agent)
        await app.research.submit("a")
        child = await dead_child(d)
        note = (await d.cluster.client.tasks.preview_retry(child, 1)).note
        fields = {"id": child, "entry": 1, "reviewed": note}
        async with web_client(d.cluster.client.endpoints, read_only=True) as http:
            viewer = Dashboard(d.cluster, http)
            for user, role in ((viewer, "admin"), (d, "reader")):
                await user.log_in_as(role, user=f"{role}-1")
                page = await user.get("task", id=child, step=1)
                assert "Step ask_model · entry 1" in subjects(page)
                assert "Retry from" not in page.text
                await user.act("task/retry-from", status=403, **fields)
        await d.log_in_as("admin")
        await d.act("task/retry-from", status=403, csrf="forged", **fields)
        assert app.repeated() == {}
        await d.act("task/retry-from", **fields)


async def test_a_budget_is_found_behind_children_that_only_sleep() -> None:
    agent = Agent()

    @agent.task()
    async def nap(ctx: Context) -> None:
        await ctx.sleep(3_600_000)

    @agent.task(limits={"tokens": 150})
    async def costly() -> None: ...

    @agent.task()
    async def top(ctx: Context) -> None:
        naps = [ctx.call(nap) for _ in range(6)]
        await asyncio.gather(*naps[:5], ctx.call(costly), naps[5])

    async with dashboard() as d:
        await d.cluster.client.limits.set("tokens", budget=Budget(100, 3_600_000))
        d.cluster.work(agent)
        task_id = (await top.submit()).task_id
        await d.cluster.advance(5)
        page = await d.get("task", id=task_id)
        assert subjects(page)[:3] == ["top", "costly", "tokens"]
        await d.press(page, "Raise budget")
        await d.cluster.advance(5)
        assert "tokens" not in subjects(await d.get("task", id=task_id))


async def test_the_retry_of_a_child_alone_says_that_its_parent_stays_dead() -> None:
    app = FanOut()
    app.down.add("a")
    async with dashboard() as d:
        d.cluster.work(app.agent)
        parent = (await app.report.submit(["a"])).task_id
        said = str(await d.retry(await dead_child(d)))
        assert f"{parent} stays dead. To continue it, run `coord task retry {parent}`" in said
