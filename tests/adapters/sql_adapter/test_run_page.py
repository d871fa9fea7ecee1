"""The dashboard does not take the announcement of a transaction for a model call."""

import pytest

from agentnode import Agent, Context, current_context
from coord.integrations.sql import transaction
from coord.integrations.usage import charge_usage
from tests.support.dashboard import dashboard
from tests.support.databases import book

pytestmark = pytest.mark.slow


async def test_the_page_opens_on_the_handlers_model_call(lite):
    agent = Agent(record_inputs=True)

    def ask(prompt: str) -> str:
        usage = {"input_tokens": 5, "output_tokens": 1}
        charge_usage(current_context(), None, usage, model="test")
        return "Some tea."

    @agent.task()
    async def work(ctx: Context):
        return await transaction(ctx, lite.engine, book, await ctx.step(ask, "Anything?"))

    async with dashboard() as d:
        d.cluster.work(agent)
        run = await work.submit()
        await run.result()
        await d.cluster.advance(5)
        page = await d.get("task", id=run.task_id)
    assert [one.attrs["aria-label"] for one in page.all(".tree .icon")[1:]] == ["model", "step"]
    text = " ".join(page.texts("main"))
    assert "Anything?" in text
    assert "record_inputs" not in text
