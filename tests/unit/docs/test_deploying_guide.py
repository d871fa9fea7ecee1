"""Deploys behave as docs/guides/deploying.md says."""

from agentnode import Agent
from tests.support.pages import Page


async def test_each_run_keeps_its_prompt(cluster):
    guide = Page("guides/deploying.md").module()
    async with cluster.work(guide.old):
        before = await guide.reply.submit()
        await cluster.advance(minutes=1)
    cluster.work(guide.both)
    after = await guide.reply.submit()
    await cluster.advance(minutes=1)
    for task in before, after:
        await task.decide("reply")
    assert await before.result() == "a brief reply"
    assert await after.result() == "a friendly reply"


async def test_a_new_required_parameter_parks_a_task_until_the_rollback(cluster):
    old, new = Agent(), Agent()

    @old.task()
    async def greet(name: str) -> str:
        return f"Hello, {name}"

    @new.task(name="greet")
    async def greet_v2(name: str, greeting: str) -> str:
        return f"{greeting}, {name}"

    task = await greet.submit("Ada")
    async with cluster.work(new):
        await cluster.advance(minutes=10)
        assert (await cluster.client.tasks.explain(task.task_id)).reasons == ("PARKED",)
    cluster.work(old)
    assert await task.result() == "Hello, Ada"
