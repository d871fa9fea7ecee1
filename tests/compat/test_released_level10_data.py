"""This build finishes the kinds of work that are new in 0.5.0: see `in_flight_level10.py`."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

import pytest
from sqlalchemy import Engine, text

from coord.client import Client, TaskHandle
from tests.compat import in_flight_level10 as app
from tests.compat.in_flight import ON_DISK, paid, until, working
from tests.compat.test_released_data import (
    Facts,
    check_rollback,
    unpack,
    upgraded,
    upgrades_from,
)
from tests.compat.test_released_level9_data import Connect, keep_again, parked_reason, result_of
from tests.compat.test_released_replay_data import REMEDY
from tests.support.chat import Site
from tests.support.model_api import USAGE

# The runs whose programs break a strict rule, with a part of the reason for which each is parked.
PARKED = {
    "count": "uses a checkpoint outside a step",
    # The calls of these two depend on a global variable, which has changed since the recording.
    "reserve": "step 'book'",
    "ship": "step 'child build'",
}


async def resumed(client: Client, task_id: str) -> object:
    await client.tasks.signal(task_id, "continue")
    return await result_of(client, task_id)


async def finish_replays(client: Client, facts: Facts) -> None:
    drawn = await resumed(client, facts["draw"])
    assert [one.json() for one in (await client.topics.read("mailbox/drawn")).messages] == [drawn]
    assert await resumed(client, facts["file_ticket"]) == [True, "ff00", ["note"]]
    for name, words in PARKED.items():
        journal = await client.journal.read(facts[name])
        await client.tasks.signal(facts[name], "continue")
        assert words in (reason := await parked_reason(client, facts[name]))
        assert REMEDY in reason
        assert (await client.journal.read(facts[name]))[: len(journal)] == journal


async def finish_retries(client: Client, facts: Facts) -> None:
    await app.retry_from_draft(client, facts["publish"])
    await client.tasks.retry(facts["crawl"])
    for name, result in {"publish": "good", "republish": "good", "crawl": "fetch"}.items():
        assert await result_of(client, facts[name]) == result


async def finish_transactions(
    client: Client, connect: Connect, facts: Facts, engine: Engine
) -> None:
    async with connect((await client.auth.create_token("max")).text) as manager:
        await manager.tasks.decide(facts["repay"], "rest", approve=True)
    assert await result_of(client, facts["repay"]) == 21
    with engine.connect() as connection:
        assert list(connection.scalars(text("SELECT cents FROM refunds"))) == [1, 20]


async def finish_model_calls(client: Client, facts: Facts, source: str) -> None:
    assert await resumed(client, facts["consult"]) == ["ok", None, None, "ok"]
    if source == "directory":  # a restore has ended the lease
        await client.tasks.complete(TaskHandle(facts["asking"], facts["asking_token"]), b"")
    await check_costs(client)


async def check_costs(client: Client) -> None:
    sales = (await client.history.cost(labels={"team": "sales"})).total
    assert (sales.calls, sales.rejected_calls, sales.unknown_calls) == (3, 1, 1)
    assert sales.input_tokens == 2 * USAGE["prompt_tokens"]
    support = await client.history.cost(labels={"team": "support"})
    assert [one.amount for one in support.charges] == [10]  # the estimate of its task
    totals = await client.history.cost(queue="level10")
    assert (totals.total, totals.from_history) == (sales, False)
    assert "team" in (await client.history.status()).cost_labels


async def finish_chat(client: Client) -> None:
    chat = Site(app.remember, "ada-memory")
    assert await chat.answers() == [[ON_DISK], ["re: hello"], ["re: summarize"], ["re: edited"]]
    (history,) = (await chat.say("history")).shown
    for part, is_kept in {
        "2 messages": True,
        "JVBERi0": True,
        ON_DISK: False,
        "typo": False,
    }.items():
        assert (part in history) == is_kept, history
    first = (await client.history.list(type="remember")).runs[-1]  # its values are in chunks
    outcomes = [one.outcome for one in (await client.history.get(first.id)).steps]
    assert f'"{ON_DISK}"'.encode() in outcomes


async def finish_notifications(client: Client, facts: Facts) -> None:
    async with working(client, app.notifiers):
        for name, kinds in {
            "repay": ["approval.pending", "approval.decided"],
            "crawl": ["run.dead"],
            "reserve": ["run.parked"],
        }.items():
            for kind in kinds:
                message = await client.mailboxes.receive(f"events/{facts[name]}", wait_ms=60_000)
                assert message.json() == kind


async def finish_undeclared_tasks(client: Client, connect: Connect, facts: Facts) -> None:
    async with working(client, app.undeclared):
        assert await result_of(client, facts["early"]) == "ann"
    assert "go" in (await client.tasks.explain(facts["foreign"])).summary
    async with connect(facts["admin"]) as go:
        (foreign,) = await app.claim_as_go_worker(go)
        assert (await go.journal.record(foreign, "greeted")).outcome == b"hi"
        await go.tasks.complete(foreign, b"")


async def finish_kept_run(client: Client, task_id: str) -> None:
    async with working(client, app.edited):
        await client.tasks.signal(task_id, "continue")
        await keep_again(client, task_id)
        assert await result_of(client, task_id) == "brief"


async def finish_readers_of_deleted_results(client: Client) -> None:
    async with working(client, app.payouts):
        for name in ("pay_all", "pay_later"):
            ended = await client.workflows.wait(name, wait_ms=60_000)
            assert ended.state.name == "FAILED"
            assert "deleted with its queue" in ended.error


@upgrades_from("0.5.0")
async def test_the_work_finishes(
    request: pytest.FixtureRequest,
    tmp_path: Path,
    release: str,
    source: str,
    raise_level: bool,
    rolls_back: bool,
) -> None:
    async def owned_key_is_deleted() -> bool:
        return await client.kv.get("scratch/note") is None

    facts = unpack(release, tmp_path)
    async with upgraded(facts, tmp_path, source, raise_level) as (client, connect, _, clocks):
        assert not await owned_key_is_deleted()
        await clocks.skip(client, 2)
        await until(owned_key_is_deleted)
        with app.shop_in(tmp_path) as engine:
            async with working(client, app.agent):
                await finish_replays(client, facts)
                await finish_retries(client, facts)
                await finish_transactions(client, connect, facts, engine)
                await finish_model_calls(client, facts, source)
                await finish_chat(client)
        await finish_notifications(client, facts)
        await finish_undeclared_tasks(client, connect, facts)
        await finish_kept_run(client, facts["foreseen"])
        await finish_readers_of_deleted_results(client)
        assert Counter(paid) == {"good": 2, "model": 1}
    if rolls_back:
        await check_rollback(request, tmp_path)
