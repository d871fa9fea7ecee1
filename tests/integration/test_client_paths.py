"""Every public method of the client, through every path that it can take: on streams and by unary
calls, at the leader and through a follower, awaited and blocking; reads also where they may be
stale. The methods are found by looking, so a new one fails here until it has a sample call
(`tests/support/client_samples.py`)."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from coord.client import Client, Stale, TaskSpec
from coord.client.sync import client as sync
from coord.client.transport import channel
from coord.client.transport.discovery import Discovery
from coord.core.base.names import in_default
from coord.node.node import Node
from tests.integration.test_client_failover import configs
from tests.support import (  # noqa: F401 - they add their samples to the others
    identity_samples,
    primitive_samples,
    workflow_client_samples,
)
from tests.support.client_samples import PARTS, READS, SAMPLES, Cluster, Face
from tests.support.waiting import eventually

pytestmark = pytest.mark.integration


def methods() -> dict[str, inspect.Signature]:
    """Every public method of the client and its parts."""
    client = Client("127.0.0.1:1")
    owners = {"": client, **{f"{part}.": getattr(client, part) for part in PARTS}}
    return {
        f"{prefix}{name}": inspect.signature(member)
        for prefix, owner in owners.items()
        for name, member in inspect.getmembers(owner, inspect.ismethod)
        if not name.startswith("_")
    }


async def test_every_method_has_a_sample() -> None:
    found = methods()
    assert set(SAMPLES) == set(found)
    stale = {name for name, signature in found.items() if "stale" in signature.parameters}
    assert set(READS) == stale


@asynccontextmanager
async def three_nodes(directory: Path) -> AsyncIterator[Cluster]:
    nodes = {config.node_id: Node(config) for config in configs(directory)}
    try:
        await asyncio.gather(*(node.start() for node in nodes.values()))
        leads = [node.server.leadership for node in nodes.values()]
        await eventually(lambda: any(one.is_leader for one in leads), 20, "somebody leads")
        yield Cluster(nodes)
    finally:
        await asyncio.gather(*(node.stop() for node in nodes.values()))


@asynccontextmanager
async def face_of(node: Node, *, blocking: bool) -> AsyncIterator[Face]:
    made = (sync.Client if blocking else Client)(
        node.config.listen, timeout_ms=timedelta(seconds=15)
    )
    face = Face(made)
    try:
        yield face
    finally:
        await face.call("close")


async def prepare(cluster: Cluster) -> Cluster:
    """Something to read, on all nodes."""
    async with face_of(cluster.leader, blocking=False) as face:
        task_id = (await face.call("tasks.submit", "stale", b"x")).task_id
        await face.call("kv.put", "stale", "v")
        await face.call("topics.create", "stale")
        await face.call("limits.set", "stale", slots=1, by="user")
        await face.call("schedules.put", "stale", "@yearly", task=TaskSpec("stale"), paused=True)
        stale = workflow_client_samples.definition("stale")
        await face.call("workflows.start", stale, workflow_id="stale")
        await face.call("workflows.start", stale, workflow_id="finished")
        await face.call("workflows.cancel", "finished")
        await face.call("workflows.wait", "finished")
        assert await face.call("locks.acquire", "stale")
        states = [node.server.state_machine for node in cluster.nodes.values()]
        await eventually(lambda: all(host.state.locks.get(in_default("stale")) for host in states))
        # The lock ends with this session: the others read before or after that.
    settings: Any = {"kind": "worker", "session_ttl_ms": 3_600_000, "end_session": False}
    async with Client(cluster.leader.config.listen, **settings) as client:
        return Cluster(cluster.nodes, task_id, await client.open_session())


@pytest.mark.parametrize(
    ("kind", "role", "transport"),
    [
        ("async", "leader", "unary"),
        ("sync", "follower", "streams"),
        pytest.param("async", "leader", "streams", marks=pytest.mark.long),
        pytest.param("async", "follower", "unary", marks=pytest.mark.long),
        pytest.param("sync", "leader", "unary", marks=pytest.mark.long),
    ],
)
@pytest.mark.slow
async def test_every_method_through_every_path(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str, role: str, transport: str
) -> None:
    async with three_nodes(tmp_path) as bare:
        cluster = await prepare(bare)
        node, streams = getattr(cluster, role), transport == "streams"
        # Otherwise a client finds the leader by itself.
        monkeypatch.setattr(Discovery, "pick", lambda self: self.connection(node.config.listen))
        monkeypatch.setattr(channel, "MAX_CALL_BYTES", 256 * 1024 if streams else -1)
        async with face_of(node, blocking=kind == "sync") as face:
            face.uses_timedeltas = streams
            await call_everything(face, cluster)
            await read_stale(face, cluster)


async def call_everything(face: Face, cluster: Cluster) -> None:
    samples = {function: name for name, function in SAMPLES.items()}  # some are for several methods
    for function, name in samples.items():
        try:
            await function(face, cluster)
        except Exception as error:
            raise AssertionError(f"{name}: {type(error).__name__}: {error}") from error


async def read_stale(face: Face, cluster: Cluster) -> None:
    signatures = methods()
    for name, args in READS.items():
        things: dict[Any, Any] = {"TASK": cluster.task_id, "WORKER": cluster.worker}
        known = [things.get(arg, arg) for arg in args]
        stale = Stale()
        await face.call(name, *known, stale=stale)
        assert stale.applied_index > 0, name
        if "serializable" in signatures[name].parameters:
            await face.call(name, *known, serializable=True)
