"""A node authenticates a caller before it reads the request, and decompresses it within limits."""

from __future__ import annotations

import asyncio
import gzip
import zlib
from typing import Any

import grpc
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection_pb2, reflection_pb2_grpc

from coord.node.rpc import intake
from coord.node.runtime.errors import CallError
from coord.pb import auth_pb2, cluster_pb2, stream_pb2
from coord.pb import etcd_rpc_pb2 as etcd
from tests.support.rpc import local_node, refused
from tests.support.secured import authorization, secured_node
from tests.support.waiting import eventually

PUT, LOGIN = "/etcdserverpb.KV/Put", "/coord.v1.Auth/Login"
CHECK = "/grpc.health.v1.Health/Check"
NODE_STATUS = "/coord.v1.Cluster/NodeStatus"
GZIP = grpc.Compression.Gzip
SERVING = health_pb2.HealthCheckResponse.SERVING
# An unknown field that makes a request worth compressing; gRPC sends others as they are.
PADDING = b"\xfa\x7f\xf4\x03" + bytes(500)

each_algorithm = pytest.mark.parametrize("algorithm", [GZIP, grpc.Compression.Deflate])


def put(key: bytes, size: int) -> bytes:
    return etcd.PutRequest(key=key, value=b"v" * size).SerializeToString()


@each_algorithm
@pytest.mark.parametrize("size", [1_000, 500_000])
async def test_calls_and_streams_may_be_compressed(algorithm: grpc.Compression, size: int) -> None:
    async with local_node() as node:
        channel = node.stubs.channel
        await channel.unary_unary(PUT)(put(b"a", size), compression=algorithm)
        stream = channel.stream_stream("/coord.v1.Stream/Calls")(compression=algorithm)
        call = stream_pb2.StreamCall(id=1, method=PUT, request=put(b"b", size))
        await stream.write(stream_pb2.CallBatch(calls=[call]).SerializeToString())
        await stream.read()
        stream.cancel()
        found = await node.stubs.kv.Range(etcd.RangeRequest(key=b"a", range_end=b"c"))
        assert [one.value for one in found.kvs] == [b"v" * size] * 2


@pytest.mark.slow
@each_algorithm
async def test_anonymous_calls_may_be_compressed(algorithm: grpc.Compression) -> None:
    async with secured_node() as secured:
        channel = secured.channel
        health = await channel.unary_unary(CHECK)(PADDING, compression=algorithm)
        assert health_pb2.HealthCheckResponse.FromString(health).status == SERVING
        login = auth_pb2.LoginRequest(user="ann", password="wrong").SerializeToString()
        sent = channel.unary_unary(LOGIN)(login + PADDING, compression=algorithm)
        assert (await refused(sent))[1] == "UNAUTHENTICATED"
        reflect = reflection_pb2_grpc.ServerReflectionStub(channel).ServerReflectionInfo
        request = reflection_pb2.ServerReflectionRequest(host="h" * 500, list_services="")
        [answer] = [one async for one in reflect([request], compression=algorithm)]
        assert answer.list_services_response.service


async def test_many_large_compressed_requests_take_turns() -> None:
    async with local_node() as node:
        call = node.stubs.channel.unary_unary(PUT)
        await asyncio.gather(*[call(put(b"%d" % n, 100_000), compression=GZIP) for n in range(20)])
        found = await node.stubs.kv.Range(etcd.RangeRequest(key=b"0", range_end=b"a"))
        assert found.count == 20


async def test_a_compressed_long_poll_does_not_block_large_requests() -> None:
    async with local_node(max_message_bytes=32 * 1024 * 1024) as node:
        channel = node.stubs.channel
        poll = cluster_pb2.NodeStatusRequest(after_term=99, wait_ms=60_000).SerializeToString()
        waiting = channel.unary_unary(NODE_STATUS)(poll + PADDING, compression=GZIP)
        await eventually(lambda: node.server.leadership._waiting)
        await channel.unary_unary(PUT)(put(b"k", 100_000), compression=GZIP)
        assert waiting.cancel()


@pytest.mark.parametrize(("path", "size"), [(PUT, 2_000_000), (LOGIN, 70_000), (CHECK, 2_000)])
async def test_a_request_that_expands_too_far_is_refused(path: str, size: int) -> None:
    async with local_node(max_message_bytes=100_000) as node:
        sent = node.stubs.channel.unary_unary(path)(bytes(size), compression=GZIP)
        code, reason, _, _ = await refused(sent)
        assert (code, reason) == (grpc.StatusCode.RESOURCE_EXHAUSTED, "MESSAGE_TOO_LARGE")


def test_only_a_complete_compressed_message_is_decompressed() -> None:
    assert intake.decompress(gzip.compress(b"abc"), 3) == b"abc"
    for level in range(10):
        assert intake.decompress(zlib.compress(b"abc", level), 3) == b"abc"
    for plain in (b"\x78\x01", b"\x78\x01\x80\x01\x05", zlib.compress(b"abc") + b"\x08\x01"):
        assert intake.decompress(plain, 100) == plain  # protobuf's field 15 begins like deflate
    for damaged in (gzip.compress(b"abc")[:-1], gzip.compress(b"abc") + b"\0"):
        with pytest.raises(CallError, match="not valid gzip"):
            intake.decompress(damaged, 100)


async def test_a_caller_without_credentials_is_refused_before_its_request() -> None:
    async with secured_node() as secured:
        silent = secured.channel.stream_unary(PUT)(timeout=30)
        assert (await refused(silent))[1] == "UNAUTHENTICATED"
        large = secured.channel.unary_unary(PUT)(put(b"k", 4_000_000), timeout=30)
        assert (await refused(large))[1] == "UNAUTHENTICATED"


async def test_credentials_must_still_be_valid_when_the_request_arrives() -> None:
    async with secured_node() as secured:
        await secured.put_user("ann")
        token, token_id = await secured.admin.create_token(user="ann")
        begin = secured.channel.stream_unary("/coord.v1.Auth/WhoAmI")
        late = begin(metadata=(authorization(token),), timeout=30)
        await secured.admin.call("/coord.v1.Auth/WhoAmI")  # accepted after `late`
        revoke = auth_pb2.RevokeTokenRequest(id=token_id)
        await secured.admin.call("/coord.v1.Auth/RevokeToken", revoke)
        await late.write(b"")
        await late.done_writing()
        assert (await refused(late))[1] == "UNAUTHENTICATED"


@pytest.mark.parametrize("path", [LOGIN, CHECK])
async def test_slow_anonymous_callers_are_evicted(path: str, monkeypatch: Any) -> None:
    monkeypatch.setattr(intake, "_ARRIVAL_S", 600.0)
    async with secured_node() as secured:
        slow = [secured.channel.stream_unary(path)() for _ in range(40)]
        await eventually(lambda: sum(one.done() for one in slow) == 24)
        health = health_pb2_grpc.HealthStub(secured.channel)
        assert (await health.Check(health_pb2.HealthCheckRequest())).status == SERVING
        assert {(await refused(one))[1] for one in slow if one.done()} == {"BUSY"}
        for one in slow:
            one.cancel()


async def test_an_anonymous_request_must_arrive_in_time(monkeypatch: Any) -> None:
    monkeypatch.setattr(intake, "_ARRIVAL_S", 0.05)
    async with secured_node() as secured:
        _, reason, _, message = await refused(secured.channel.stream_unary(LOGIN)(timeout=30))
        assert reason == "BUSY"
        assert "arrived too slowly" in message


async def test_health_watches_are_limited_but_leave_checks_alone(monkeypatch: Any) -> None:
    monkeypatch.setattr(intake, "_MAX_ANONYMOUS_BYTES", 4 * intake._CALL_BYTES)
    async with secured_node() as secured:
        health = health_pb2_grpc.HealthStub(secured.channel)
        request, watches = health_pb2.HealthCheckRequest(), []
        for _ in range(2):  # one connection gets half
            watches.append(health.Watch(request))
            assert (await watches[-1].read()).status == SERVING
        assert (await refused(health.Watch(request).read()))[1] == "BUSY"
        assert (await health.Check(request)).status == SERVING
        for one in watches:
            one.cancel()
