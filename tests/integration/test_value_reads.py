"""Responses whose values are not in the node's cache, or cannot be read at all."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from random import Random

import pytest

from coord.client import BusyError, Client, HeartbeatItem, TaskState, ValueLostError
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.values import key_of
from coord.node.rpc.paging import MAX_PAGE_BYTES
from coord.node.rpc.services.tasks.claims import UNREADABLE_DELAY_MS
from coord.node.rpc.value_reads import LOAD_TIMEOUT_S
from coord.storage.values.errors import ValueUnavailableError
from coord.storage.values.front import Values
from tests.support.rpc import local_node
from tests.support.virtual_time import now_s, on_virtual_time
from tests.support.waiting import eventually


def large(name: object, size: int = 5_000) -> bytes:
    return Random(str(name)).randbytes(size)


class Disk:
    """Takes the place of a node's reads: nothing is cached, and each read takes `delay_s`.
    `missing` says of the values that cannot be read whether they are lost."""

    def __init__(self, values: Values) -> None:
        self._get = values.cached
        self.delay_s = 0.01
        self.is_cached = False
        self.missing: dict[bytes, bool] = {}
        self.reads: list[int] = []

    def cached(self, key: bytes) -> bytes | None:
        return self._get(key) if self.is_cached else None

    async def read(self, keys: Sequence[bytes]) -> list[bytes]:
        found = [self._get(key) or b"" for key in keys]
        self.reads.append(sum(map(len, found)))
        await asyncio.sleep(self.delay_s)
        for key in self.missing.keys() & keys:
            raise ValueUnavailableError(key, lost=self.missing[key])
        return found


@asynccontextmanager
async def cold_node() -> AsyncIterator[tuple[Client, Disk]]:
    async with local_node() as node, Client(node.address, session_ttl_ms=600_000) as client:
        machine = node.server.state_machine
        await eventually(lambda: machine.state.level == HIGHEST_LEVEL)
        disk = Disk(machine.values)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(machine.values, "cached", disk.cached)
            patch.setattr(machine.values, "read", disk.read)
            yield client, disk


@on_virtual_time
@pytest.mark.parametrize("is_cached", [False, True])
async def test_every_response_has_the_plain_bytes(is_cached: bool) -> None:
    async with cold_node() as (client, disk):
        disk.is_cached = is_cached
        tasks, journal = client.tasks, client.journal
        task_id = (await tasks.submit("q", large("payload"))).task_id
        (first,) = await tasks.claim(["q"], lease_ttl_ms=60_000)
        await tasks.heartbeat([HeartbeatItem(task_id, first.fencing_token, large("checkpoint"))])
        await journal.record(first, "step", large("step"))
        known = await journal.record(first, "step", b"other")
        assert known is not None
        assert known.outcome == large("step")
        assert await tasks.suspend(first, "wait", ["go"]) is None
        await tasks.signal(task_id, "go", large("signal"))

        (second,) = await tasks.claim(["q"], lease_ttl_ms=60_000)
        assert (second.payload, second.checkpoint) == (large("payload"), large("checkpoint"))
        assert second.handover is not None
        entries = [("", large("step")), ("go", b""), ("go", large("signal"))]
        assert [(one.signal, one.outcome) for one in second.handover.journal] == entries
        assert [(one.signal, one.outcome) for one in await journal.read(task_id)] == entries
        ended = await tasks.suspend(second, "wait", ["go"])
        assert ended is not None
        assert ended.outcome == large("signal")
        for info in (await tasks.get(task_id), *await tasks.list("q")):
            assert (info.spec.payload, info.checkpoint) == (large("payload"), large("checkpoint"))

        waiting = asyncio.create_task(tasks.result(task_id))
        await tasks.complete(second, large("result"))
        assert await waiting == large("result")
        await tasks.fork(task_id, after=1)
        async with tasks.work(["q"], slots=1) as work:
            assert (await anext(aiter(work))).payload == large("payload")
        assert bool(disk.reads) is not is_cached


@on_virtual_time
async def test_a_page_reads_only_about_as_much_as_it_holds() -> None:
    async with cold_node() as (client, disk):
        payloads = [large(number, 500_000) for number in range(12)]
        for payload in payloads:
            await client.tasks.submit("q", payload)
        assert [one.spec.payload for one in await client.tasks.list("q")] == payloads
        assert max(disk.reads) <= MAX_PAGE_BYTES + 500_100
        disk.reads.clear()
        assert len(await client.tasks.list("q", omit_payload=True)) == 12
        assert disk.reads == []


@on_virtual_time
async def test_a_message_whose_value_is_lost_becomes_a_dead_letter_alone() -> None:
    async with cold_node() as (client, disk):
        topics = client.topics
        await topics.subscribe("t", "s", max_deliveries=1, ack_wait_ms=1_000)
        for number in range(3):
            await topics.publish("t", large(number))
        disk.missing[key_of(large(1))] = True
        fetched = await topics.fetch("t", "s", 3)
        assert [one.value for one in fetched] == [large(0), large(2)]
        assert await topics.fetch("t", "s", ack=fetched, wait_ms=2_000) == []
        assert [one.offset for one in await topics.dead_letters("t", "s", omit_values=True)] == [2]
        with pytest.raises(ValueLostError):
            await topics.read("t")


@on_virtual_time
async def test_a_task_whose_payload_is_lost_dies_and_the_others_run() -> None:
    async with cold_node() as (client, disk):
        ids = [(await client.tasks.submit("q", large(number))).task_id for number in range(3)]
        disk.missing[key_of(large(1))] = True
        claimed = await client.tasks.claim(["q"], max_tasks=3)
        assert [one.payload for one in claimed] == [large(0), large(2)]
        dead = await client.tasks.get(ids[1], omit_payload=True)
        assert dead.state is TaskState.DEAD
        assert "cannot read the task's data" in dead.last_error
        for read in (client.tasks.get(ids[1]), client.tasks.list("q")):
            with pytest.raises(ValueLostError, match=f"task {ids[1]}: .* restore a backup"):
                await read


@on_virtual_time
async def test_a_task_whose_payload_is_out_of_reach_is_tried_again_later() -> None:
    async with cold_node() as (client, disk):
        ids = [(await client.tasks.submit("q", large(number))).task_id for number in range(2)]
        disk.missing[key_of(large(0))] = False
        async with asyncio.timeout(60), client.tasks.work(["q"], slots=1) as work:
            began_s, arrivals = now_s(), aiter(work)
            task = await anext(arrivals)
            assert task.task_id == ids[1]
            await work.complete(task)
            with pytest.raises(BusyError, match="retry when all nodes are up"):
                await client.tasks.get(ids[0], timeout_ms=1_000)
            disk.missing.clear()
            task = await anext(arrivals)
        assert (task.payload, task.attempt) == (large(0), 1)
        assert now_s() - began_s == pytest.approx(UNREADABLE_DELAY_MS / 1_000, abs=0.5)


@on_virtual_time
async def test_a_claim_does_not_wait_forever_for_the_disk() -> None:
    async with cold_node() as (client, disk):
        slow = await client.tasks.submit("q", large(0))
        await client.tasks.submit("q", b"small")
        disk.delay_s, began_s = 3_600, now_s()
        claimed = await client.tasks.claim(
            ["q"], max_tasks=2, lease_ttl_ms=60_000, timeout_ms=60_000
        )
        assert [one.payload for one in claimed] == [b"small"]
        assert now_s() - began_s == pytest.approx(LOAD_TIMEOUT_S, abs=0.1)
        info = await client.tasks.get(slow.task_id, omit_payload=True)
        assert (info.state, info.attempt) == (TaskState.SCHEDULED, 0)


@on_virtual_time
async def test_a_task_that_is_cancelled_during_the_read_is_not_assigned() -> None:
    async with cold_node() as (client, disk):
        submitted = await client.tasks.submit("q", large(0))
        disk.delay_s = 1
        claiming = asyncio.create_task(client.tasks.claim(["q"]))
        await eventually(lambda: disk.reads)
        await client.tasks.cancel(submitted.task_id)
        assert await claiming == []


@on_virtual_time
async def test_a_lost_outcome_fails_only_the_write_that_needs_it() -> None:
    async with cold_node() as (client, disk):
        await client.tasks.submit("q")
        (task,) = await client.tasks.claim(["q"])
        await client.journal.record(task, "lost", large(0))
        disk.missing[key_of(large(0))] = True
        writes = [client.journal.record(task, key, b"x") for key in ("lost", "new")]
        lost, new = await asyncio.gather(*writes, return_exceptions=True)
        assert (type(lost), new) == (ValueLostError, None)
