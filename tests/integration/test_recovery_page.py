"""The commands of docs/operations/recovery.md, on three nodes in this process."""

from __future__ import annotations

import asyncio
import contextlib
import io
import re
import shlex
import time
import tomllib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coord.client import Client
from coord.core.cluster.state import is_guarded
from coord.localcluster import LocalCluster
from coord.localcluster.ports import free_base_port
from coord.node.backup_schedule import BackupSchedule
from coord.node.join import Newcomer, join
from coord.node.provision.cluster import create
from coord.node.provision.layout import ClusterPlan, NodePlan
from coord.storage.backup.encryption import create_key
from tests.support.bash import last_backup, paste
from tests.support.disk_nodes import SETTINGS, DiskNodes, files_in
from tests.support.pages import Page, Shell
from tests.support.ports import free_port
from tests.support.runbooks import blocks_of, update_members
from tests.support.waiting import eventually

BUILD, VERIFY, RESTORE, REHEARSE, DRY_RUN, RECOVER, ADD, PROMOTE, RESUME = blocks_of(
    "operations/recovery.md"
)
PAYLOAD = b"kept on disk " * 200

pytestmark = pytest.mark.slow


class Operator(Shell):
    """Runs blocks in the directory of a node."""

    def __init__(self, nodes: DiskNodes) -> None:
        super().__init__(nodes.endpoints())
        self.nodes = nodes

    async def on(self, node_id: str, block: str) -> str:
        peer, client = self.nodes.addresses[node_id]
        block = block.replace("10.0.0.2:7400", client).replace("10.0.0.2:7500", peer)
        if data_dir := tomllib.loads(self.nodes.file(node_id).read_text()).get("data_dir"):
            block = f"NODE_DATA={shlex.quote(data_dir)}\n{block}"
        with contextlib.chdir(self.nodes.folder / node_id):
            return " ".join((await paste(self, block.replace(" n2", f" {node_id}"))).split())

    async def coord(self, *arguments: str) -> None:
        if arguments[0] == "serve":
            await self.nodes.start(Path.cwd().name)
        else:
            await super().coord(*arguments)

    async def resume(self) -> None:
        """Run the last step, and check that the task from before the disaster runs."""
        printed = await self.on("n1", RESUME)
        assert "ON HOLD: restored from revision" in printed
        assert "resumed the cluster" in printed
        async with self.nodes.client() as client:
            status = await client.cluster.status()
            assert not status.on_hold
            assert sorted(one.role for one in status.members) == ["follower", "follower", "leader"]
            (task,) = await client.tasks.claim(["q"])
            assert (task.payload, task.attempt) == (PAYLOAD, 1)


@pytest.fixture
async def operator(tmp_path: Path) -> AsyncIterator[Operator]:
    """A cluster that was backed up and then stopped, while a worker held its task. The backup is
    encrypted with a key that no configuration names, and n3 has a `data_dir`."""
    create_key(key := tmp_path / "backup.key")
    (variable,) = re.findall(r"`(\w+)=\S+backup.key`", Page("operations/recovery.md").text)
    async with DiskNodes(tmp_path, 3) as nodes:
        with nodes.file("n3").open("a") as file:
            file.write(f'data_dir = "{tmp_path}/other disk/"\n')
        await nodes.serving()
        made = Operator(nodes)
        async with nodes.client(end_session=False) as client:
            await client.tasks.submit("q", PAYLOAD)
            (task,) = await client.tasks.claim(["q"], lease_ttl_ms=600_000)
            backup = await client.backups.create(tmp_path / "backups", key_file=key)
            made.variables |= {"FILE": backup.path, variable: str(key)}
        first = nodes.nodes["n1"].server.state_machine
        await eventually(lambda: first.state.revision >= task.fencing_token)
        await nodes.stop()
        yield made


async def test_restore_a_backup(operator: Operator, tmp_path: Path) -> None:
    nodes = operator.nodes
    assert "COORD_BACKUP_KEY_FILE" not in operator.variables, "it overrides the nodes' own key"
    assert "ok:" in await operator.on("n1", VERIFY)
    for node_id in nodes.ids:
        assert "starts on hold" in await operator.on(node_id, RESTORE)
    servers = [node.server for node in nodes.nodes.values()]
    await eventually(lambda: not any(one.state_machine.state.ctx.restoring for one in servers))

    async def scheduled_backups() -> int:
        config = nodes.config().model_copy(update={"backup_destination": str(tmp_path / "due")})
        for server in servers:
            await BackupSchedule(config, server.backend, lambda: 10**12).step()
        return len(files_in(tmp_path / "due"))

    assert await scheduled_backups() == 0
    await operator.resume()
    assert await scheduled_backups() == 1


async def test_recover_from_a_surviving_node(
    operator: Operator, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert "will be lost" in await operator.on("n1", DRY_RUN)
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"yes\n")))
    assert "data/before-recovery-1" in await operator.on("n1", RECOVER)
    for node_id in ("n2", "n3"):
        await operator.on(node_id, ADD + PROMOTE)
    added = [node.server.replicator for node in operator.nodes.nodes.values()]
    await eventually(lambda: all(one.status().role != "learner" for one in added))
    await operator.resume()


async def test_rehearse_with_a_local_cluster(operator: Operator, tmp_path: Path) -> None:
    cluster = LocalCluster(tmp_path / "n1" / "rehearsal")
    command = f"{REHEARSE.strip()} --nodes 1 --base-port {free_base_port(1)}"
    try:
        assert "starts on hold" in await operator.on("n1", command)
        async with Client(cluster.endpoints) as client:
            status = await client.cluster.status()
            assert (status.cluster_id, status.on_hold) == ("coord", True)
            (task,) = await client.tasks.list("q")
            assert (await client.tasks.get(task.task_id)).payload == PAYLOAD
        with pytest.raises(AssertionError, match="exited with 1"):
            await operator.on("n1", command)
        assert cluster.pids
    finally:
        cluster.down(grace_ms=0)


@pytest.fixture(params=["n3", "n4"])
async def replaced(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Operator]:
    """A stopped, secured cluster in which a host that joined with a token has replaced that of n3.
    The first two configurations and the credentials still list the old host."""
    new, nodes = request.param, DiskNodes(tmp_path / "cluster", 0)
    plans = [NodePlan(one, "127.0.0.1", free_port(), free_port()) for one in ("n3", "n1", "n2")]
    files = create(nodes.folder, ClusterPlan("coord", tuple(plans)))
    monkeypatch.setenv("COORD_CREDENTIALS", str(files.credentials))
    for name, value in SETTINGS.items():
        monkeypatch.setenv(f"COORD_{name.upper()}", str(value))
    monkeypatch.setenv("COORD_BACKUP_DESTINATION", destination := str(tmp_path / "backups"))
    monkeypatch.setenv("COORD_BACKUP_LOG_INTERVAL_MS", "100")
    async with nodes:
        await nodes.serving("n1", "n2", "n3")
        states = [node.server.state_machine for node in nodes.nodes.values()]
        await eventually(lambda: all(is_guarded(one.state.settings) for one in states))
        await nodes.stop("n3")
        (nodes.folder / "n3").rename(tmp_path / "dead")
        async with Client(credentials=files.credentials) as client:
            await client.tasks.submit("q", PAYLOAD)
            await client.cluster.remove_member("n3")
            token = await client.auth.create_join_token(new)
            listens = (f"127.0.0.1:{free_port()}" for _ in range(2))
            await asyncio.to_thread(join, token.text, Newcomer(nodes.folder / new, "", *listens))
            await nodes.serving(new)
            await client.cluster.promote_member(new)
        now_ms = time.time() * 1000
        backups = [node.server.backend.backups for node in nodes.nodes.values()]
        await eventually(lambda: any(one.restorable_until_ms > now_ms for one in backups))
        await nodes.stop()
        nodes.ids = ("n1", "n2", new)
        for one in nodes.config(new).cluster_members():
            nodes.addresses[one.node_id] = (one.peer_address, one.client_address)
        made = Operator(nodes)
        made.endpoints, made.variables["DESTINATION"] = files.plan.endpoints, destination
        yield made


async def test_members_can_be_corrected_after_a_restore(
    replaced: Operator, capsys: pytest.CaptureFixture[str]
) -> None:
    nodes = replaced.nodes
    built = last_backup(await replaced.on("n1", BUILD))
    replaced.variables["FILE"] = str(nodes.folder / "n1" / built)
    for node_id in nodes.ids:
        nodes.lose_disk(node_id)
        assert "correct `members`" in await replaced.on(node_id, RESTORE)
    await nodes.stop()
    update_members(nodes.folder, nodes.addresses)
    advice = re.findall(r"members = \[.*?\]", " ".join(capsys.readouterr().err.split()))
    assert len(advice) == 2, "only the node that joined has the current list"
    assert all(line in nodes.file().read_text() for line in advice)
    await nodes.serving()
    await replaced.resume()


async def test_recover_from_the_host_that_joined(
    replaced: Operator, monkeypatch: pytest.MonkeyPatch
) -> None:
    nodes = replaced.nodes
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"yes\n")))
    assert f"no longer be members: n2, {nodes.ids[-1]}." in await replaced.on("n1", DRY_RUN)
    await replaced.on(nodes.ids[-1], RECOVER)
    update_members(nodes.folder, nodes.addresses)
    (replaced.endpoints,) = nodes.endpoints(nodes.ids[-1])
    for node_id in ("n1", "n2"):
        nodes.lose_disk(node_id)
        await replaced.on(node_id, ADD + PROMOTE)
    added = [node.server.replicator for node in nodes.nodes.values()]
    await eventually(lambda: all(one.status().role != "learner" for one in added))
    await replaced.resume()
