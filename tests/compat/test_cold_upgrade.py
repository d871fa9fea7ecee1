"""A node of this build on a directory below the lowest level, where the upgrade cannot proceed."""

from __future__ import annotations

import asyncio
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest
import structlog

from coord.client import NoLeaderError
from coord.localcluster.launch import node_command, node_environment
from coord.node.node import CannotStartError, Node
from tests.compat.cluster_recorder import node_settings
from tests.compat.test_released_clusters import (
    Cluster,
    config_of,
    facts,
    folder,
    on_releases,
    serving,
)
from tests.compat.test_released_data import Clocks, Facts
from tests.support.backups import Nodes
from tests.support.disk_nodes import files_in
from tests.support.old_build import Build
from tests.support.ports import free_ports
from tests.support.waiting import eventually

__all__ = ["facts", "folder"]
pytestmark = pytest.mark.slow


def data_of(folder: Path) -> dict[object, bytes]:
    """Return the format, the snapshots and the values of all nodes."""
    files = files_in(folder).items()
    kept = ("IDENTITY", ".snapshot", ".db", ".keys", ".values")
    return {name: content for name, content in files if str(name).endswith(kept)}


def reports(logged: list) -> list[str]:
    return [one["why"] for one in logged if one["event"] == "node.not_upgraded"]


@on_releases("0.1.0", "0.4.0", until="0.8.0")
async def test_nodes_beside_an_older_one_change_no_data_until_it_is_stopped(
    facts: Facts, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """n2 announces the level of the release. n1 and n3 would be a majority without it."""
    before, ports, clocks = data_of(folder), free_ports(6), Clocks(facts["wall_ns"])
    nodes = Nodes(folder, 0, clocks.hardware)
    nodes.endpoints = [config_of(folder, facts, "n1", ports).listen]
    cluster = Cluster(folder, facts, nodes, clocks, ports)
    async with AsyncExitStack() as stack:
        logged = stack.enter_context(structlog.testing.capture_logs())
        stack.push_async_callback(nodes.stop)
        with monkeypatch.context() as patch:
            patch.setattr("coord.node.node.HIGHEST_LEVEL", facts["level"])
            patch.setattr("coord.node.node.LOWEST_LEVEL", 0)
            await cluster.start("n2")
        await cluster.start("n1")
        await eventually(lambda: reports(logged), 60)
        assert "on n2 is too old" in reports(logged)[0]
        await cluster.start("n3")
        client = await stack.enter_async_context(cluster.connect())
        with pytest.raises(NoLeaderError, match="stop all nodes and start the new release on each"):
            await client.kv.get("kept", timeout_ms=3_000)
        older, *new = nodes.running
        assert [one.server.leadership.leader_id for one in new] == [None, None]
        assert data_of(folder) == before
        await nodes.stop(older)
        assert (await client.kv.get("last")).value == b"after the snapshot"


@contextmanager
def running(build: Build, folder: Path, node_id: str, ports: list[int]) -> Iterator[None]:
    settings = node_settings(folder, node_id, ports).items()
    environment = node_environment({**os.environ, **build.variables})
    environment |= {f"COORD_{name.upper()}": value for name, value in settings}
    with subprocess.Popen(
        node_command(folder / node_id / "coord.toml"), env=environment
    ) as process:
        try:
            yield
        finally:
            process.kill()


@pytest.mark.parametrize("release", ["0.8.0"])
async def test_one_node_does_not_raise_the_level_of_the_last_release(
    old: Build, facts: Facts, folder: Path
) -> None:
    """The last release runs on n2 and n3, below its own level."""
    ports, nodes = free_ports(6), Nodes(folder, 0, None)
    new = Node(config_of(folder, facts, "n1", ports))
    nodes.endpoints = [config_of(folder, facts, one, ports).listen for one in ("n2", "n3")]
    async with AsyncExitStack() as stack:
        logged = stack.enter_context(structlog.testing.capture_logs())
        for node_id in ("n2", "n3"):
            stack.enter_context(running(old, folder, node_id, ports))
        client = await stack.enter_async_context(
            Cluster(folder, facts, nodes, None, ports).connect()
        )
        await client.kv.put("before", b"")
        await new.start()
        stack.push_async_callback(new.stop)
        await eventually(lambda: reports(logged), 60)
        assert "`coord cluster level raise`" in reports(logged)[0]
        leadership, led = new.server.leadership, asyncio.Event()
        leadership.on_change(lambda now: led.set() if now.is_leader else None)
        await client.cluster.transfer_leader("n1")
        await led.wait()
        await eventually(lambda: leadership.leader_id in ("n2", "n3"), 60, "n1 hands over")
        assert (await client.cluster.level()).level == facts["level"]
        assert not leadership.has_caught_up
        await client.cluster.raise_level()
        await eventually(lambda: leadership.has_caught_up, 60, "n1 serves")


@on_releases("0.2.0", "0.4.0", until="0.4.0")
async def test_a_node_does_not_start_without_the_space_to_move_its_values(
    facts: Facts, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = data_of(folder)
    with monkeypatch.context() as patch:
        patch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=64 << 20))
        with pytest.raises(CannotStartError, match=r"needs \d+ MiB .* only 64 MiB are free"):
            await Node(config_of(folder, facts, "n1", free_ports(6))).start()
    assert data_of(folder) == before
    async with serving(folder, facts, missing="n3") as cluster, cluster.connect() as client:
        assert (await client.kv.get("last")).value == b"after the snapshot"
