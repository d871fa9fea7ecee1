"""The waiting task of docs/guides/inspecting-runs.md."""

from __future__ import annotations

from tests.support.dashboard import dashboard
from tests.support.pages import Page, Shell


async def test_the_first_task_has_two_causes_and_a_remedy() -> None:
    async with dashboard() as d:
        script = Page("guides/inspecting-runs.md").block("coord limit set")
        task_id = (await Shell(d.cluster.client.endpoints).run(script)).split()[-1]
        page = await d.get((await d.get("runs")).link(task_id))
        assert page.texts(".root strong") == ["Workers for demo", "Limit model-api"]
        await d.press(page, "Resume limit")
        assert (await d.get("task", id=task_id)).texts(".root strong") == ["Workers for demo"]
