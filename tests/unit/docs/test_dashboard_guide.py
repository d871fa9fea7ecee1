"""The waiting task of docs/guides/inspecting-runs.md."""

from __future__ import annotations

import pytest

from tests.support.dashboard import dashboard
from tests.support.pages import Shell


@pytest.mark.slow
async def test_a_waiting_task_has_two_causes_and_a_remedy() -> None:
    async with dashboard() as d:
        script = (
            "coord limit set model-api --slots 4\ncoord limit pause model-api\n"
            "coord task submit --queue demo --payload hello --limit model-api"
        )
        task_id = (await Shell(d.cluster.client.endpoints).run(script)).split()[-1]
        page = await d.get((await d.get("runs")).link(task_id))
        assert page.texts(".root strong") == ["Workers for demo", "Limit model-api"]
        await d.press(page, "Resume limit")
        assert (await d.get("task", id=task_id)).texts(".root strong") == ["Workers for demo"]
