"""The approvals of tasks in the dashboard."""

from __future__ import annotations

from agentnode import Agent, ApprovalRejectedError, Context
from coord.client import Rule
from tests.support.dashboard import dashboard

agent = Agent()


@agent.task()
async def revise(ctx: Context, text: str) -> str:
    while True:
        try:
            return await ctx.approve("reply", text, roles=["editor"])
        except ApprovalRejectedError as rejection:
            text = f"{rejection.by} wants {rejection.reason}"


async def test_a_page_decides_only_the_request_that_it_shows() -> None:
    async with dashboard(roles=["worker"]) as d:
        await d.cluster.client.auth.put_role("editor", Rule.parse("read queue:default"))
        d.cluster.work(agent)
        handle = await revise.submit("<b>Hi</b>")
        await d.cluster.advance(1)
        await d.log_in_as("operator", user="otto")
        assert "Nothing is waiting for you" in (await d.get("approvals")).text
        page = await d.get((await d.get("task", id=handle.task_id)).link("Review reply"))
        assert "because it requires the role editor" in page.text
        assert not page.forms

        await d.log_in_as("editor")
        link = (await d.get("approvals")).link("<b>Hi</b>")
        stale = await d.get(link)
        assert stale.texts("p.prose") == ["<b>Hi</b>"]
        await d.press(stale, "Reject", decision="reject", reason="more")
        await handle.wait_for_approval("reply")
        refused = await d.press(stale, "Approve", status=409, decision="approve")
        assert "already rejected by 'dana'" in refused["message"]
        await d.press(stale, "Approve", status=400, decision="approve", request="")
        await d.get(link, status=404)

        page = await d.get((await d.get("approvals")).link("dana wants more"))
        await d.press(page, "Approve", decision="approve")
        assert await handle.result() == "dana wants more"


async def test_large_content_is_marked_as_incomplete_and_can_be_downloaded() -> None:
    async with dashboard() as d:
        d.cluster.work(agent)
        for size in 300_000, 1_100_000:
            request = await (await revise.submit("x" * size)).wait_for_approval("reply")
            page = await d.get("review", task=request.task_id, request=request.request_id)
            assert "the beginning" in page.text
            assert (await d.http.get(page.link("Download"))).json() == "x" * size
