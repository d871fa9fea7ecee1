"""Every action applies only to what its page showed, or is listed as independent of that."""

from __future__ import annotations

from typing import Any

import pytest

from coord.client.context import ClientContext
from coord.client.transport.preconditions import expectation
from coord.web.dashboard.app import routes
from tests.support.dashboard import Dashboard, Page, dashboard
from tests.support.guarded_buttons import SITUATIONS, Button, arranged, fail, start
from tests.support.releases import Site

ALWAYS_ALLOWED = {
    # An operator must be able to stop work, whatever has happened since.
    *("task/cancel", "workflow/cancel", "schedule/cancel-backfill", "worker/drain"),
    *("task/pause", "workflow/pause", "queue/pause", "limit/pause", "schedule/pause"),
    # These only undo a pause.
    *("task/resume", "workflow/resume", "queue/resume", "limit/resume", "schedule/resume"),
    *("worker/undrain", "cluster/resume"),
    # These add something, and change nothing that exists.
    *("task/signal", "workflow/signal", "topic/publish", "mailbox/send"),
    *("task/fork", "workflow/fork"),
    # These lose nothing that cannot be computed again.
    *("queue/clear-cache", "cluster/transfer", "cluster/kill-leader", "login", "logout"),
}
COUNTED_FIRST = {"bulk/priority", "bulk/run"}  # they skip the runs that have changed


async def test_every_action_is_guarded_or_always_allowed() -> None:
    async with dashboard() as d:
        found = routes(d.http.app.state.web)
    posts = {one.path[1:] for one in found if "POST" in one.methods}
    guarded = {name.partition(" ")[0] for name in SITUATIONS}
    assert not guarded & ALWAYS_ALLOWED
    assert posts == guarded | ALWAYS_ALLOWED | COUNTED_FIRST, (
        "Guard a new action with coord.web.dashboard.guard and add it to"
        " tests/support/guarded_buttons.py, or list it here with the reason."
    )


def form_of(page: Page, name: str, button: Button) -> Any:
    path = f"/{name.partition(' ')[0]}"
    found = [one for one in page.forms if str(one.attrs["action"]).partition("?")[0] == path]
    return next(one for one in found if button.label in one.texts("button"))


async def press(d: Dashboard, page: Page, name: str, button: Button, typed: Any) -> Any:
    """Submit a form as a browser without JavaScript does."""
    form = form_of(page, name, button)
    inputs = [one.attrs for one in form.all("input") if one.attrs.get("type") != "checkbox"]
    inputs += [one.attrs for one in form.all("input") if "checked" in one.attrs]
    inputs += [one.attrs for one in form.all("button") if one.text == button.label]
    fields = {one["name"]: one.get("value") or "" for one in inputs if "name" in one}
    for one in form.all("select"):
        options = [each.attrs for each in one.all("option")]
        fields[one.attrs["name"]] = max(options, key=lambda each: "selected" in each)["value"]
    return await d.http.post(form.attrs["action"], data=fields | typed)


def revision(d: Dashboard) -> int:
    return d.cluster._server.state_machine.machine.revision


@pytest.mark.parametrize("name", SITUATIONS)
async def test_a_button_survives_progress_but_not_a_change(name: str, monkeypatch: Any) -> None:
    """For a conditional request, the change comes after the dashboard's own check."""
    async with arranged(name) as (d, button):
        page, write, before = await d.get(button.page), ClientContext.write, []
        retyped = button.retyped or button.typed

        async def change() -> None:
            first = await press(d, page, name, button.first, button.typed)
            assert first.status_code == 200, Page(first).text
            await button.again()
            before.append(revision(d))

        async def write_late(*arguments: Any, **options: Any) -> Any:
            monkeypatch.undo()
            with expectation.set(None):
                await change()
            return await write(*arguments, **options)

        await button.progress()
        answers = []
        if button.is_conditional:
            monkeypatch.setattr(ClientContext, "write", write_late)
            answers.append(await press(d, page, name, button, retyped))
        else:
            await change()
        answers.append(await press(d, page, name, button, retyped))
        for one in answers:
            assert one.status_code in (400, 409), Page(one).text
            assert set(retyped.values()) <= set(Page(one).texts("textarea"))
        assert [revision(d)] == before
        if button.can_repeat:
            last = await press(d, await d.get(button.page), name, button, retyped)
            assert last.status_code == 200, Page(last).text


async def test_other_items_of_a_map_do_not_change_its_question() -> None:
    async with dashboard() as d:
        site = Site(d.cluster)
        pay = {
            "queue": "q",
            "on_exhausted": "ask",
            "max_attempts": 1,
            "map": {"over": {"input": "i"}},
        }
        flow = {"name": "f", "nodes": {"pay": pay}}
        await site.client.workflows.start(flow, input={"i": [1, 2, 3]}, workflow_id="w")
        await fail(site)
        page = await d.get("approval", workflow="w", node="pay")
        await site.client.tasks.complete((await site.client.tasks.claim(["q"]))[0], b"1")
        await d.press(page, "Retry")
        await fail(site)
        await d.press(page, "Skip", status=409)
        page = await d.get("approval", workflow="w", node="pay")
        await fail(site)  # a second dead item, which the page did not show
        await d.press(page, "Retry", status=409)


async def test_a_running_node_is_skipped_unless_it_has_failed_since() -> None:
    async with dashboard() as d:
        site, node = Site(d.cluster), {"queue": "q", "on_exhausted": "ask", "max_attempts": 1}
        await start(site, pay=node, mail=node | {"queue": "mail"})
        pay, mail = [await d.get("workflow", id="w", node=one) for one in ("pay", "mail")]
        await fail(site)
        await site.client.tasks.claim(["mail"])
        await d.press(pay, "Skip node", status=409)
        await d.press(mail, "Skip node")
