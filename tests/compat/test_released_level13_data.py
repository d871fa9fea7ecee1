"""This build finishes the kinds of work that are new in 0.8.0: see `in_flight_level13.py`."""

# ruff: noqa: E402 - the module is skipped before it imports LangGraph
from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph")

from coord.client import Client
from tests.compat import in_flight_level13 as app
from tests.compat.in_flight import paid, until, working
from tests.compat.test_released_data import Facts, check_rollback, unpack, upgraded, upgrades_from
from tests.compat.test_released_level9_data import result_of
from tests.compat.test_released_level10_data import resumed
from tests.compat.test_released_level12_data import expect_steps


async def allow(client: Client, action: str) -> None:
    """Let an action run, after checking that nothing has run without it."""
    await until(partial(app.is_settled, client))
    assert paid == []
    await client.boards.named("allowed").set(action, True)


async def finish_lock(client: Client, facts: Facts) -> None:
    await allow(client, "alter")
    await expect_steps("alter", "vacuum")
    await result_of(client, facts["after_child"])


async def finish_key(client: Client, facts: Facts) -> None:
    await allow(client, "tear down")
    await expect_steps("tear down", "set up", "tear down")
    await result_of(client, facts["after_cleanup"])


async def finish_delayed_cleanup(
    client: Client, end_delay: Callable[[], Awaitable[object]]
) -> None:
    await allow(client, "give back")
    await until(partial(app.is_settled, client))
    assert paid == []
    await end_delay()
    await expect_steps("give back")


async def finish_pauses(client: Client, facts: Facts) -> None:
    await client.tasks.resume(facts["paused_graph"])
    assert await result_of(client, facts["paused_graph"]) == "outline, expand"
    await expect_steps("expand")
    (mailbox,) = [one for one in await client.mailboxes.list() if one.paused_task_id]
    await client.tasks.resume(mailbox.paused_task_id)
    await expect_steps("backlog")


@upgrades_from("0.8.0")
async def test_the_work_finishes(
    request: pytest.FixtureRequest,
    tmp_path: Path,
    release: str,
    source: str,
    raise_level: bool,
    rolls_back: bool,
) -> None:
    facts = unpack(release, tmp_path)
    async with (
        upgraded(facts, tmp_path, source, raise_level) as (client, _, _, clocks),
        working(client, app.agent),
    ):
        await finish_lock(client, facts)
        assert await resumed(client, facts["iterable"]) == "a b"
        await finish_pauses(client, facts)
        await finish_key(client, facts)
        await finish_delayed_cleanup(
            client, partial(clocks.skip, client, app.CLEAN_UP_AFTER_MINUTES)
        )
    if rolls_back:
        await check_rollback(request, tmp_path)
