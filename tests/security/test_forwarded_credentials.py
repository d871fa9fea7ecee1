"""What a follower passes on of a call: never the credentials of the caller."""

from __future__ import annotations

import asyncio
from typing import Any

import grpc
import grpc.aio
import pytest

from coord.node.rpc.call import Call, CallContext, Method
from coord.node.rpc.forwarding import Forwarder
from coord.node.rpc.streams.answer_room import AnswerRoom
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.leader_view import LeaderView
from coord.node.runtime.state_machine import ReplicatedStateMachine
from coord.replication.host.local import LocalReplicator


async def never(call: Call) -> bytes:
    raise AssertionError("it is forwarded")


@pytest.mark.parametrize("key", ["authorization", "token"])  # the latter is etcd's
async def test_credentials_stay_at_the_node_that_has_checked_them(key: str) -> None:
    heard: dict[str, Any] = {}

    async def serve(_: bytes, context: Any) -> bytes:
        heard.update(context.invocation_metadata())
        return b""

    server = grpc.aio.server()
    handlers = {"Do": grpc.unary_unary_rpc_method_handler(serve)}
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("test.S", handlers),))
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    leadership = LeaderView(LocalReplicator("n1", ReplicatedStateMachine(ClusterClock())))
    forwarder, loop = (
        Forwarder("n1", leadership, connect_timeout_ms=5_000),
        asyncio.get_running_loop(),
    )
    context = CallContext(loop, {key: "secret", "coord-namespace": "team"}, 10_000, "somewhere")
    try:
        call = Call(b"", context, loop.time(), AnswerRoom())
        await forwarder(Method("/test.S/Do", never, needs=()), call, f"127.0.0.1:{port}")
        assert heard["coord-namespace"] == "team"
        assert "secret" not in heard.values()
    finally:
        await forwarder.close()
        await server.stop(0)
