"""Journals of tasks through the client, on one node over real gRPC."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

from coord.client import (
    ClaimedTask,
    Client,
    JournalState,
    NotFoundError,
    ResourceExhaustedError,
    StaleFencingTokenError,
)
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS
from tests.support.rpc import local_node
from tests.support.waiting import eventually

STEP, BEGUN, DONE = JournalState.STEP, JournalState.EFFECT_BEGUN, JournalState.EFFECT_DONE


@pytest.fixture
async def client() -> AsyncIterator[Client]:
    async with local_node() as node, Client(node.address) as client:
        await eventually(lambda: node.server.state_machine.state.level == HIGHEST_LEVEL)
        await client.tasks.submit("q")
        yield client


async def claim(client: Client, worker: str) -> ClaimedTask:
    (task,) = await client.tasks.claim(["q"], lease_ttl_ms=60_000, wait_ms=5_000, worker=worker)
    return task


async def test_the_next_holder_has_the_journal_of_the_one_before(client: Client) -> None:
    first = await claim(client, "w1")
    assert first.handover is None
    journal = client.journal
    assert await journal.record(first, "plan", b"one") is None
    assert await journal.begin(first, "refund") is None
    assert await journal.begin(first, "mail") is None
    await journal.end(first, "mail", b"sent")
    known = await journal.record(first, "plan", b"two")
    assert known is not None
    assert (known.state, known.outcome) == (STEP, b"one")

    await client.tasks.fail(first, "boom", retry_after_ms=0)
    second = await claim(client, "w2")
    assert second.handover is not None
    left = second.handover
    assert (left.worker, left.attempt, left.reason, left.journal_length) == ("w1", 1, "boom", 3)
    assert left.ended_unix_ms > 0
    found = [(one.number, one.key, one.state, one.outcome) for one in left.journal]
    assert found == [
        (1, "plan", STEP, b"one"),
        (2, "refund", BEGUN, b""),
        (3, "mail", DONE, b"sent"),
    ]
    assert left.open_effects == ()

    unknown = await journal.begin(second, "refund")
    assert unknown is not None
    assert (unknown.state, unknown.worker, unknown.attempt) == (BEGUN, "w1", 1)
    with pytest.raises(StaleFencingTokenError):
        await journal.record(first, "late")
    with pytest.raises(StaleFencingTokenError):
        await journal.end(second, "refund")
    await journal.end(first, "refund", b"yes")
    ended = await journal.begin(second, "refund")
    assert ended is not None
    assert (ended.state, ended.outcome) == (DONE, b"yes")


async def test_an_effect_that_did_not_happen_is_begun_again(client: Client) -> None:
    task = await claim(client, "w")
    assert await client.journal.begin(task, "put") is None
    await client.journal.withdraw(task, "put")
    assert await client.journal.begin(task, "put") is None
    assert (await client.journal.begin(task, "put")) is not None
    assert await client.journal.begin(task, "put", repeatable=True) is None


async def test_entries_of_one_moment_travel_together_and_stand_alone(client: Client) -> None:
    task = await claim(client, "w")
    asked = [client.journal.record(task, f"k{number}", b"o") for number in range(50)]
    stale = client.journal.record(task._replace(fencing_token=1), "x")
    too_long = client.journal.record(task, "k" * (LIMITS.max_journal_key_bytes + 1))
    *known, refused, invalid = await asyncio.gather(*asked, stale, too_long, return_exceptions=True)
    assert known == [None] * 50
    assert isinstance(refused, StaleFencingTokenError)
    assert "key" in str(invalid)
    entries = await client.journal.read(task.task_id)
    assert sorted(entry.key for entry in entries) == sorted(f"k{number}" for number in range(50))


async def test_a_large_journal_is_read_in_pages(client: Client) -> None:
    task, size = await claim(client, "w"), LIMITS.max_payload_bytes - 1_000
    for number in range(4):
        await client.journal.record(task, f"k{number}", bytes([number]) * size)
    entries = await client.journal.read(task.task_id, fencing_token=task.fencing_token)
    assert [entry.outcome[:1] for entry in entries] == [b"\0", b"\1", b"\2", b"\3"]
    (one,) = await client.journal.read(task.task_id, after=1, limit=1, omit_outcomes=True)
    assert (one.number, one.outcome, one.outcome_bytes) == (2, b"", size)
    # Outcomes that are too large together are all there in the end.
    again = await asyncio.gather(*[client.journal.record(task, f"k{n}") for n in range(4)])
    assert [one is not None and len(one.outcome) for one in again] == [size] * 4

    await client.tasks.fail(task, "boom", retry_after_ms=0)
    left = (await claim(client, "w")).handover
    assert left is not None
    assert (left.journal_length, left.journal) == (4, ())


async def test_a_journal_is_read_by_its_holder_or_by_anybody(client: Client) -> None:
    task = await claim(client, "w")
    await client.journal.record(task, "k")
    await client.tasks.complete(task)
    assert len(await client.journal.read(task.task_id)) == 1
    with pytest.raises(StaleFencingTokenError):
        await client.journal.read(task.task_id, fencing_token=task.fencing_token)
    with pytest.raises(NotFoundError):
        await client.journal.read("t999999")


@pytest.mark.slow
async def test_a_journal_of_large_steps_is_read_in_bounded_pages(client: Client) -> None:
    task, outcomes = await claim(client, "w"), [bytes([number]) * 900_000 for number in range(22)]
    for number, outcome in enumerate(outcomes):
        await client.journal.record(task, f"k{number}", outcome)
    assert 1 <= len(await client.journal.read(task.task_id, limit=22)) <= 4
    assert [one.outcome for one in await client.journal.read(task.task_id)] == outcomes


@pytest.mark.slow
async def test_a_full_journal_refuses_steps(client: Client) -> None:
    task = await claim(client, "w")
    assert await client.journal.begin(task, "effect") is None
    inline = bytes(LIMITS.min_referenced_bytes - 1)
    with pytest.raises(ResourceExhaustedError, match="bytes of one journal"):  # noqa: PT012
        for batch in range(70):
            keys = [f"{batch}.{number}".ljust(1_000) for number in range(100)]
            await asyncio.gather(*[client.journal.record(task, key, inline) for key in keys])
    await client.journal.end(task, "effect", inline)
