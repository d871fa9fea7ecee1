"""The pages of runs, tasks and workflows in Chromium: their actions, live updates and keyboard."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any
from urllib.parse import urlsplit

import pytest

from coord.client import Client, TaskSpec, TaskState, WorkflowState
from coord.web.dashboard.pages import bulk
from tests.support.browser import Tab, chromium
from tests.support.rpc import local_node
from tests.support.showcase import Showcase, showcase
from tests.support.web import served_web

pytestmark = pytest.mark.long


@asynccontextmanager
async def opened() -> AsyncIterator[tuple[Tab, str, Showcase]]:
    async with (
        local_node() as node,
        showcase(node.address) as show,
        served_web(node.address) as url,
        chromium() as browser,
    ):
        yield await browser.tab(), url, show


async def act(tab: Tab, button: str, toast: str, **fields: str) -> None:
    dialog = tab.page.locator("#dialog")
    await tab.press(button, tab.page.locator("main"))
    if await dialog.is_visible():
        for name, value in fields.items():
            await dialog.locator(f"[name={name}]").fill(value)
        await tab.press(button, dialog)
    await tab.page.locator("#toasts .toast", has_text=toast).click()


async def has_state(tab: Tab, state: str) -> None:
    await tab.page.locator(".heading .badge", has_text=state).wait_for()


async def test_the_actions_of_tasks_and_workflows(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bulk, "STEP_RUNS", 4)
    monkeypatch.setattr("coord.client.bulk.bulk._BATCH", 4)
    async with opened() as (tab, url, show):
        page, client = tab.page, show.client
        await tab.open(f"{url}/task?id={show.suspended_task}")
        await tab.press("Send signal", page.locator(".chain"))
        await page.get_by_label("Value").fill("thanks")
        await tab.press("Send signal", page.locator("#dialog"))
        await tab.sees("is not valid JSON")
        await tab.check_accessibility()
        await page.get_by_label("Value").fill('"thanks"')
        await tab.press("Send signal", page.locator("#dialog"))
        await has_state(tab, "completed")

        await tab.open(f"{url}/task?id={show.running_task}")
        await tab.sees("Drafting a reply")
        await page.get_by_role("link", name="search_orders").click()
        await tab.sees("hooli-1042")
        assert (await page.locator("[data-stream]").inner_text()).count("Found 2") == 1
        await act(tab, "Fork after this step", "Forked as task")
        await tab.sees("Drafting a reply")
        assert show.running_task != page.url.rpartition("=")[2]
        await act(tab, "Cancel task", "is cancelled", reason="a duplicate")
        await has_state(tab, "cancelled")
        await act(tab, "Retry", "Requeued")
        await has_state(tab, "running")

        await tab.open(f"{url}/task?id={show.blocked_task}")
        await act(tab, "Resume limit", "Resumed limit mail-provider")
        await tab.open(f"{url}/task?id={show.paused_task}")
        await act(tab, "Resume queue", "Resumed queue exports")

        await tab.open(f"{url}/workflow?id={show.approval_workflow}")
        await act(tab, "Pause", "Paused the workflow")
        await has_state(tab, "paused")
        await act(tab, "Resume", "Resumed the workflow")
        await act(tab, "Fork", "Forked as workflow copy", new_id="copy")
        await page.locator(".graph a", has_text="review").click()
        await act(tab, "Skip node", "Skipped node review")
        await tab.open(f"{url}/workflow?id={show.approval_workflow}")
        await act(tab, "Cancel workflow", "The workflow is")
        ended = await client.workflows.wait(show.approval_workflow)
        assert ended.state is WorkflowState.CANCELLED

        await tab.open(f"{url}/workflow?id={show.failed_workflow}")
        await page.locator(".graph a", has_text="pay_refund").press("Enter")
        await act(tab, "Retry node", "runs again")
        assert (await client.workflows.wait(show.failed_workflow)).resumes == 1

        for action, state in (("Cancel", TaskState.CANCELLED), ("Retry", TaskState.READY)):
            await tab.open(f"{url}/runs")
            await page.get_by_label("Queue", exact=True).fill("mail")
            if action == "Retry":  # the other filter is only typed
                await page.keyboard.press("Enter")
                await page.wait_for_url("**/runs?kind=tasks&queue=mail")
            await page.get_by_role("button", name=f"{action} matching…").click()
            await tab.sees(f"14 tasks to {action.lower()}")
            await tab.check_accessibility()
            await act(tab, f"{action} 14 tasks", "14 of 14 tasks")
            assert {task.state for task in await client.tasks.list("mail")} == {state}


async def test_live_updates_keep_the_focus_forms_and_dialogs() -> None:
    async with opened() as (tab, url, show):
        page, tasks = tab.page, show.client.tasks
        await tab.open(f"{url}/runs?queue=exports")
        await page.keyboard.press("j")
        await page.keyboard.press("j")
        focused = await page.locator(":focus").inner_text()
        await tasks.submit_many([TaskSpec("exports", type="first_new")] * 2)
        await tab.sees("first_new")
        assert await page.locator(":focus").inner_text() == focused

        await page.get_by_label("Error contains").fill("half-typed")
        await tab.sees("Paused while you edit")
        assert await page.get_by_label("Error contains").input_value() == "half-typed"
        await page.get_by_label("Error contains").fill("")
        await page.locator("#live", has_text="Live").wait_for()

        await tab.open(f"{url}/task?id={show.paused_task}")
        await page.route("**/task?*", lambda route: route.fulfill(status=503), times=1)
        await tab.press("Cancel task")
        await page.get_by_label("Reason").fill("not needed")
        await tab.sees("Reconnecting")
        await show.client.queues.resume("exports")
        await page.get_by_text("It is paused.").wait_for(state="detached")
        assert await page.locator("#dialog :focus").input_value() == "not needed"
        await page.keyboard.press("Escape")

        await page.keyboard.press("/")
        await page.keyboard.type(f"{show.running_workflow}\n")
        await tab.sees("18 of 24")
        await page.wait_for_load_state()
        await page.keyboard.type("gr")
        await page.wait_for_url("**/runs")
        await tab.press("Switch between light and dark")
        await page.reload()
        assert await page.locator("html").get_attribute("data-theme") == "dark"


async def test_a_lost_response_or_a_double_click_does_not_act_twice() -> None:
    async with local_node() as node, served_web(node.address) as url, chromium() as browser:
        tab = await browser.tab()
        page, posts = tab.page, []

        async def lose_response(route: Any) -> None:
            await route.fetch()
            await route.abort()

        async with Client(node.address) as client:
            await tab.open(f"{url}/task?id={(await client.tasks.submit('q')).task_id}")
            await page.route("**/task/fork?*", lose_response, times=1)
            await tab.press("Fork")
            await tab.press("Fork", page.locator("#dialog"))
            await tab.sees("The server did not respond")
            await tab.press("Fork", page.locator("#dialog"))
            await tab.sees("Forked as task")
            assert len(await client.tasks.list("q")) == 2

            await tab.open(f"{url}/queue?name=q")
            page.on("request", lambda one: posts.append(one.url) if one.method == "POST" else None)
            await tab.press("Pause")
            await has_state(tab, "paused")
            await page.locator(".heading").get_by_role("button", name="Resume").hover()
            await page.mouse.down(click_count=2)
            await page.mouse.up(click_count=2)
            await act(tab, "Change", "Nothing was changed")
            assert [urlsplit(one).path for one in posts] == ["/queue/pause", "/queue/change"]


async def test_a_phone_shows_the_cause_of_a_failure_without_scrolling() -> None:
    is_whole = """error => {
        const box = error.getBoundingClientRect();
        return box.left >= 0 && box.right <= innerWidth && error.scrollHeight <= box.height + 1;
    }"""
    async with opened() as (tab, url, show):
        await tab.page.set_viewport_size({"width": 390, "height": 844})
        nodes = f"workflow?id={show.failed_workflow}&tab=nodes"
        for path in ("runs?state=dead", f"task?id={show.dead_task}", nodes):
            await tab.open(f"{url}/{path}")
            await tab.check_width()
            errors = await tab.page.locator("td .error:not(:empty)").all()
            assert {await one.evaluate(is_whole) for one in errors} == {True}, path
