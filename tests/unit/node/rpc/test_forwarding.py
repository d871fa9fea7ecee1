"""What a node says of a call that it handed on to the leader, when contact is lost."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from functools import partial
from typing import Any

import grpc
import grpc.aio
import pytest

from coord.node.rpc.call import Call, Method
from coord.node.rpc.dispatcher import RerouteError
from coord.node.rpc.forwarding import Forwarder
from coord.node.rpc.status import code_in
from coord.node.rpc.streams.answer_room import AnswerRoom
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.errors import CallError, ServiceReason
from coord.node.runtime.leader_view import LeaderView
from coord.node.runtime.state_machine import ReplicatedStateMachine
from coord.replication.host.local import LocalReplicator
from coord.replication.port import Member
from coord.security.channels import aio_channel, served_in_process

PATH = "/test.Service/Do"


class Caller:
    """What gRPC tells of a caller."""

    def time_remaining(self) -> float:
        return 20.0

    def invocation_metadata(self) -> tuple[tuple[str, str], ...]:
        return ()

    def peer(self) -> str:
        return "somewhere"


def a_call() -> Call:
    return Call(b"", Caller(), asyncio.get_running_loop().time(), AnswerRoom())


async def never(call: Call) -> bytes:
    raise AssertionError("it is forwarded")


@asynccontextmanager
async def leader_that_ends_calls_with(code: grpc.StatusCode | None) -> AsyncIterator[str]:
    """The address of a node that ends every call so, without a reason of ours, or answers it."""

    async def do(_: bytes, context: Any) -> bytes:
        if code is not None:
            await context.abort(code, "as it is")
        return b"done"

    server = grpc.aio.server()
    handlers = {"Do": grpc.unary_unary_rpc_method_handler(do)}
    server.add_generic_rpc_handlers(
        (grpc.method_handlers_generic_handler("test.Service", handlers),)
    )
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        yield f"127.0.0.1:{port}"
    finally:
        await server.stop(0)


async def forwarded(code: grpc.StatusCode, *, writes: bool) -> Exception:
    """How such a call ends for the node that handed it on."""
    leadership = LeaderView(LocalReplicator("n1", ReplicatedStateMachine(ClusterClock())))
    forwarder = Forwarder("n1", leadership, connect_timeout_ms=10_000)
    try:
        async with leader_that_ends_calls_with(code) as address:
            method = Method(PATH, never, needs=(), writes=writes)
            with pytest.raises((CallError, RerouteError)) as raised:
                await forwarder(method, a_call(), address)
            return raised.value
    finally:
        await forwarder.close()


LOST = (
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.UNKNOWN,
    grpc.StatusCode.INTERNAL,
    grpc.StatusCode.CANCELLED,
)


@pytest.mark.parametrize("code", LOST)
async def test_a_write_whose_contact_was_lost_may_have_happened(code: grpc.StatusCode) -> None:
    error = await forwarded(code, writes=True)
    assert isinstance(error, CallError)
    assert (error.reason, error.definite) == (ServiceReason.OUTCOME_UNKNOWN, False)


@pytest.mark.parametrize("code", LOST)
async def test_a_read_whose_contact_was_lost_is_made_again(code: grpc.StatusCode) -> None:
    error = await forwarded(code, writes=False)
    assert isinstance(error, RerouteError)
    assert error.problem.definite


@pytest.mark.parametrize("writes", [True, False])
async def test_any_other_end_is_definite_only_for_a_read(writes: bool) -> None:
    error = await forwarded(grpc.StatusCode.DEADLINE_EXCEEDED, writes=writes)
    assert isinstance(error, CallError)
    assert error.definite is not writes


async def test_a_leader_that_cannot_be_reached_did_nothing() -> None:
    leadership = LeaderView(LocalReplicator("n1", ReplicatedStateMachine(ClusterClock())))
    forwarder = Forwarder("n1", leadership, connect_timeout_ms=50)
    try:
        method = Method(PATH, never, needs=(), writes=True)
        with pytest.raises(RerouteError) as raised:
            await forwarder(method, a_call(), "127.0.0.1:1")
    finally:
        await forwarder.close()
    assert raised.value.problem.definite
    assert not raised.value.contact


async def test_a_new_leader_is_called_at_its_present_address() -> None:
    """A channel keeps the address that it has resolved. The status tells which server answered."""
    replicator = LocalReplicator("n1", ReplicatedStateMachine(ClusterClock()))
    leadership = LeaderView(replicator)
    forwarder = Forwarder("n1", leadership, connect_timeout_ms=10_000)
    led = replace(replicator.status(), leader_id="n2", members=(Member("n2", "", "n2:7400"),))
    async with AsyncExitStack() as stack:
        stack.push_async_callback(forwarder.close)
        for term, code in enumerate((grpc.StatusCode.NOT_FOUND, grpc.StatusCode.ABORTED), 1):
            resolved = await stack.enter_async_context(leader_that_ends_calls_with(code))
            leadership._update(replace(led, term=term))
            with (
                served_in_process("n2:7400", partial(aio_channel, resolved)),
                pytest.raises(CallError) as raised,
            ):
                await forwarder(Method(PATH, never, needs=()), a_call(), "n2:7400")
            assert raised.value.code == code_in(code)


async def test_a_node_that_has_moved_answers_the_first_question() -> None:
    leadership = LeaderView(LocalReplicator("n1", ReplicatedStateMachine(ClusterClock())))
    forwarder = Forwarder("n1", leadership)
    channels = []

    def connect(resolved, *arguments):
        channels.append(aio_channel(resolved, *arguments))
        return channels[-1]

    async with AsyncExitStack() as stack:
        stack.push_async_callback(forwarder.close)
        for _ in range(2):
            async with leader_that_ends_calls_with(None) as resolved:
                with served_in_process("n2:7400", partial(connect, resolved)):
                    assert await forwarder.ask("n2:7400", PATH, b"", 10) == b"done"
            await channels[-1].wait_for_state_change(grpc.ChannelConnectivity.READY)
