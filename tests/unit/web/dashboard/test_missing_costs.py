"""The pages that show costs, when the cluster cannot report them."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from coord.node.history.history import History
from tests.support.dashboard import dashboard
from tests.unit.web.dashboard import test_mailbox_page as carts
from tests.unit.web.dashboard import test_story as stories


async def test_a_slow_history_does_not_make_a_run_look_free(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    read = History.read

    async def slowly(*args: Any) -> Any:
        await asyncio.sleep(3)
        return await read(*args)

    async with dashboard() as d:
        d.cluster.work(stories.agent)
        d.cluster.work(carts.agent)
        run = await stories.draft.submit("tides")
        await d.cluster.client.mailboxes.send("cart/ann", "tea")
        await d.cluster.advance(5)
        monkeypatch.setattr(History, "read", slowly)
        for page in await d.get("task", id=run.task_id), await d.get("mailbox", name="cart/ann"):
            assert "unavailable" in page.texts(".stat strong")
        assert (await d.get("task", id=run.task_id)).texts(".tree .cost")[0] == "unavailable"
