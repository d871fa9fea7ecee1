"""This build finishes the kinds of work that are new in 0.4.0: see `in_flight_level9.py`."""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from coord.client import Client, PermissionDeniedError, TaskState
from coord.client.runs.inputs import StepInputs
from coord.core.journal.queries import journal_of
from coord.core.tasks.records import serial_of
from tests.compat import in_flight_level9 as app
from tests.compat.in_flight import ON_DISK, paid, until, working
from tests.compat.test_released_data import Facts, check_rollback, unpack, upgraded, upgrades_from
from tests.support.chat import Site
from tests.support.webhooks import deliver

Connect = Callable[[str], Client]  # makes a client for a token


async def result_of(client: Client, task_id: str) -> Any:
    (task,) = await client.tasks.wait([task_id], timeout_ms=60_000)
    assert task.state is TaskState.COMPLETED, task.last_error
    return json.loads(task.result)


async def parked_reason(client: Client, task_id: str) -> str:
    await until(partial(app.is_parked, client, task_id))
    return (await client.tasks.get(task_id)).parked


async def keep_again(client: Client, task_id: str) -> None:
    """A decision that a worker of the default rules has not applied yet must be repeated."""
    assert "step 'pay' has other data" in await parked_reason(client, task_id)
    await client.tasks.resolve(task_id, keep=True)


async def check_records(client: Client, facts: Facts) -> None:
    entries = await client.journal.read(facts["undecided"])
    inputs = [StepInputs(entries).of(one.number) for one in entries]
    assert [one.value for one in inputs if one] == [{"prompt": ON_DISK}]
    assert (await client.limits.get_key("tokens", "ann")).spent == 3 * 42
    cost = (await client.history.cost(labels={"tenant": "ann"})).total
    assert (cost.calls, cost.input_tokens, cost.unpriced_calls) == (3, 3 * 30, 0)
    assert "refund" in [one.name for one in await client.queues.task_types("level9")]
    assert not (await client.schedules.get("digest")).paused
    assert [one.task_id for one in await client.tasks.claim(["priorities"])] == [facts["urgent"]]


async def check_repeated_requests(client: Client, facts: Facts) -> None:
    assert (await deliver(app.github, {"title": "hook"})).is_success
    hooked = (await client.tasks.search(type="triage")).tasks
    assert [one.task_id for one in hooked] == [facts["hooked"]]


async def finish_approvals(client: Client, facts: Facts) -> None:
    assert await result_of(client, facts["approved"]) == "friendlyyes"
    assert await result_of(client, facts["undecided"]) == "friendly" + ON_DISK
    assert app.baggage[facts["undecided"]] == "r1"
    (rejected,) = await client.tasks.wait([facts["rejected"]], timeout_ms=60_000)
    assert rejected.state is TaskState.DEAD
    assert "too much" in rejected.last_error


async def finish_tasks(client: Client, facts: Facts) -> None:
    await client.tasks.retry(facts["transfer"])
    assert f"no response for {await result_of(client, facts['transfer'])}" in facts["provider_key"]
    await client.tasks.signal(facts["hooked"], "continue")
    assert await result_of(client, facts["hooked"]) == "hook"
    assert await result_of(client, facts["collect"]) == ["A", "A"]
    assert [one.json() for one in await client.topics.fetch("letters", "reader", 2)] == ["B"]


async def finish_messages(client: Client) -> None:
    mailboxes = client.mailboxes
    await mailboxes.send("dock", "open")
    for parcel in ("first", "second", "third"):
        message = await mailboxes.receive("shipped", wait_ms=60_000)
        assert message.json() == parcel
    assert await mailboxes.redrive("basket/ann") == 1
    assert (await mailboxes.request("basket/ann", "milk")).json() == ["tea", "jam", "milk"]


async def finish_chat() -> None:
    chat, tea = Site(app.shop, "ada"), {"item": "tea"}
    before = ["Let me look.", ("price", tea, "tea costs 3")]
    assert (await chat.resume()).shown == [*before, ("buy", tea, "approval-requested")]
    answer = [*before, ("buy", tea, {"approved": True}), "I bought tea."]
    assert (await chat.decide(True)).shown == answer
    assert await chat.answers() == [["history"], answer]
    (history,) = (await chat.say("history", "again")).shown
    assert history.startswith("history|history|tea|Let me look.")


async def repeat_and_decide(client: Client, connect: Connect, facts: Facts) -> None:
    await check_repeated_requests(client, facts)
    async with connect(facts["ann"]) as ann:
        with pytest.raises(PermissionDeniedError):
            await ann.tasks.decide(facts["undecided"], "send", approve=True)
    async with connect((await client.auth.create_token("max")).text) as manager:
        await manager.tasks.decide(facts["undecided"], "send", approve=True)


async def finish_work(client: Client, facts: Facts) -> None:
    async with working(client, app.agent):
        await finish_approvals(client, facts)
        await finish_tasks(client, facts)
        await finish_messages(client)
        await finish_chat()
        assert paid == []
        await client.limits.set_key_budget("tokens", "bob", None)
        await until(partial(app.is_in, client, facts["over_budget"], TaskState.SUSPENDED))
    assert paid == ["bob"]


async def finish_edited_runs(client: Client, connect: Connect, facts: Facts) -> None:
    await client.tasks.resolve(facts["parked"], keep=True)
    await client.tasks.signal(facts["rerun"], "reviewed")  # the rerun discarded the first
    for name in ("parked", "also_parked", "kept", "continued", "rerun"):
        await client.tasks.signal(facts[name], "published")
    async with working(client, app.edited):
        for name in ("parked", "kept"):
            await keep_again(client, facts[name])
        for name in ("parked", "kept", "continued"):
            assert await result_of(client, facts[name]) == "brief"
        assert await result_of(client, facts["rerun"]) == "generous"
        await until(partial(app.is_parked, client, facts["also_parked"]))
    async with connect(facts["admin"]) as rollback, working(rollback, app.original):
        assert await result_of(client, facts["also_parked"]) == "brief"
    assert paid == ["generous"]


@upgrades_from("0.4.0")
async def test_the_work_finishes(
    request: pytest.FixtureRequest,
    tmp_path: Path,
    release: str,
    source: str,
    raise_level: bool,
    rolls_back: bool,
) -> None:
    facts = unpack(release, tmp_path)
    async with upgraded(facts, tmp_path, source, raise_level) as (client, connect, state, clocks):
        assert serial_of(facts["undecided"]) in journal_of(state).storage.sealed
        await check_records(client, facts)
        await repeat_and_decide(client, connect, facts)
        await app.reindex.submit("home", "Hello")  # it replaces the debounced task
        await clocks.skip(client, 2)
        await finish_work(client, facts)
        async with working(client, app.agent):
            assert await client.tasks.result(facts["debounced"], 60_000) == b'"Hello"'
        paid.clear()
        await finish_edited_runs(client, connect, facts)
    if rolls_back:
        await check_rollback(request, tmp_path)
