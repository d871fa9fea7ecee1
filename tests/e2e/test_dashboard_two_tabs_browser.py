"""Each page with a guarded button is open in two tabs of Chromium, and the second one is stale."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any
from unittest import mock

import pytest

from coord.testing import virtual_time
from tests.support.browser import Tab, chromium
from tests.support.guarded_buttons import SITUATIONS, Button, arranged
from tests.support.web import served_web

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]


_TICK_S = 0.02


@asynccontextmanager
async def at_real_speed() -> AsyncIterator[None]:
    """Keep the cluster's virtual clock from running ahead while the test waits for the browser."""

    async def tick() -> None:
        while True:  # noqa: ASYNC110 - each jump of the clock ends at the next timer
            await asyncio.sleep(_TICK_S)

    ticking = asyncio.create_task(tick())
    try:
        with mock.patch.object(virtual_time, "_SOCKET_PATIENCE_S", _TICK_S):
            yield
    finally:
        ticking.cancel()


async def press(tab: Tab, action: str, button: Button, typed: dict[str, str]) -> Any:
    """Fill in the form of an action, submit it, and return the response."""
    page, named = tab.page, {"name": button.label, "exact": True}
    opener = page.locator(f'main [data-key^="/{action}"]').get_by_role("button", **named)
    form = page.locator(f'main form[action^="/{action}"]')
    if await opener.count():
        await opener.first.click()
        form = page.locator("#dialog form")
    for name, value in typed.items():
        await form.locator(f"[name={name}]").fill(value)
    async with page.expect_response(lambda one: one.request.method == "POST") as posted:
        await form.get_by_role("button", **named).first.click()
    return await posted.value


async def use_two_tabs(first: Tab, second: Tab, name: str) -> None:
    action = name.partition(" ")[0]
    async with arranged(name) as (d, button), served_web(d.cluster.client.endpoints) as url:
        machine, typed = d.cluster._server.state_machine.machine, button.retyped or button.typed
        async with at_real_speed():
            await asyncio.gather(first.open(url + button.page), second.open(url + button.page))
            if await second.page.locator("#live").is_visible():
                await second.page.locator("#live").click()  # as in a background tab
            assert (await press(first, action, button.first, button.typed)).status == 200
            await first.page.locator("#toasts .toast").wait_for()  # it may be on the next page
            await first.page.goto("about:blank")
        await button.again()
        async with at_real_speed():
            before, refused = machine.revision, await press(second, action, button, typed)
            assert refused.status in (400, 409)
            await second.sees((await refused.json())["message"])
            assert machine.revision == before
            for field, value in typed.items():
                kept = second.page.locator(f"form[data-edited] [name={field}]")
                assert await kept.input_value() == value
            if typed and refused.status == 409:
                await second.sees("Review it in a new tab")
            await second.page.goto("about:blank")


@mock.patch.object(virtual_time, "_SOCKET_PATIENCE_S", 0)
async def test_a_stale_tab_is_refused_and_keeps_what_was_typed(subtests: pytest.Subtests) -> None:
    async with chromium() as browser:
        first, second = await browser.tab(), await browser.tab()
        for name in [one for one in SITUATIONS if " " not in one]:  # variants have the same pages
            with subtests.test(name):
                await use_two_tabs(first, second, name)
