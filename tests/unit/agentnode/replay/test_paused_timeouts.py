"""Heartbeats that exclude a pause from an attempt's timeouts."""

import asyncio

import pytest

from agentnode.worker.pause_guard import HEARTBEAT
from coord.client import Client, TaskState
from coord.pb.task_pb2 import HeartbeatRequest
from tests.support.rpc import local_node
from tests.support.virtual_time import on_virtual_time


@pytest.mark.parametrize(
    ("option", "paused_ms", "ends_s"),
    [
        ("attempt_timeout_ms", 3_000, 5),
        ("progress_timeout_ms", 3_000, 5),
        ("attempt_timeout_ms", 2**32 - 1, 12),
        ("total_timeout_ms", 3_000, 2),
    ],
)
@on_virtual_time
async def test_a_pause_postpones_a_timeout(option, paused_ms, ends_s):
    async with local_node() as node, Client(node.address) as client:
        await client.tasks.submit("q", b"", **{option: 2_000})
        (claim,) = await client.tasks.claim(["q"], lease_ttl_ms=10_000)
        for pause_ms in (paused_ms, 0):
            request = HeartbeatRequest()
            request.items.add(
                task_id=claim.task_id, fencing_token=claim.fencing_token, paused_ms=pause_ms
            )
            await client._core.caller.call(HEARTBEAT, request, client._core.deadline(None))
            await asyncio.sleep(ends_s / 2 - 0.25)
        assert (await client.tasks.get(claim.task_id)).state is TaskState.CLAIMED
        await asyncio.sleep(1)
        assert (await client.tasks.get(claim.task_id)).state is not TaskState.CLAIMED
