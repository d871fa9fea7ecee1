"""An ended call or stream must be freed by reference counting, because a node's garbage collector
ignores long-lived objects."""

from __future__ import annotations

import weakref
from collections.abc import AsyncIterator
from typing import Any

import grpc
import pytest

from coord.node.rpc.services.backups import backup_parts
from coord.node.rpc.streams import calls, output
from coord.node.rpc.streams.protocol import StreamHandle
from coord.node.runtime import errors
from coord.pb import etcd_rpc_pb2 as etcd
from coord.pb import output_pb2, stream_pb2, task_pb2, work_pb2
from coord.replication.port import Member
from tests.support.cycles import collect_cycles, without_collector
from tests.support.rpc import LocalNode, local_node, refused
from tests.support.waiting import eventually
from tests.support.worker import submit


@pytest.fixture
async def node() -> AsyncIterator[LocalNode]:
    async with local_node() as running:
        yield running


async def first_messages(node: LocalNode) -> dict[str, Any]:
    """Return a message that starts long-running work, for each kind of stream that has any."""
    task_id, _ = await submit(node, 2)
    hello = {"session_id": await node.stubs.open_session(), "queues": ["q"], "lease_ttl_ms": 60_000}
    return {
        "Work": work_pb2.WorkerMessage(hello=hello, free_slots=1, claim_sequences=[1]),
        "Follow": output_pb2.FollowRequest(begin=[{"id": 1, "task_id": task_id}]),
        "Watch": etcd.WatchRequest(create_request={"key": b"k"}),
        "LeaseKeepAlive": etcd.LeaseKeepAliveRequest(ID=7),
    }


@pytest.mark.parametrize("ending", ["cancelled", "invalid message", "failed"])
async def test_every_kind_of_stream_is_freed(node: LocalNode, ending: str) -> None:
    messages = await first_messages(node)
    handles: weakref.WeakSet[StreamHandle] = weakref.WeakSet()
    with without_collector() as leaked:
        for service in node.server.streams:

            def opening(handle: StreamHandle, open_stream=service.open):
                handles.add(handle)
                return open_stream(handle)

            service.open = opening
            rpc: Any = node.stubs.channel.stream_stream(service.path)()
            await eventually(lambda: handles)
            if (message := messages.pop(service.path.split("/")[-1], None)) is not None:
                await rpc.write(message.SerializeToString())
                await node.stubs.open_session()
            if ending == "cancelled":
                rpc.cancel()
            elif ending == "invalid message":
                await rpc.write(b"\xff")
            else:
                next(iter(handles)).fail(errors.shutting_down())
            await eventually(lambda: not handles, 10, f"{service.path} is freed")
        assert not messages
        assert leaked() == set()


async def test_a_refused_call_is_freed(node: LocalNode) -> None:
    with without_collector() as leaked:
        for _ in range(3):
            code, *_ = await refused(node.stubs.tasks.Get(task_pb2.GetTaskRequest(task_id="t9")))
            assert code is grpc.StatusCode.NOT_FOUND
        assert leaked() == set()


async def test_a_backup_is_freed(node: LocalNode) -> None:
    await submit(node, 10)
    with without_collector() as leaked:
        assert [part async for part in backup_parts(node.server.backend, is_current=True)]
        assert leaked() == set()


async def test_a_refused_call_on_a_stream_is_freed(node: LocalNode) -> None:
    request = task_pb2.GetTaskRequest(task_id="t9").SerializeToString()
    batch = stream_pb2.CallBatch(
        calls=[{"id": 1, "method": "/coord.v1.Tasks/Get", "request": request}]
    )
    with without_collector() as leaked:
        rpc: Any = node.stubs.channel.stream_stream(calls.PATH)()
        await rpc.write(batch.SerializeToString())
        (answer,) = stream_pb2.AnswerBatch.FromString(await rpc.read()).answers
        assert answer.failure.code == grpc.StatusCode.NOT_FOUND.value[0]
        assert leaked() == set()
        rpc.cancel()


async def test_a_call_with_a_large_response_is_freed(node: LocalNode) -> None:
    await node.stubs.kv.Put(etcd.PutRequest(key=b"k", value=bytes(8_000)))
    with without_collector():
        for _ in range(3):
            assert (await node.stubs.kv.Range(etcd.RangeRequest(key=b"k"))).ByteSize() > 8_000
        await eventually(lambda: not node.server.answers.bytes_held)
        assert [one for one in collect_cycles() if "ServicerContext" in one] == []


async def test_a_relayed_stream_is_freed(node: LocalNode) -> None:
    message = (await first_messages(node))["Follow"]
    async with local_node(follower=True, node_id="n2") as follower:
        follower.replicator.follow(Member("n1", "", node.address))
        (service,) = [one for one in follower.server.streams if one.path == output.PATH]
        with without_collector():
            rpc: Any = follower.stubs.channel.stream_stream(output.PATH)()
            await rpc.write(message.SerializeToString())
            await rpc.read()
            (relayed,) = map(weakref.ref, service.streams)
            rpc.cancel()
            await eventually(lambda: relayed() is None, 10, "the stream is freed")
