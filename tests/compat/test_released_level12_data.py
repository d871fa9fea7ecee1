"""This build finishes the kinds of work that are new in 0.7.0: see `in_flight_level12.py`."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import pytest

from coord.client import Client, CoordError, TaskHandle
from tests.compat import in_flight_level12 as app
from tests.compat.in_flight import is_idle, paid, until, working
from tests.compat.test_released_data import Facts, check_rollback, unpack, upgraded, upgrades_from
from tests.compat.test_released_level9_data import result_of
from tests.compat.test_released_level10_data import resumed
from tests.support.waiting import eventually


async def finish_replays(client: Client, facts: Facts) -> None:
    log = ["installed", "failed", "published"]
    assert await resumed(client, facts["commands"]) == ["installed\n", [3, "failed\n"], log]
    assert await resumed(client, facts["method_as_step"]) == "ok"
    await until(partial(is_idle, client, "level12"))
    assert paid == []


async def finish_cleanups(client: Client, facts: Facts) -> None:
    """The cleanups of each run execute once, newest first."""
    with pytest.raises(CoordError) as refused:
        await client.tasks.retry(facts["cleanups_running"])
    assert refused.value.reason == "TASK_CLEANED_UP"
    await client.boards.named("provider").set("deleted", True)
    await expect_steps("cancelled disk")
    await resumed(client, facts["cleanups_pending"])
    await expect_steps("completed machine", "completed disk")
    await client.tasks.cancel(facts["cleanups_of_dead"])
    await expect_steps("cancelled machine", "cancelled disk")
    for task in await client.tasks.list("level12"):
        if task.type == "delete":
            await result_of(client, task.task_id)


async def expect_steps(*steps: str) -> None:
    """Check that exactly these steps have run since the last call."""
    await eventually(lambda: len(paid) >= len(steps), 60)
    assert tuple(paid) == steps
    paid.clear()


async def finish_paused_run(client: Client, facts: Facts) -> None:
    """The child got its signal during the pause."""
    assert (await client.tasks.get(facts["paused_child"])).paused_by == facts["paused_parent"]
    assert paid == []
    await client.tasks.resume(facts["paused_parent"])
    assert await result_of(client, facts["paused_parent"]) == ["first page", "second page"]
    await expect_steps("second page")


async def finish_stopping_attempt(client: Client, facts: Facts, source: str) -> None:
    attempt = TaskHandle(*facts["stopping"])
    assert (await client.tasks.get(attempt.task_id)).stop_error == app.STOP_ERROR
    if source == "directory":  # a restore ends the worker's session, and thus the wait
        assert (await client.locks.get("database")).task_id == attempt.task_id
        assert "STOPPING" in (await client.tasks.explain(attempt.task_id)).reasons
        with pytest.raises(CoordError, match="cancelled"):
            await client.tasks.release(attempt)
    assert (await client.locks.get("database")).task_id == facts["after_stopping"]


async def finish_tasks_with_policies(client: Client) -> None:
    await client.schedules.trigger("policy")
    found = {}
    while len(found) < 3:
        (task,) = await client.tasks.claim(["policies"], wait_ms=60_000)
        found[task.payload] = task.has_retry_policy
        await client.tasks.complete(task, b"")
    assert found == {b"explicit": True, b"scheduled": True, b"default": False}


async def finish_pinned_runs(client: Client, facts: Facts) -> None:
    async with app.deployed_with_pins(client, "second") as ledger:
        for name, edition in ("pinned", "first"), ("moved", "second"), ("on_second", "second"):
            assert await resumed(client, facts[name]) == ["draft", f"{edition} reply"]
        assert ledger.read_text() == "first reply\nsecond reply\nsecond reply\n"


@upgrades_from("0.7.0")
async def test_the_work_finishes(
    request: pytest.FixtureRequest,
    tmp_path: Path,
    release: str,
    source: str,
    raise_level: bool,
    rolls_back: bool,
) -> None:
    facts = unpack(release, tmp_path)
    async with upgraded(facts, tmp_path, source, raise_level) as (client, *_):
        await finish_stopping_attempt(client, facts, source)
        await finish_tasks_with_policies(client)
        async with working(client, app.agent):
            await finish_replays(client, facts)
            await finish_cleanups(client, facts)
            await finish_paused_run(client, facts)
        await finish_pinned_runs(client, facts)
    if rolls_back:
        await check_rollback(request, tmp_path)
