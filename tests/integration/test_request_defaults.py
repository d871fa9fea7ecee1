"""A request that leaves out a field works over gRPC as it does over HTTP, on any node."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import grpc.aio
import pytest

from coord.client import Client, OutputChunk
from coord.pb import (
    auth_pb2,
    errors_pb2,
    output_pb2,
    session_pb2,
    task_pb2,
    topic_pb2,
    wait_pb2,
    work_pb2,
)
from coord.pb.output_pb2_grpc import OutputStub
from coord.pb.topic_pb2_grpc import TopicsStub
from coord.pb.wait_pb2_grpc import WaitsStub
from coord.replication.port import Member
from coord.security.passwords import hash_password
from tests.support.rpc import Stubs, local_node, refused
from tests.support.secured import Person, secured_node
from tests.support.virtual_time import on_virtual_time

through_any_node = pytest.mark.parametrize("forwarded", [False, True])


@asynccontextmanager
async def served(forwarded: bool) -> AsyncIterator[tuple[Stubs, Client]]:
    async with (
        local_node() as leader,
        local_node(node_id="n2", follower=True) as follower,
        Client(leader.address) as client,
    ):
        follower.replicator.follow(Member("n1", "", leader.address))
        yield (follower if forwarded else leader).stubs, client


@pytest.mark.slow
@through_any_node
async def test_a_worker_needs_no_numbers(forwarded: bool) -> None:
    async with served(forwarded) as (stubs, client):
        one, other = [await stubs.sessions.Open(session_pb2.OpenSessionRequest()) for _ in "ab"]
        assert (one.ttl_ms, one.session_id != other.session_id) == (15_000, True)
        for _ in range(3):
            await client.tasks.submit("q")
        claim = task_pb2.ClaimRequest(header={"session_id": one.session_id}, queues=["q"])
        (task,) = (await stubs.tasks.Claim(claim)).tasks
        assert task.lease_ttl_ms == 15_000

        chunks = [{"number": 1, "data": b"hi"}]
        item = {"task_id": task.task_id, "fencing_token": task.fencing_token, "chunks": chunks}
        await OutputStub(stubs.channel).Emit(output_pb2.EmitRequest(items=[item]))
        output = client.tasks.stream(task.task_id, timeout_ms=60_000)
        first = await anext(output)
        await output.aclose()
        assert isinstance(first, OutputChunk)
        assert first.value == b"hi"

        stream = stubs.channel.stream_stream("/coord.v1.Work/Work")()
        hello = {"session_id": other.session_id, "queues": ["q"]}
        message = work_pb2.WorkerMessage(hello=hello, free_slots=1, claim_sequences=[1])
        await stream.write(message.SerializeToString())
        async with asyncio.timeout(60):
            while not (
                message := work_pb2.ServerMessage.FromString(await stream.read())
            ).assignments:
                pass
        stream.cancel()
        assert message.assignments[0].claimed.tasks[0].lease_ttl_ms == 15_000


@through_any_node
async def test_a_signal_without_an_id_is_a_repeat_only_under_the_same_sequence(forwarded) -> None:
    async with served(forwarded) as (stubs, client):
        task_id = (await client.tasks.submit("q")).task_id
        session_id = await stubs.open_session(600_000)
        for sequence in (0, 0, 1, 1, 2):
            header = {"session_id": session_id, "sequence": sequence}
            request = wait_pb2.SignalRequest(header=header, task_id=task_id, name="go")
            assert not (await WaitsStub(stubs.channel).Signal(request)).known
        assert len(await client.journal.read(task_id)) == 4


@through_any_node
async def test_a_fetch_takes_one_message(forwarded: bool) -> None:
    async with served(forwarded) as (stubs, _):
        topics, source = TopicsStub(stubs.channel), {"topic": "t", "subscription": "s"}
        await topics.Subscribe(topic_pb2.SubscribeRequest(**source))
        await topics.Publish(topic_pb2.PublishRequest(messages=[{"topic": "t"}] * 2))
        assert len((await topics.Fetch(topic_pb2.FetchRequest(**source))).deliveries) == 1


async def test_a_node_draws_the_secret_of_a_token() -> None:
    async with secured_node() as secured:
        await secured.put_user("ann", ["worker"], password_hash=hash_password("correct horse"))
        login = auth_pb2.LoginRequest(user="ann", password="correct horse")
        for path, request in (
            ("Login", login),
            ("CreateToken", auth_pb2.CreateTokenRequest(user="ann")),
        ):
            token = (await secured.admin.call(f"/coord.v1.Auth/{path}", request)).token
            assert (
                await Person(secured.channel, token).call("/coord.v1.Auth/WhoAmI")
            ).user == "ann"
        join = auth_pb2.CreateTokenRequest(node_id="n9")
        _, _, metadata, _ = await refused(secured.admin.call("/coord.v1.Auth/CreateToken", join))
        assert metadata["field"] == "secret_hash"


@on_virtual_time
async def test_the_error_types_of_proto_read_what_a_node_sends() -> None:
    async with local_node() as node:
        with pytest.raises(grpc.aio.AioRpcError) as failure:
            await node.stubs.tasks.Get(task_pb2.GetTaskRequest(task_id="t7"))
        trailer = failure.value.trailing_metadata()["grpc-status-details-bin"]
        status = errors_pb2.ErrorStatus.FromString(trailer)
        (detail,) = [
            one for one in status.details if one.type_url.endswith("/google.rpc.ErrorInfo")
        ]
        info = errors_pb2.ErrorInfo.FromString(detail.value)
        assert (status.code, status.message) == (5, failure.value.details())
        assert (info.reason, info.domain, info.metadata["definite"]) == (
            "TASK_NOT_FOUND",
            "coord",
            "true",
        )
