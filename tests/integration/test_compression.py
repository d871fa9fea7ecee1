"""Values that the client compresses, and the leader's check of them."""

from __future__ import annotations

import asyncio
from random import Random
from typing import Any
from zlib import crc32

import pytest
import zstandard

from agentnode import Agent
from coord.client import Client, FailedPreconditionError, HeartbeatItem, InvalidArgumentError
from coord.client.transport import compression
from coord.common.pointers import CHUNK_BYTES
from coord.core.base.limits import LIMITS
from coord.core.base.values import PLAIN, ZSTD, key_of
from coord.core.batch import Batch, Request
from coord.node.codec.commands import decode
from coord.node.codec.compressed import MAX_PLAIN_BYTES
from coord.node.codec.tasks.commands import TaskKind
from coord.node.rpc.compressed import MAX_BYTES_A_TURN, CompressionCheck
from coord.node.runtime.errors import CallError
from coord.pb import task_pb2 as pb
from coord.pb.cluster_pb2 import RaiseLevelRequest
from coord.testing import LocalCluster
from tests.support.core_machine import new_machine
from tests.support.rpc import LocalNode, local_node, refused
from tests.support.virtual_time import on_virtual_time

MEGABYTE = LIMITS.max_payload_bytes


def text(name: object, size: int = 20_000) -> bytes:
    return f"{name}: the quick brown fox. ".encode().ljust(size, b"z")


def encoding(node: LocalNode, plain: bytes) -> bytes:
    return (node.server.state_machine.values.cached(key_of(plain)) or b"")[:1]


def submit(
    plain: bytes, frame: bytes | None = None, count: int = 1, **claimed: Any
) -> pb.SubmitRequest:
    frame = zstandard.compress(plain) if frame is None else frame
    request = pb.SubmitRequest(tasks=[pb.TaskSpec(queue="q", payload=frame)] * count)
    for index in range(count):
        true = {"index": index, "size": len(plain), "crc32": crc32(plain)}
        request.header.compressed.add(**true | claimed)
    return request


@on_virtual_time
async def test_each_kind_of_value_is_stored_compressed_and_read_plain() -> None:
    async with local_node() as node, Client(node.address) as client:
        task_id = (await client.tasks.submit("q", text("payload"))).task_id
        async with client.tasks.work(["q"], slots=1) as work:
            task = await anext(aiter(work))
            await work.heartbeat([HeartbeatItem(task_id, task.fencing_token, text("checkpoint"))])
            await client.journal.record(task, "step", text("step"))
            await client.tasks.signal(task_id, "go", text("signal"))
            info = (await node.stubs.tasks.Get(pb.GetTaskRequest(task_id=task_id))).task
            await work.complete(task, text("result"))
        assert task.payload == info.spec.payload == text("payload")
        assert info.checkpoint == text("checkpoint")
        outcomes = [one.outcome for one in await client.journal.read(task_id)]
        assert outcomes == [text("step"), text("signal")]
        assert await client.tasks.result(task_id) == text("result")
        names = ("payload", "checkpoint", "step", "signal", "result")
        assert [encoding(node, text(name)) for name in names] == [ZSTD] * 5


@on_virtual_time
async def test_the_chunks_of_a_blob_are_compressed() -> None:
    async with local_node() as node, Client(node.address) as client:
        await client.blobs.put("report", text(1, 300_000))
        assert await client.blobs.get("report") == text(1, 300_000)
        assert encoding(node, text(1, CHUNK_BYTES)) == ZSTD


async def test_a_workflow_maps_over_a_compressed_result(cluster: LocalCluster) -> None:
    agent = Agent()

    @agent.task()
    async def pages() -> list[str]:
        return ["word " * 1_000, "word " * 2_000]

    @agent.task()
    async def count(page: str) -> int:
        return len(page.split())

    @agent.workflow()
    def counting() -> Any:
        return count.map(pages.node().items)

    cluster.work(agent)
    counts = await (await counting.start()).result()
    assert await counts.all() == [1_000, 2_000]


@on_virtual_time
async def test_values_stay_plain_unless_compression_pays() -> None:
    async with local_node() as node, Client(node.address) as client:
        payloads = [text(1, compression.MIN_BYTES - 1), Random(1).randbytes(20_000), text(2)]
        await asyncio.gather(*[client.tasks.submit("q", payload) for payload in payloads])
        assert [encoding(node, payload) for payload in payloads] == [PLAIN, PLAIN, ZSTD]
        assert [one.spec.payload for one in await client.tasks.list("q")] == payloads
        with pytest.raises(InvalidArgumentError, match=f"{MEGABYTE + 1}"):
            await client.tasks.submit("q", text(3, MEGABYTE + 1))


@on_virtual_time
async def test_a_client_compresses_only_so_much_in_a_request_and_in_a_second() -> None:
    compressor = compression.Compressor()

    def compressed() -> int:
        request = pb.SubmitRequest(tasks=[pb.TaskSpec(payload=bytes(MEGABYTE))] * 5)
        compressor.compress(request, "tasks", "payload")
        return len(request.header.compressed)

    assert (compression.MAX_REQUEST_BYTES, compression.MAX_BYTES) == (MAX_PLAIN_BYTES, MEGABYTE)
    assert [compressed(), compressed(), compressed()] == [4, 4, 0]
    await asyncio.sleep(0.3)
    assert compressed() == 2


@on_virtual_time
@pytest.mark.parametrize("compresses_first", [False, True])
async def test_plain_and_compressed_submits_of_one_payload_agree(compresses_first: bool) -> None:
    async with (
        local_node() as node,
        Client(node.address, compress=compresses_first) as first,
        Client(node.address, compress=not compresses_first) as second,
    ):
        made = await first.tasks.submit("q", text(1), idempotency_key="k")
        assert encoding(node, text(1)) == (ZSTD if compresses_first else PLAIN)
        again = await second.tasks.submit("q", text(1), idempotency_key="k")
        assert again.task_id == made.task_id
        with pytest.raises(FailedPreconditionError):
            await second.tasks.submit("q", text(2), idempotency_key="k")


@pytest.mark.parametrize("claimed", [{}, {"index": 9}, {"key": b""}, {"size": 1 << 31}])
def test_a_header_that_an_old_leader_has_logged_is_ignored(claimed: dict[str, Any]) -> None:
    request, machine = submit(text(1), **{"key": bytes(32)} | claimed), new_machine(level=7)
    command = decode(TaskKind.SUBMIT_TASKS, request.SerializeToString())
    assert not machine.apply(Batch(0, 0, [Request(command)])).values
    assert [task.payload for task in machine.state.tasks.values()] == [request.tasks[0].payload]


def understated(plain: bytes, size: int) -> bytes:
    """A frame of `plain` whose header states a smaller size."""
    frame = zstandard.compress(plain)
    return frame.replace(len(plain).to_bytes(4, "little"), size.to_bytes(4, "little"), 1)


FRAME, BOMB = zstandard.compress(text(1)), bytes(8 * MEGABYTE)
UNSIZED = zstandard.ZstdCompressor(write_content_size=False).compress(BOMB)
INVALID = {
    "false checksum": (submit(text(1), crc32=1), "do not match its size and CRC-32"),
    "false size": (submit(text(1), size=19_999), "does not state a content size of 19999"),
    "honest bomb": (submit(BOMB), "1024 to 1048576 are allowed"),
    "understated bomb": (submit(BOMB, size=20_000), "does not state a content size"),
    "forged bomb": (submit(text(1), understated(BOMB, 20_000)), "not one valid zstd frame"),
    "unsized bomb": (submit(text(1), UNSIZED), "does not state a content size"),
    "many bombs": (submit(bytes(MEGABYTE), count=5), "at most 4194304 are allowed"),
    "truncated": (submit(text(1), FRAME[:-3]), "not one valid zstd frame"),
    "two frames": (submit(text(1), FRAME * 2), "not one valid zstd frame"),
    "no frame": (submit(text(1), b"plain text"), "not one valid zstd frame"),
    "empty": (submit(text(1), b""), "not one valid zstd frame"),
    "small": (submit(bytes(1_023)), "1024 to 1048576 are allowed"),
    "larger": (submit(Random(1).randbytes(2_000)), "is not smaller than its size"),
    "no such item": (submit(text(1), index=1), "indexes must ascend and be below 1"),
    "item twice": (submit(text(1), count=2, index=0), "indexes must ascend"),
}


@pytest.mark.slow
@on_virtual_time
@pytest.mark.parametrize("case", INVALID)
async def test_an_invalid_value_is_refused_before_the_log(case: str) -> None:
    request, expected = INVALID[case]
    async with local_node() as node:
        await node.stubs.cluster.RaiseLevel(RaiseLevelRequest())  # or that is logged meanwhile
        before = node.log_index()
        _, reason, _, message = await refused(node.stubs.tasks.Submit(request))
        assert (reason, node.log_index()) == ("INVALID_ARGUMENT", before)
        assert expected in message


@on_virtual_time
async def test_a_request_without_such_values_cannot_be_compressed() -> None:
    async with local_node() as node:
        request = pb.FailRequest(header=submit(text(1)).header)
        assert "cannot be compressed" in (await refused(node.stubs.tasks.Fail(request)))[3]


@on_virtual_time
async def test_a_key_from_the_client_neither_reads_nor_replaces_another_value() -> None:
    async with local_node() as node, Client(node.address) as client:
        await client.tasks.submit("q", text("secret"))
        await node.stubs.tasks.Submit(submit(text("mine"), key=key_of(text("secret"))))
        payloads = [one.spec.payload for one in await client.tasks.list("q")]
        assert payloads == [text("secret"), text("mine")]


@on_virtual_time
async def test_the_leader_checks_only_so_much_in_one_turn() -> None:
    check, request = CompressionCheck(), submit(bytes(MEGABYTE))
    for _ in range(MAX_BYTES_A_TURN // MEGABYTE):
        check.complete(TaskKind.SUBMIT_TASKS, request)
    with pytest.raises(CallError, match="too many compressed values"):
        check.complete(TaskKind.SUBMIT_TASKS, request)
    await asyncio.sleep(0)
    check.complete(TaskKind.SUBMIT_TASKS, request)
