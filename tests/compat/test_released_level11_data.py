"""This build finishes the kinds of work that are new in 0.6.0: see `in_flight_level11.py`."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from coord.client import Client, TaskState
from coord.client.holdings.handles import Handle, LostError
from coord.client.holdings.listing import path_holders
from tests.compat import in_flight_level11 as app
from tests.compat.in_flight import paid, until, working
from tests.compat.in_flight_level9 import is_parked
from tests.compat.test_released_data import (
    Facts,
    check_rollback,
    unpack,
    upgraded,
    upgrades_from,
)
from tests.compat.test_released_level9_data import result_of
from tests.compat.test_released_level10_data import resumed
from tests.support.model_api import USAGE


async def rerun_after_lost_lock(client: Client, task_id: str) -> None:
    """The run parks when it continues. Its rerun repeats the whole block, including the wait."""
    await client.tasks.signal(task_id, "continue")
    await until(partial(is_parked, client, task_id))
    await client.tasks.resolve(task_id, rerun=True)
    await client.tasks.signal(task_id, "continue")


async def finish_strict_runs(client: Client, facts: Facts) -> None:
    assert await resumed(client, facts["invoice"]) == ["goods", "postage", "debit", "invoice"]
    await client.tasks.signal(facts["diverge"], "continue")
    await until(partial(is_parked, client, facts["diverge"]))
    await client.tasks.resolve(facts["diverge"], keep=True)
    assert await result_of(client, facts["diverge"]) == "old price"


async def finish_lock(client: Client, facts: Facts, source: str, first: str, second: str) -> None:
    """`first` held the lock, and `second` waited for it. A restore has passed it on."""
    ids = {who: facts[f"lock_{who}"] for who in (first, second)}
    await client.tasks.signal(ids[second], "continue")
    if source == "backup":
        tokens = await result_of(client, ids[second])
        await rerun_after_lost_lock(client, ids[first])
        tokens += await result_of(client, ids[first])
        steps = [f"{second} begins", f"{second} ends", f"{first} begins", f"{first} ends"]
    else:
        assert "HOLDS_LOCK" in (await client.tasks.explain(ids[first])).reasons
        await client.tasks.signal(ids[first], "continue")
        tokens = await result_of(client, ids[first]) + await result_of(client, ids[second])
        steps = [f"{first} ends", f"{second} begins", f"{second} ends"]
    assert [one for one in paid if one.startswith((first, second))] == steps
    assert max(tokens[:2]) < min(tokens[2:])


async def finish_workspaces(client: Client, facts: Facts, source: str) -> None:
    project = ["bin", "large", "link"]
    assert await resumed(client, facts["develop"]) == [[*project, "notes"], project]
    holder, waiter = facts["notes_holder"], facts["notes_waiter"]
    if source == "backup" and facts["level"] < 12:  # later, the lock survives a restore
        assert await result_of(client, waiter) == "a.c."
        await rerun_after_lost_lock(client, holder)
        assert await result_of(client, holder) == "a.c.b."
    else:
        assert await resumed(client, holder) == "a.b."
        assert await result_of(client, waiter) == "a.b.c."


async def finish_budgets(client: Client, facts: Facts) -> None:
    for name, budget, task, cost, result in (
        ("monthly", app.MONTHLY, "spend", 6, "spent"),
        ("hard", app.HARD, "research", USAGE["total_tokens"], ["ok", "ok"]),
    ):
        limit = await client.limits.get(name)
        stored = replace(budget, hard=bool(budget.hard))  # soft, unless it is hard
        assert (limit.budget, limit.spent) == (stored, cost)
        assert not (await client.tasks.get(facts[task])).finished
        await client.limits.set(name, budget=replace(budget, amount=2 * cost))
        assert await result_of(client, facts[task]) == result
        assert (await client.limits.get(name)).spent == 2 * cost


async def finish_handle(client: Client, facts: Facts, source: str) -> None:
    handles, handle = app.handles_of(client), Handle.parse(facts["handle"])
    if source == "backup":  # a restore has ended its sessions
        with pytest.raises(LostError):
            await handles.renew(handle)
        claim = await handles.claim("bob", "backlog", 60_000, reuse=True)
        assert claim is not None
        handle = claim.handle
    else:
        assert [one.holder for _, one in await path_holders(client, ["src/parser.py"])] == ["ada"]
    assert (await handles.complete(handle, b"")).state is TaskState.COMPLETED
    assert not await path_holders(client, ["src/parser.py"])


async def finish_on_kept_release(client: Client, facts: Facts) -> None:
    async with app.deployed(client, "second", option="--pin-releases") as ledger:
        assert await resumed(client, facts["on_release"]) == ["first draft", "first reply"]
        assert ledger.read_text() == "first reply\n"


def check_nothing_ran_twice() -> None:
    """`finish_lock` checks the steps under locks."""
    others = [one for one in paid if not one.endswith((" begins", " ends"))]
    assert sorted(others) == ["invoice", "model", "poll"]


@upgrades_from("0.6.0")
async def test_the_work_finishes(
    request: pytest.FixtureRequest,
    tmp_path: Path,
    release: str,
    source: str,
    raise_level: bool,
    rolls_back: bool,
) -> None:
    facts = unpack(release, tmp_path)
    async with upgraded(facts, tmp_path, source, raise_level) as (client, _, _, clocks):
        assert await app.is_suspended(client, facts["persist"])
        await clocks.skip(client, 2)
        await finish_handle(client, facts, source)
        async with working(client, app.agent):
            assert await result_of(client, facts["persist"]) == "poll"
            await finish_strict_runs(client, facts)
            await finish_lock(client, facts, source, "holder", "waiter")
            await finish_lock(client, facts, source, "reader", "writer")
            await finish_workspaces(client, facts, source)
            await finish_budgets(client, facts)
        await finish_on_kept_release(client, facts)
        check_nothing_ran_twice()
    if rolls_back:
        await check_rollback(request, tmp_path)
