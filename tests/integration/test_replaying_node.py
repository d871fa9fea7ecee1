"""Nodes that have applied only the beginning of their log answer nothing from that state.

The methods come from the protobuf descriptors, so a new one is covered without a change here."""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import grpc
import grpc.aio
import pytest
from cryptography import x509
from grpc_health.v1 import health_pb2, health_pb2_grpc

from coord.client import Client, NoLeaderError, Stale, TooStaleError
from coord.core.auth.queries import guarded
from coord.node.codec.row import PROTO_METHODS
from coord.node.config import load_config
from coord.node.exporting import make_exporter
from coord.node.node import Node
from coord.node.provision.cluster import create
from coord.node.provision.layout import ClusterPlan, NodePlan
from coord.node.rpc.status import DETAILS_KEY, reason_in
from coord.pb import stream_pb2
from coord.replication.engine.pysyncobj import HardenedEngine
from coord.security.channels import Pem, Security, aio_channel
from coord.security.credentials import load_credentials
from tests.support.disk_nodes import DiskNodes
from tests.support.intruders import ask, attempt
from tests.support.ports import free_ports
from tests.support.rpc import refused
from tests.support.secured import ADMIN, Person, authorization
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow

CALLS = "/coord.v1.Stream/Calls"
ABOUT_THE_NODE = {
    "/coord.v1.Auth/GetRoots",
    "/coord.v1.Cluster/Diagnose",
    "/coord.v1.Cluster/NodeDigest",
    "/coord.v1.Cluster/NodeStatus",
    "/coord.v1.Cluster/Status",
    "/etcdserverpb.Maintenance/Status",
}
# Clients of every release retry these reasons.
OUTAGE = {"NO_LEADER", "NOT_LEADER"}


class Replay:
    """Keeps every node in this process from applying entries after `limit`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.limit: float = math.inf
        end_of_slice = HardenedEngine._end_of_slice
        monkeypatch.setattr(
            HardenedEngine, "_end_of_slice", lambda *args: min(end_of_slice(*args), self.limit)
        )


@pytest.fixture
def replay(monkeypatch: pytest.MonkeyPatch) -> Replay:
    return Replay(monkeypatch)


def applied(node: Node) -> int:
    return node.server.replicator.status().applied_index


async def leader_of(nodes: DiskNodes) -> Node:
    def leaders() -> list[Node]:
        return [one for one in nodes.nodes.values() if one.server.leadership.is_leader]

    await eventually(leaders)
    return leaders()[0]


async def restart(nodes: DiskNodes, replay: Replay, limit: int) -> None:
    """Restart all nodes, and let them elect a leader and apply their logs up to `limit`."""
    await nodes.stop()
    replay.limit = limit
    await nodes.start()
    await eventually(lambda: all(applied(one) == limit for one in nodes.nodes.values()))


async def finish_replay(node: Node, replay: Replay, calls: asyncio.Future[Any], count: int) -> None:
    """Let the replay continue once `count` calls wait for it."""
    await eventually(lambda: calls.done() or len(node.server.leadership._waiting) >= count)
    replay.limit = math.inf


@asynccontextmanager
async def channel_to(node: Node) -> AsyncIterator[grpc.aio.Channel]:
    async with aio_channel(f"127.0.0.1:{node.server.port}") as channel:
        yield channel


def reason_of(error: grpc.aio.AioRpcError) -> str:
    details: Any = dict(tuple(error.trailing_metadata())).get(DETAILS_KEY, b"")
    return reason_in(details) or error.code().name


async def outcome(channel: grpc.aio.Channel, path: str, *metadata: tuple[str, str]) -> str:
    """Return "OK", or the reason for which an empty request fails."""
    call = channel.stream_stream(path)(iter([b""]), metadata=metadata, timeout=20)
    try:
        await call.read()
    except grpc.aio.AioRpcError as error:
        return reason_of(error)
    call.cancel()
    return "OK"


async def outcomes_on_a_stream(channel: grpc.aio.Channel, paths: list[str]) -> dict[str, str]:
    calls = [stream_pb2.StreamCall(id=n, method=path) for n, path in enumerate(paths, start=1)]
    batch = stream_pb2.CallBatch(calls=calls).SerializeToString()
    stream = channel.stream_stream(CALLS, None, stream_pb2.AnswerBatch.FromString)
    found = {}
    try:
        async for answers in stream(iter([batch]), timeout=20):
            for one in answers.answers:
                found[paths[one.id - 1]] = reason_in(one.failure.details) or "OK"
    except grpc.aio.AioRpcError as error:
        return dict.fromkeys(paths, reason_of(error)) | found
    return found


async def answered(channel: grpc.aio.Channel) -> AsyncIterator[tuple[str, dict[str, str]]]:
    """Call every method in each way. Yield the outcomes that do not look like an outage."""
    paths = [path for path in PROTO_METHODS if path != CALLS]
    unary = [path for path in paths if not PROTO_METHODS[path].server_streaming]

    async def alone(*metadata: tuple[str, str]) -> dict[str, str]:
        found = await asyncio.gather(*(outcome(channel, path, *metadata) for path in paths))
        return dict(zip(paths, found, strict=True))

    for way, call_all in (
        ("stale", lambda: alone(("coord-max-stale-ms", "any"))),
        ("alone", alone),
        ("on a stream", lambda: outcomes_on_a_stream(channel, unary)),
    ):
        found = await call_all()
        assert found.keys() >= set(unary)
        yield way, {path: reason for path, reason in found.items() if reason not in OUTAGE}


async def health_of(channel: grpc.aio.Channel) -> int:
    check = health_pb2_grpc.HealthStub(channel).Check
    return int((await check(health_pb2.HealthCheckRequest())).status)


async def metrics_of(node: Node) -> bytes:
    exporter = make_exporter(node.config, node.server, lambda: True)
    running = asyncio.create_task(exporter.run())
    try:
        return await exporter.scrape()
    finally:
        running.cancel()
        await asyncio.wait([running])


async def test_every_method_looks_like_an_outage(tmp_path: Path, replay: Replay) -> None:
    settings = {"leader_wait_ms": 20, "election_timeout_ms": 3_000}
    async with DiskNodes(tmp_path, 2, **settings) as nodes, nodes.client() as client:
        await nodes.serving()
        await client.kv.put("k", "old")
        limit = applied(await leader_of(nodes))
        await client.kv.put("k", "new")
        await restart(nodes, replay, limit)

        for node in nodes.nodes.values():
            async with channel_to(node) as channel:
                async for way, found in answered(channel):
                    assert found == dict.fromkeys(ABOUT_THE_NODE, "OK"), way
                assert await health_of(channel) == health_pb2.HealthCheckResponse.NOT_SERVING
            assert b"\ncoord_keys " not in await metrics_of(node)
            assert node._why_not_ready()
        with pytest.raises(TooStaleError):
            await client.kv.get("k", stale=Stale(max_ms=60_000))
        with pytest.raises(NoLeaderError):
            await client.kv.get("k", serializable=True, timeout_ms=1_000)

        replay.limit = math.inf
        for node_id, node in nodes.nodes.items():
            async with nodes.client(node_id) as near, channel_to(node) as channel:
                assert (await near.kv.get("k", stale=Stale())).value == b"new"
                await eventually(lambda node=node: node.server.leadership.has_caught_up)
                await node.server._health.settle()
                assert await health_of(channel) == health_pb2.HealthCheckResponse.SERVING
        assert b"\ncoord_keys 1" in await metrics_of(await leader_of(nodes))


async def test_waiting_calls_are_authenticated_by_the_complete_state(
    tmp_path: Path, replay: Replay
) -> None:
    """The cluster has no rules at the first limit, and the token is valid at the second."""
    async with DiskNodes(tmp_path, leader_wait_ms=30_000) as nodes:
        await nodes.serving()
        node = nodes.nodes["n1"]
        limits = [applied(node)]
        await node.server._send_first_token(ADMIN.secret_hash)
        assert guarded(node.server.state_machine.state)
        async with channel_to(node) as channel:
            admin = Person(channel, ADMIN)
            revoked, token_id = await admin.create_token()
            limits.append(applied(node))
            await ask(admin, "Auth/RevokeToken", id=token_id)

        for limit in limits:
            await restart(nodes, replay, limit)
            node = nodes.nodes["n1"]
            async with channel_to(node) as channel:
                calls = asyncio.gather(
                    outcome(channel, "/coord.v1.Auth/WhoAmI", authorization(revoked)),
                    outcome(channel, "/etcdserverpb.Watch/Watch", authorization(revoked)),
                    outcome(channel, "/coord.v1.Tasks/ListQueues", authorization(ADMIN)),
                )
                await finish_replay(node, replay, calls, 3)
                *with_revoked, with_valid = await calls
                # A node calls a token invalid only if a leader confirms its state in time.
                assert set(with_revoked) <= {"UNAUTHENTICATED", "NO_LEADER"}
                assert with_valid == "OK"


async def test_a_certificate_that_the_log_revokes_is_not_accepted(
    tmp_path: Path, replay: Replay
) -> None:
    plan = ClusterPlan(
        "c", (NodePlan("n1", "127.0.0.1", *free_ports(2)),), client_certificates=True
    )
    files = create(tmp_path, plan)
    settings = {"shutdown_grace_ms": 0, "bootstrap_wait_ms": 0, "leader_wait_ms": 30_000}
    config = load_config(settings, files.configuration_of("n1"))
    ann = load_credentials(files.certify_user("ann"))
    serial = x509.load_pem_x509_certificate(ann.certificate).serial_number
    async with AsyncExitStack() as stack:
        node = Node(config)
        await node.start()
        stack.push_async_callback(node.stop)
        async with Client(credentials=files.credentials, use_session=False) as admin:
            await admin.auth.put_user("ann", roles=["admin"])
            limit = applied(node)
            await admin.auth.revoke_certificate(f"{serial:x}")
        await node.stop()

        replay.limit, node = limit, Node(config)
        await node.start()
        stack.push_async_callback(node.stop)
        await eventually(lambda: applied(node) == limit)
        security = Security(Pem(roots=ann.roots, certificate=ann.certificate, key=ann.key))
        channel = await stack.enter_async_context(aio_channel(config.advertise, (), security))
        path = "/coord.v1.Tasks/ListQueues"
        calls = asyncio.gather(outcome(channel, path), outcomes_on_a_stream(channel, [path]))
        await finish_replay(node, replay, calls, 2)
        assert await calls == ["UNAUTHENTICATED", {path: "UNAUTHENTICATED"}]


async def test_a_new_leader_applies_its_predecessors_entries_before_it_refuses_a_call(
    tmp_path: Path, replay: Replay
) -> None:
    settings = {"leader_wait_ms": 20, "election_timeout_ms": 3_000, "transfer_timeout_ms": 20_000}
    async with DiskNodes(tmp_path, 2, **settings) as nodes:
        await nodes.serving()
        async with nodes.client() as client:
            await client.kv.put("k", "v")
        old = await leader_of(nodes)
        (new,) = (one for one in nodes.nodes.values() if one is not old)
        await eventually(lambda: new.server.leadership.has_caught_up)
        replay.limit = old.server.replicator.status().last_log_index
        await old.server.replicator.transfer_leadership()
        async with channel_to(new) as channel:
            # Without a session, a claim is refused before it reaches the log.
            claim = ask(Person(channel), "Tasks/Claim", queues=["q"], max_tasks=1)
            assert (await refused(claim))[1] == "NO_LEADER"
            stale = await attempt(Person(channel), "KV/Range", key=b"k", serializable=True)
            assert stale.reason == "", "it has caught up once, so stale reads continue"
        for node in [*nodes.nodes.values()] * 2:
            node.ask_to_stop()  # twice, so that neither waits for a transfer


async def test_a_follower_catches_up_with_what_it_missed_in_the_same_term(
    tmp_path: Path, replay: Replay
) -> None:
    async with DiskNodes(tmp_path, 3, leader_wait_ms=20, election_timeout_ms=3_000) as nodes:
        await nodes.serving()
        leader = await leader_of(nodes)
        follower_id = next(one for one, node in nodes.nodes.items() if node is not leader)
        async with nodes.client(leader.config.node_id) as client:
            await client.kv.put("k", "old")
            limit = applied(leader)
            await nodes.stop(follower_id)
            await client.kv.put("k", "new")
        replay.limit = limit
        await nodes.start(follower_id)
        follower = nodes.nodes[follower_id]
        await eventually(lambda: applied(follower) == limit)
        async with channel_to(follower) as channel:
            assert await outcome(channel, "/etcdserverpb.Watch/Watch") == "NO_LEADER"
            replay.limit = math.inf
            await eventually(lambda: follower.server.leadership.has_caught_up)
            read = await ask(Person(channel), "KV/Range", key=b"k", serializable=True)
            assert read.kvs[0].value == b"new"


async def test_a_node_without_a_quorum_reports_no_leader(tmp_path: Path) -> None:
    async with DiskNodes(tmp_path, 2, leader_wait_ms=20) as nodes:
        await nodes.serving()
        async with nodes.client() as client:
            await client.kv.put("k", "v")
        await nodes.stop()
        await nodes.start("n1")
        async with channel_to(nodes.nodes["n1"]) as channel:
            read = await attempt(Person(channel), "KV/Range", key=b"k", serializable=True)
        assert read.reason == "NO_LEADER"
        assert "lost its quorum" in read.text
