"""A run from its form to its last step, and a mailbox agent, in Chromium."""

from __future__ import annotations

import pytest

from tests.support.browser import chromium
from tests.support.rpc import local_node
from tests.support.sample_run import LETTER, sample_worker
from tests.support.showcase import HOSTILE
from tests.support.web import served_web

pytestmark = pytest.mark.long


async def test_a_run_is_started_followed_and_read() -> None:
    async with (
        chromium() as browser,
        local_node() as node,
        served_web(node.address) as url,
        sample_worker(node.address) as client,
    ):
        tab = await browser.tab()
        page, form = tab.page, f"{url}/start?queue=support&type=resolve_ticket"
        await tab.open(form)
        await page.get_by_label("Question").fill(HOSTILE)
        await page.get_by_label("Order").fill("1042")
        await page.get_by_role("button", name="Start run").dblclick()
        await tab.sees("needs approval")
        await page.locator(".from-assistant").get_by_text(LETTER).wait_for()
        (task,) = [one for one in await client.tasks.list() if one.type == "resolve_ticket"]
        assert await page.locator(".from-user p").inner_text() == HOSTILE

        await page.locator(".tree").get_by_role("link", name="track_parcel").click()
        await tab.sees("Parcel 1042 was dropped.")
        await client.tasks.decide(task.task_id, "refund", approve=True, by="dana")
        await tab.sees("approved by dana")
        assert await page.locator(".tree .selected a").inner_text() == "track_parcel"

        for text in (HOSTILE, ""):
            await client.mailboxes.send("customer/maya", text)
        await tab.open(mailbox := f"{url}/mailbox?name=customer/maya")
        await tab.sees("the message is empty")
        await page.locator(".turn a").filter(has_text=HOSTILE[:10]).click()
        await tab.sees("--turns-back 1")
        assert await page.locator(".from-user p").inner_text() == HOSTILE
        for look in ({}, {"dark": True, "phone": True}):
            tab = await browser.tab(**look)
            for one in (form, f"{url}/task?id={task.task_id}", mailbox):
                await tab.open(one)
                await tab.check_accessibility()
                await tab.check_width()
                assert not await tab.page.locator("main img").count()
