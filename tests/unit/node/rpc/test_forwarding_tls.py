"""The connections on which a node forwards calls, when its certificates are replaced."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc
import grpc.aio
import pytest
import structlog

from coord.node.rpc.call import Call, CallContext, Method
from coord.node.rpc.forwarding import Forwarder
from coord.node.rpc.streams.answer_room import AnswerRoom
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.leader_view import LeaderView
from coord.node.runtime.state_machine import ReplicatedStateMachine
from coord.node.security import NodeSecurity
from coord.replication.forward_keys import ForwardKeys
from coord.replication.host.local import LocalReplicator
from coord.security.channels import Security, add_port
from tests.support.secure_nodes import CLUSTER, Certificates
from tests.support.waiting import eventually


class Channels:
    """A `NodeChannels` whose certificates can be replaced."""

    def __init__(self, certificates: Certificates) -> None:
        self.forward_keys = ForwardKeys()
        self._certificates = certificates
        self.replace()

    def replace(self) -> None:
        self._present = self._certificates.security("n1")

    def present(self) -> Security:
        return self._present


class Leader:
    """A node with TLS that says over which connection it is called."""

    def __init__(self, folder: Path, certificates: Certificates) -> None:
        directory = certificates.write(folder, "n2")
        self._security = NodeSecurity(
            directory, CLUSTER, "n2", clients_need_certificates=True, log=structlog.get_logger()
        )
        self._server = grpc.aio.server()
        handlers = {
            "Do": grpc.unary_unary_rpc_method_handler(self._do),
            "Echo": grpc.stream_stream_rpc_method_handler(self._echo),
        }
        self._server.add_generic_rpc_handlers(
            (grpc.method_handlers_generic_handler("test.Service", handlers),)
        )
        self.open_streams = 0

    async def _do(self, _: bytes, context: Any) -> bytes:
        return str(context.peer()).encode()

    async def _echo(self, requests: AsyncIterator[bytes], context: Any) -> AsyncIterator[bytes]:
        self.open_streams += 1
        try:
            async for _ in requests:
                yield str(context.peer()).encode()
        finally:
            self.open_streams -= 1

    async def start(self) -> str:
        port = add_port(self._server, "127.0.0.1:0", self._security)
        await self._server.start()
        return f"127.0.0.1:{port}"

    async def stop(self) -> None:
        await self._server.stop(0)


async def never(call: Call) -> bytes:
    raise AssertionError("it is forwarded")


def a_call() -> Call:
    loop = asyncio.get_running_loop()
    return Call(b"x", CallContext(loop, {}, 10_000, "somewhere"), loop.time(), AnswerRoom())


@pytest.mark.timeout(30)
async def test_streams_outlive_the_certificates_that_they_began_with(tmp_path: Path) -> None:
    certificates = Certificates.create()
    leader, channels = Leader(tmp_path, certificates), Channels(certificates)
    leadership = LeaderView(LocalReplicator("n1", ReplicatedStateMachine(ClusterClock())))
    forwarder = Forwarder("n1", leadership, connect_timeout_ms=10_000, security=channels)
    method = Method("/test.Service/Do", never, needs=(), writes=False)
    address = await leader.start()
    try:
        first = await forwarder(method, a_call(), address)
        assert await forwarder(method, a_call(), address) == first
        stream = await forwarder.open_stream("/test.Service/Echo", a_call(), address)
        await stream.write(b"x")
        assert await stream.read() == first
        channels.replace()
        second = await forwarder(method, a_call(), address)
        assert second != first
        await stream.write(b"x")
        assert await stream.read() == first
        await stream.done_writing()
        assert await stream.read() is grpc.aio.EOF
        await eventually(lambda: not leader.open_streams)
        await eventually(lambda: [one.is_closed for one in forwarder._retired] == [True])
        assert await forwarder(method, a_call(), address) == second
    finally:
        await forwarder.close()
        await leader.stop()
