"""Whatever reaches a node's port: it answers, says little, and goes on."""

from __future__ import annotations

import asyncio
import itertools
import random
import socket
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import grpc
import grpc.aio
import pytest
from google.protobuf.message import Message
from structlog.testing import capture_logs

from coord.common.ratelimit import BURST, INTERVAL_S
from coord.node.rpc.streams import calls as call_stream
from coord.pb import cluster_pb2, session_pb2, stream_pb2
from coord.pb import etcd_rpc_pb2 as etcd
from tests.support.garbage import STREAMS, UNARY_METHODS, code_of, garbage, methods
from tests.support.lone_node import LoneNode, lone_node
from tests.support.rpc import Stubs, local_node
from tests.support.virtual_time import now_s

pytestmark = pytest.mark.integration

MAX_SAID_BYTES = 6_000
KEYS = (
    *("coord-session", "coord-sequence", "coord-acked-below"),
    *("coord-max-stale-ms", "coord-forwarded", "coord-origin"),
)
VALUES = ("", "0", "1", "-1", "x", "9" * 400, "any", "1e3")


def any_metadata(rng: random.Random) -> tuple[tuple[str, str], ...]:
    return tuple((rng.choice(KEYS), rng.choice(VALUES)) for _ in range(rng.choice((0, 0, 1, 3))))


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LoneNode]:
    """One for all tests here: it has to stand all of them, and to say little of them together."""
    with lone_node(tmp_path_factory.mktemp("node")) as running:
        yield running


async def still_serves(node: LoneNode) -> None:
    """It took nothing amiss: it answers, and has said little, and no traceback."""
    assert node.running
    async with grpc.aio.insecure_channel(node.address) as channel:
        await Stubs(channel).kv.Put(etcd.PutRequest(key=b"k", value=b"v"), timeout=20)
    said = node.said()
    assert "Traceback" not in said, said[-4_000:]
    assert len(said) < MAX_SAID_BYTES, said[:4_000]


@pytest.mark.slow
@pytest.mark.parametrize("count", [6, pytest.param(25, marks=pytest.mark.long)])
async def test_garbage_to_every_method(node: LoneNode, count: int) -> None:
    """Some of these calls wait, so all have a short deadline."""
    rng = random.Random(1)
    async with grpc.aio.insecure_channel(node.address) as channel:
        for path, kind in UNARY_METHODS.items():
            method = channel.unary_unary(path)
            calls = [
                method(garbage(rng, kind), timeout=1.0, metadata=any_metadata(rng))
                for _ in range(count)
            ]
            codes = await asyncio.gather(*map(code_of, calls))
            assert grpc.StatusCode.INTERNAL not in codes, path
            assert grpc.StatusCode.UNKNOWN not in codes, path
        assert await code_of(channel.unary_unary("/x/Y")(b"")) is grpc.StatusCode.UNIMPLEMENTED
    await still_serves(node)


async def send(channel: grpc.aio.Channel, path: str, parts: list[bytes], end: str) -> None:
    stream: Any = channel.stream_stream(path)()
    ends = (grpc.aio.AioRpcError, asyncio.CancelledError, asyncio.InvalidStateError, TimeoutError)
    with suppress(*ends):
        for part in parts:
            await stream.write(part)
        if end == "cancel":
            stream.cancel()
        elif end == "done":
            await stream.done_writing()
            async with asyncio.timeout(0.5):
                while await stream.read() is not grpc.aio.EOF:
                    continue
    stream.cancel()


@pytest.mark.parametrize("path", STREAMS)
async def test_garbage_on_streams(node: LoneNode, path: str) -> None:
    rng, kind = random.Random(2), methods()[path]
    cases = [
        ([garbage(rng, kind) for _ in range(rng.randint(0, 4))], end)
        for end in ("cancel", "done", "leave") * 20
    ]
    async with grpc.aio.insecure_channel(node.address) as channel:
        await asyncio.gather(*(send(channel, path, *case) for case in cases))
    await still_serves(node)


@pytest.mark.parametrize("count", [4, pytest.param(15, marks=pytest.mark.long)])
async def test_garbage_in_calls_on_a_stream(node: LoneNode, count: int) -> None:
    rng, numbers = random.Random(3), itertools.count(1)

    def batch(path: str, kind: type[Message]) -> bytes:
        calls = [
            stream_pb2.StreamCall(
                id=next(numbers),
                method=path,
                request=garbage(rng, kind),
                timeout_ms=500,
                metadata=dict(any_metadata(rng)),
            )
            for _ in range(count)
        ]
        return stream_pb2.CallBatch(calls=calls).SerializeToString()

    async with grpc.aio.insecure_channel(node.address) as channel:
        stream: Any = channel.stream_stream(call_stream.PATH)()
        for path, kind in UNARY_METHODS.items():
            await stream.write(batch(path, kind))
        sent, answered = next(numbers) - 1, 0
        async with asyncio.timeout(60):
            while answered < sent:
                answers = stream_pb2.AnswerBatch.FromString(await stream.read()).answers
                for answer in answers:
                    assert answer.failure.code not in (2, 13), answer.failure.message
                answered += len(answers)
        await stream.done_writing()
    await still_serves(node)


ENDLESS_POLLS = {
    "NodeStatus": cluster_pb2.NodeStatusRequest(after_term=10**9, wait_ms=60_000),
    "NodeDigest": cluster_pb2.NodeDigestRequest(min_applied_index=10**9, wait_ms=60_000),
}


@pytest.mark.parametrize("name", ENDLESS_POLLS)
async def test_a_poll_on_a_stream_ends_at_its_deadline(node: LoneNode, name: str) -> None:
    """gRPC cancels a unary call at its deadline. On a stream, the handler must end by itself."""
    request = ENDLESS_POLLS[name].SerializeToString()
    call = stream_pb2.StreamCall(
        id=1, method=f"/coord.v1.Cluster/{name}", request=request, timeout_ms=100
    )
    async with grpc.aio.insecure_channel(node.address) as channel, asyncio.timeout(20):
        stream: Any = channel.stream_stream(call_stream.PATH)()
        await stream.write(stream_pb2.CallBatch(calls=[call]).SerializeToString())
        (answer,) = stream_pb2.AnswerBatch.FromString(await stream.read()).answers
    assert answer.response


async def test_garbage_to_the_services_of_grpc(node: LoneNode) -> None:
    """Health and reflection come from a library, which writes a traceback for each."""
    broken = [b"\xff\xff", b"\n\x05abc", b""]
    refused = grpc.StatusCode.INVALID_ARGUMENT
    async with grpc.aio.insecure_channel(node.address) as channel:
        for raw in broken * 3:
            check = channel.unary_unary("/grpc.health.v1.Health/Check")(raw, timeout=5.0)
            assert await code_of(check) is (refused if raw else grpc.StatusCode.OK)
            watch: Any = channel.unary_stream("/grpc.health.v1.Health/Watch")(raw, timeout=5.0)
            assert (await code_of(watch.read()) is refused) is bool(raw)
            watch.cancel()
            path = "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo"
            ask: Any = channel.stream_stream(path)(timeout=5.0)
            await ask.write(raw)
            assert (await code_of(ask.read()) is refused) is bool(raw)
            ask.cancel()
    await still_serves(node)


async def test_a_bug_that_anybody_can_hit_does_not_fill_the_log(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def broken(*_: object, **__: object) -> None:
        raise RuntimeError("a bug")

    monkeypatch.setattr("coord.node.rpc.services.sessions.page_limit", broken)
    began_s = now_s()
    with capture_logs() as entries:
        async with local_node() as running:
            for _ in range(100):
                listing = running.stubs.sessions.List(session_pb2.ListSessionsRequest())
                assert await code_of(listing) is grpc.StatusCode.INTERNAL
    logged = [entry["event"] for entry in entries].count("call.failed")
    assert 1 <= logged <= BURST + (now_s() - began_s) / INTERVAL_S


async def test_bytes_that_are_no_http(node: LoneNode) -> None:
    host, _, port = node.address.rpartition(":")
    source = random.Random(7)
    for _ in range(300):
        with socket.create_connection((host, int(port))) as connection:
            connection.sendall(source.randbytes(source.choice((1, 24, 400))))
    await still_serves(node)


@pytest.mark.slow
async def test_connections_that_break(node: LoneNode) -> None:
    for number in range(60):
        channel = grpc.aio.insecure_channel(node.address, options=[("grpc.n", number)])
        stream: Any = channel.stream_stream(STREAMS[number % 2])()
        with suppress(grpc.aio.AioRpcError):
            await stream.write(b"")
        waiting = asyncio.ensure_future(code_of(channel.unary_unary("/coord.v1.Tasks/Wait")(b"")))
        await channel.close()
        waiting.cancel()
    await still_serves(node)


@pytest.mark.slow
async def test_messages_that_are_too_large(node: LoneNode) -> None:
    large = bytes(12 * 1024 * 1024)
    async with grpc.aio.insecure_channel(node.address) as channel:
        for _ in range(3):
            put = channel.unary_unary("/etcdserverpb.KV/Put")
            assert await code_of(put(large)) is grpc.StatusCode.RESOURCE_EXHAUSTED
            for path in STREAMS:
                await send(channel, path, [large], "done")
    await still_serves(node)
