"""No gRPC call may leave a reference cycle in a node, however it ends.

A node never frees a cycle that was alive when it froze its objects (`coord.node.runtime.gc`), and
that can happen during any call. So three real nodes run without their collector, and each test ends
by asking them for the cycles that have become garbage. The methods come from the proto files: a new
one fails here until `tests.ageing.grpc_samples` has a request for it."""

from __future__ import annotations

import asyncio
import platform
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any

import grpc.aio
import pytest

from coord.client import Client, CoordError
from coord.node.codec.row import PROTO_METHODS
from coord.node.rpc.streams.calls import PATH as CALLS
from coord.pb import stream_pb2, topic_pb2
from tests.ageing import grpc_samples as samples
from tests.ageing.grpc_samples import HOUR_MS, Request
from tests.ageing.processes import ProbedNode, Processes, assert_none, until
from tests.support.cycles import without_collector
from tests.support.secured import Person, secured_node

pytestmark = [pytest.mark.integration, pytest.mark.slow]

STREAMS = {path for path, method in PROTO_METHODS.items() if method.server_streaming}
UNARY = PROTO_METHODS.keys() - STREAMS
STANDARD = (
    "/grpc.health.v1.Health/Check",
    "/grpc.health.v1.Health/Watch",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
)
SERVES = "_handle_exceptions"  # the coroutine in which gRPC serves a call
MERGES = "MergedCalls._read"  # a follower's own stream to a leader, which stays open
ALREADY_ENDED = (grpc.aio.AioRpcError, asyncio.InvalidStateError)
MALFORMED = b"\xff"

through_each_node = pytest.mark.parametrize("role", ["leader", "follower"])


@dataclass
class Cluster:
    nodes: list[ProbedNode]  # the leader first
    answered: list[Request] = field(default_factory=list)
    first_cycles: Counter[str] = field(default_factory=Counter)  # left by those requests

    @property
    def leader(self) -> ProbedNode:
        return self.nodes[0]

    @property
    def follower(self) -> ProbedNode:
        return self.nodes[1]

    def client(self) -> Client:
        addresses = [node.listen for node in self.nodes]
        return Client(addresses, timeout_ms=60_000, session_ttl_ms=HOUR_MS)

    async def find_leader(self) -> None:
        async with self.client() as client:
            await client.kv.put("up", "1")
            leader = (await client.cluster.status()).leader
            for node in self.nodes:
                await until(lambda node=node: follows(client, node, leader))
        self.nodes.sort(key=lambda node: node.node_id != leader)

    async def cycles(self) -> Counter[str]:
        """Wait until all calls have ended. Return the cycles that are new since the last time."""

        async def is_idle() -> bool:
            tasks = [await node.process.ask("tasks") for node in self.nodes]
            return sum(one.get(SERVES, 0) - one.get(MERGES, 0) for one in tasks) == 0

        await until(is_idle)
        return sum([await node.cycles() for node in self.nodes], Counter())


async def follows(client: Client, node: ProbedNode, leader: str) -> bool:
    try:
        return (await client.cluster.node_status(node.listen)).leader == leader
    except CoordError:
        return False


@pytest.fixture(scope="module")
def started(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    async def prepare(cluster: Cluster) -> None:
        await cluster.find_leader()
        for node in cluster.nodes:
            await node.process.ask("stop_collector")
        cluster.answered = await samples.answered_requests(cluster.leader, cluster.follower)
        cluster.first_cycles = await cluster.cycles()

    with Processes(tmp_path_factory.mktemp("nodes")) as processes:
        cluster = Cluster(processes.start_nodes(3, election_timeout_ms=5_000))
        asyncio.run(prepare(cluster))
        yield cluster


@pytest.fixture
async def cluster(started: Cluster) -> Cluster:
    await started.find_leader()
    return started


def start(channel: Any, sent: Request, **options: Any) -> Any:
    return channel.unary_unary(sent[0])(sent[1].SerializeToString(), **options)


async def ended(*calls: Any) -> list[grpc.StatusCode]:
    return [await call.code() for call in calls]


async def on_a_stream(channel: Any, requests: list[Request], **options: Any) -> Any:
    """Start calls on a call stream, and return the stream."""
    stream = channel.stream_stream(CALLS)()
    calls = [
        {"id": number, "method": path, "request": message.SerializeToString(), **options}
        for number, (path, message) in enumerate(requests, start=1)
    ]
    await stream.write(stream_pb2.CallBatch(calls=calls).SerializeToString())
    return stream


async def read_to_the_end(stream: Any) -> None:
    with suppress(grpc.aio.AioRpcError):
        while await stream.read() is not grpc.aio.EOF:
            pass


def repeatable(requests: list[Request]) -> list[Request]:
    """Return the last request of each method, changed so that it is executed again and does not
    wait. Two are left out, which would change the cluster that the tests share."""
    found = []
    for path, recorded in dict(requests).items():
        message = type(recorded).FromString(recorded.SerializeToString())
        for name in {"header", "wait_ms"} & set(message.DESCRIPTOR.fields_by_name):
            message.ClearField(name)
        if not path.endswith(("/AddMember", "/TransferLeader")):
            found.append((path, message))
    return found


async def test_every_method_has_a_sample(cluster: Cluster) -> None:
    missing = UNARY - {path for path, _ in cluster.answered}
    assert missing == samples.NEVER_ANSWERED, f"no sample for {missing - samples.NEVER_ANSWERED}"
    async with cluster.client() as client, cluster.leader.channel() as channel:
        assert {path for path, _ in await samples.stream_requests(client)} == STREAMS
        waiting = {path for path, _ in await samples.waiting_requests(client, client, channel)}
    waiting.add("/coord.v1.Locks/Enter")  # its task waits, not the call
    assert waiting >= {
        path for path in UNARY if "wait_ms" in PROTO_METHODS[path].input_type.fields_by_name
    }


async def test_answered_calls(cluster: Cluster) -> None:
    assert_none(cluster.first_cycles)


@through_each_node
@pytest.mark.parametrize("namespace", ["default", "empty"])
async def test_repeated_calls(cluster: Cluster, role: str, namespace: str) -> None:
    """Many of these fail, because their task or lock has ended, or is in another namespace."""
    requests, metadata = repeatable(cluster.answered), {"coord-namespace": namespace}
    async with getattr(cluster, role).channel() as channel:
        options = {"metadata": tuple(metadata.items()), "timeout": 1}
        await ended(*(start(channel, one, **options) for one in requests))
        stream = await on_a_stream(channel, requests, metadata=metadata, timeout_ms=1_000)
        await stream.write(stream_pb2.CallBatch(cancelled=range(len(requests))).SerializeToString())
        await stream.done_writing()
        await read_to_the_end(stream)
    assert_none(await cluster.cycles())


@through_each_node
async def test_malformed_requests(cluster: Cluster, role: str) -> None:
    async with getattr(cluster, role).channel() as channel:
        paths = [*PROTO_METHODS, *STANDARD, "/coord.v1.Tasks/Unknown"]
        codes = await ended(*(channel.unary_unary(path)(MALFORMED) for path in paths))
    assert grpc.StatusCode.OK not in codes
    assert_none(await cluster.cycles())


async def test_calls_that_are_cancelled_before_their_request_arrives(cluster: Cluster) -> None:
    node = cluster.follower
    async with node.channel() as channel:
        calls = [channel.stream_stream(path)() for path in (*PROTO_METHODS, *STANDARD)]
        await has_calls(node, len(PROTO_METHODS) - 10)  # requests without credentials time out
        for call in calls:
            call.cancel()
    assert_none(await cluster.cycles())


async def has_calls(node: ProbedNode, count: int) -> None:
    async def has_enough() -> bool:
        return (await node.process.ask("tasks")).get(SERVES, 0) >= count

    await until(has_enough)


@through_each_node
async def test_calls_that_are_cancelled_while_the_other_nodes_hang(cluster: Cluster, role: str):
    """A leader then waits for a quorum, and a follower for the leader's response."""
    node, requests = getattr(cluster, role), repeatable(cluster.answered)
    first, second = (other.process for other in cluster.nodes if other is not node)
    async with cluster.client() as client, node.channel() as channel:
        streams = await opened_streams(client, channel)
        with first.paused(), second.paused():
            calls = [start(channel, one) for one in requests]
            calls += [await on_a_stream(channel, requests), *streams.values()]
            for path, message in samples.LATER_MESSAGES:
                with suppress(*ALREADY_ENDED):
                    await streams[path].write(message.SerializeToString())
            await samples.answer(channel, samples.request("Cluster/NodeStatus"))
            for call in calls:
                call.cancel()
            await samples.answer(channel, samples.request("Cluster/NodeStatus"))
    await cluster.find_leader()
    assert_none(await cluster.cycles())


@through_each_node
@pytest.mark.parametrize("ending", ["cancelled", "deadline", "waited", "new leader"])
async def test_calls_that_wait(cluster: Cluster, role: str, ending: str) -> None:
    node = getattr(cluster, role)
    async with cluster.client() as client, cluster.client() as other, node.channel() as channel:
        requests = await samples.waiting_requests(client, other, channel)
        if ending == "waited":
            requests = [one for one in requests if hasattr(one[1], "wait_ms")]
            for _, message in requests:
                message.wait_ms = 100
        calls = [
            start(channel, one, timeout=0.3 if ending == "deadline" else None) for one in requests
        ]
        if ending in ("deadline", "waited"):
            await ended(*calls)
        else:
            await has_calls(node, len(calls))
            await client.kv.put("later", "1")
            assert [
                path for (path, _), call in zip(requests, calls, strict=True) if call.done()
            ] == []
        if ending == "new leader":
            await client.cluster.transfer_leader(cluster.nodes[2].node_id)
            await cluster.find_leader()
    assert_none(await cluster.cycles())


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs glibc")
async def test_a_follower_frees_cancelled_calls(cluster: Cluster) -> None:
    async with cluster.client() as client:
        await client.topics.create("quiet")
    calls, sizes = 250, []
    request = topic_pb2.ReadTopicRequest(topic="quiet", wait_ms=20_000).SerializeToString()
    async with cluster.follower.channel() as channel:
        for _ in range(7):
            sent = [channel.unary_unary("/coord.v1.Topics/Read")(request) for _ in range(calls)]
            await has_calls(cluster.leader, calls)
            for call in sent:
                assert call.cancel()
            assert_none(await cluster.cycles())
            sizes.append(await cluster.follower.process.ask("allocated"))
    growth = sorted(after - before for before, after in pairwise(sizes[1:]))
    assert growth[2] < calls * 600, growth  # the median; a cancelled unary call leaks 1,100 bytes


async def opened_streams(client: Client, channel: Any) -> dict[str, Any]:
    streams = {}
    for path, message in await samples.stream_requests(client):
        stream = streams[path] = channel.stream_stream(path)()
        await stream.write(message.SerializeToString())
        if not PROTO_METHODS[path].client_streaming:
            await stream.done_writing()
        assert await stream.read() is not grpc.aio.EOF
    return streams


@through_each_node
@pytest.mark.parametrize("ending", ["cancelled", "half-closed", "malformed", "new leader"])
async def test_streams(cluster: Cluster, role: str, ending: str) -> None:
    async with cluster.client() as client, getattr(cluster, role).channel() as channel:
        streams = await opened_streams(client, channel)
        for stream in streams.values():
            with suppress(*ALREADY_ENDED):
                if ending == "half-closed":
                    await stream.done_writing()
                elif ending == "malformed":
                    await stream.write(MALFORMED)
        if ending == "new leader":
            await client.cluster.transfer_leader(cluster.nodes[2].node_id)
            await cluster.find_leader()
        await client.kv.put("later", "1")
    assert_none(await cluster.cycles())


@pytest.mark.parametrize(
    ("leak", "member"),
    [
        ("callback on the context", "_ServicerContext"),
        ("relayed stream keeps its task", "_RelayedStream"),
    ],
)
async def test_planted_cycles_are_found(cluster: Cluster, leak: str, member: str) -> None:
    async def is_found() -> bool:
        return any(member in one for one in await cluster.cycles())

    await cluster.follower.process.ask("plant", leak)
    try:
        async with cluster.client() as client, cluster.follower.channel() as channel:
            await client.kv.put("planted", bytes(8_000))
            await samples.answer(channel, samples.request("/etcdserverpb.KV/Range", key=b"planted"))
            await opened_streams(client, channel)
        await until(is_found)
    finally:
        await cluster.follower.process.ask("plant", "")
        await cluster.cycles()


async def test_calls_that_a_secured_node_refuses() -> None:
    """This node runs in the test's process, so only the product's own objects are looked for."""
    async with secured_node() as secured:
        callers = [secured.stranger, Person(secured.channel, "wrong"), await secured.person("ada")]
        with without_collector() as leaked:
            for caller in callers:
                send = secured.channel.unary_unary
                await ended(
                    *(send(path)(b"", metadata=caller.metadata, timeout=5) for path in UNARY)
                )
            for caller in callers[:2]:
                send = secured.channel.stream_stream
                await ended(*(send(path)(metadata=caller.metadata) for path in STREAMS))
            await secured.admin.open_session()
            assert leaked() == set()
