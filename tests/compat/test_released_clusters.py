"""This build opens the three-node cluster of each release, and finishes its work.

`cluster_recorder.py` recorded them. A node's calendar starts at the recording, so they do not age.
"""

from __future__ import annotations

import json
import shutil
import tarfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest

from agentnode import Registry
from coord.client import (
    Client,
    CoordError,
    OutputChunk,
    PermissionDeniedError,
    TaskHandle,
    TaskState,
    UnauthenticatedError,
)
from coord.client.tasks.parked import can_help, consequences, is_resolvable
from coord.core.base.levels import HIGHEST_LEVEL, LOWEST_LEVEL
from coord.core.invariants import check_state
from coord.core.tasks.records import serial_of
from coord.node.codec.values import plain_of
from coord.node.config import ServerConfig, load_config
from coord.node.node import Node
from coord.node.recovery.backups import restore_file
from coord.node.recovery.offline_backup import back_up_directory
from coord.node.recovery.recover import count_missing_values
from coord.node.recovery.seed import Target
from coord.node.recovery.stopped import open_stopped
from coord.security.credentials import Credentials, load_credentials
from tests.compat import (
    cluster_work,
    cluster_work_level7,
    cluster_work_level8,
    cluster_work_level11,
)
from tests.compat.cluster_recorder import CLUSTER, NODES, archive_of, node_settings
from tests.compat.cluster_work import DAY_MS, LARGE, SOON_MS, until
from tests.compat.cluster_work_level7 import NOTES, PASSWORD
from tests.compat.cluster_work_level8 import PROGRAM, deployed, run_program
from tests.compat.test_released_data import Clocks, Facts
from tests.support.backups import Nodes
from tests.support.extras import needs_extra
from tests.support.old_build import RELEASES
from tests.support.ports import free_ports
from tests.support.waiting import eventually

ALL = tuple(RELEASES)
WAIT_MS = 60_000

pytestmark = pytest.mark.slow


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    return tmp_path / "cluster"


@pytest.fixture
def facts(release: str, folder: Path) -> Facts:
    cluster_work.paid.clear()
    with tarfile.open(archive_of(release)) as archive:
        archive.extractall(folder, filter="data")
    return json.loads((folder / "facts.json").read_text())


def on_releases(*in_ci: str, since: str = ALL[0], until: str = ALL[-1]) -> pytest.MarkDecorator:
    """Run a test on the recordings of a range of releases. CI takes only some of them."""
    cases = ALL[ALL.index(since) : ALL.index(until) + 1]
    return pytest.mark.parametrize(
        "release",
        [pytest.param(one, marks=[pytest.mark.long] * (one not in in_ci)) for one in cases],
    )


@dataclass(frozen=True, slots=True)
class Cluster:
    folder: Path
    facts: Facts
    nodes: Nodes
    clocks: Clocks
    ports: list[int]

    async def start(self, node_id: str) -> None:
        """Start a node that was missing."""
        node = Node(config_of(self.folder, self.facts, node_id, self.ports), self.clocks.hardware)
        await node.start()
        self.nodes.running.append(node)

    def connect(self, credentials: Credentials | None = None, **options: Any) -> Client:
        """Connect as the administrator, unless `credentials` are given."""
        if self.facts["level"]:
            options["credentials"] = credentials or self.recorded("admin.credentials")
        return Client(self.nodes.endpoints, session_ttl_ms=DAY_MS, timeout_ms=WAIT_MS, **options)

    def recorded(self, file: str) -> Credentials:
        return load_credentials(self.folder / file)

    def connect_with(self, token: str) -> Client:
        """The nodes require a certificate, but the token names the caller."""
        return self.connect(replace(self.recorded("users/ann.credentials"), token=token))


def config_of(folder: Path, facts: Facts, node_id: str, ports: list[int]) -> ServerConfig:
    """Return the release's configuration of a node, on other ports."""
    quick = {"transfer_timeout_ms": 500, "shutdown_grace_ms": 100, "bootstrap_wait_ms": 0}
    file = folder / node_id / "coord.toml" if facts["level"] else None
    return load_config(node_settings(folder, node_id, ports) | quick, file)


@asynccontextmanager
async def serving(folder: Path, facts: Facts, missing: str = "") -> AsyncIterator[Cluster]:
    """Run this build on the recorded directories."""
    clocks, ports = Clocks(facts["wall_ns"]), free_ports(6)
    nodes = Nodes(folder, 0, clocks.hardware)
    nodes.configs = [config_of(folder, facts, one, ports) for one in NODES if one != missing]
    nodes.endpoints = [config.listen for config in nodes.configs]
    try:
        await nodes.start()
        yield Cluster(folder, facts, nodes, clocks, ports)
        for node in nodes.running:
            check_state(node.server.backend.state)
    finally:
        await nodes.stop()


async def raise_level(cluster: Cluster, client: Client) -> None:
    levels = (await cluster.nodes.leader()).server.replicator
    await eventually(lambda: None not in levels.member_levels.values(), 60, "all members connect")
    assert (await client.cluster.raise_level()).level == HIGHEST_LEVEL


@asynccontextmanager
async def working(cluster: Cluster, handlers: Registry, queue: str) -> AsyncIterator[None]:
    async with (
        cluster.connect(kind="worker") as client,
        cluster_work.working(client, handlers, queue),
    ):
        yield


async def check_results(client: Client, facts: Facts, expected: dict[str, Any]) -> None:
    for name, result in expected.items():
        (task,) = await client.tasks.wait([facts[name]], timeout_ms=WAIT_MS)
        assert json.loads(task.result or "null") == result, task.last_error


async def check_stored_data(client: Client, facts: Facts) -> None:
    compacted, _, latest = facts["revisions"]
    with pytest.raises(CoordError, match="compacted"):
        await client.kv.get("kept", revision=compacted)
    assert await client.kv.compare_and_set("kept", latest, b"3")
    assert await client.kv.get("deleted") is None
    assert (await client.kv.get("last")).value == b"after the snapshot"
    for name in ("ready", "completed", "cancelled"):
        assert (await client.tasks.submit(name, b"in", idempotency_key="k")).task_id == facts[name]
        assert (await client.tasks.get(facts[name])).state is TaskState[name.upper()]
    assert (await client.tasks.get(facts["completed"])).result == b"out"
    assert (await client.tasks.get(facts["failed"])).last_error == "try later"
    for key, payload in LARGE.items():
        again = await client.tasks.submit("large", payload, idempotency_key=key)
        assert again.task_id == facts[key]
        assert (await client.tasks.get(facts[key])).spec.payload == payload
    assert not await client.tasks.claim(["scheduled", "failed", "paused"])


async def check_holders_continue(client: Client, facts: Facts) -> None:
    assert (await client.kv.get("kept", revision=facts["revisions"][1])).value == b"1"
    lock = await client.locks.get("report")
    assert (lock.session_id, lock.fencing_token) == (facts["holder"], facts["lock_token"])
    await client.tasks.complete(TaskHandle(facts["claimed"], facts["task_token"]), b"out")
    if facts["level"]:
        assert not await client.tasks.claim(["limited", "keyed"])
        for held in facts["held"]:
            await client.tasks.complete(TaskHandle(*held), b"")
        assert [one.payload for one in await client.tasks.claim(["limited"])] == [b"2"]
        assert [one.payload for one in await client.tasks.claim(["keyed"])] == [b"2"]
    if facts["level"] >= 8:
        assert [one.value for one in await client.groups.members("busy")] == [b"here"]
        assert await client.barriers.wait("busy", 2, wait_ms=WAIT_MS)
    await client.sessions.close(facts["holder"])
    lock = await client.locks.get("report")
    assert lock.session_id == facts["waiter"]
    assert lock.fencing_token > facts["lock_token"]
    if facts["level"] >= 8:
        for kind in (client.locks, client.semaphores, client.elections):
            assert (await kind.get("busy")).session_id == facts["waiter"]


async def check_holders_are_replaced(client: Client, facts: Facts) -> None:
    """A restore ends all sessions, and compacts the history of keys."""
    assert (await client.locks.acquire("report")).fencing_token > facts["lock_token"]
    (task,) = await client.tasks.claim(["claimed"], wait_ms=WAIT_MS)
    assert task.fencing_token > facts["task_token"]
    await client.tasks.complete(task, b"out")


async def finish_plain_tasks(client: Client, facts: Facts) -> None:
    await client.tasks.retry(facts["cancelled"])
    await client.queues.resume("paused")
    for name in ("urgent", "ready", "scheduled", "failed", "paused", "cancelled"):
        (task,) = await client.tasks.claim([name.replace("urgent", "ready")], wait_ms=WAIT_MS)
        assert (task.task_id, task.payload) == (facts[name], b"in")
        await client.tasks.complete(task, b"out")


async def finish_effects(cluster: Cluster, client: Client, facts: Facts) -> None:
    assert await client.tasks.redrive("effects") == 3
    expected = {"order": ["charge", b"label\xff".hex(), {"page": 7}], "running": "deposit"}
    async with working(cluster, cluster_work.registry, "effects"):
        await check_results(
            client, facts, expected | {"undecided": "unfinished", "declined": "card"}
        )


async def check_access(cluster: Cluster, client: Client, facts: Facts) -> None:
    logged_in = await client.auth.login("ann", PASSWORD)
    certified = cluster.connect(cluster.recorded("users/ann.credentials"))
    for ann in (certified, *map(cluster.connect_with, (facts["ann"], logged_in.text))):
        async with ann:
            await ann.tasks.submit("anns")
            with pytest.raises(PermissionDeniedError):
                await ann.tasks.claim(["anns"])
    async with cluster.connect_with(facts["revoked"]) as stranger:
        with pytest.raises(UnauthenticatedError):
            await stranger.tasks.submit("anns")
    async with cluster.connect(namespace="team") as team:
        assert (await team.tasks.get(facts["team"])).payload == b"team"
        assert (await team.cluster.namespace_quota("team")).limit_tasks == 1


async def check_limits(cluster: Cluster, client: Client) -> None:
    assert (await client.limits.get("tokens")).spent == 7
    assert not await client.tasks.claim(["daily", "gpu", "gang"])
    with pytest.raises(CoordError) as refused:
        await client.tasks.submit("small")
    assert refused.value.reason == "QUOTA_EXCEEDED"
    async with cluster.connect() as worker:
        await worker.workers.offer(slots=3, labels={"gpu": "a100"})
        assert len(await worker.tasks.claim(["gang"], max_tasks=2, wait_ms=WAIT_MS)) == 2
        assert await worker.tasks.claim(["gpu"], wait_ms=WAIT_MS)


async def finish_runs(cluster: Cluster, client: Client, facts: Facts) -> None:
    workflows = client.workflows
    await workflows.resume("paused")
    async with cluster.connect_with(facts["eve"]) as eve:
        for name in ("running", "paused"):
            await eve.workflows.decide(name, "editor", approve=True)
    await workflows.signal("invoice", "paid", 12)
    pages = ["fast", "slow"]
    results = {
        "running": pages,
        "paused": pages,
        "loop": "a!!!",
        "grown": "slow",
        "invoice": 12,
        "failed": "nested",
    }
    assert (await workflows.get("failed")).state.name == "FAILED"
    await workflows.redrive("failed")
    await client.tasks.retry(facts["fragile"])
    await client.tasks.signal(facts["purchase"], "late", 2)
    for task in await client.tasks.list("work", [TaskState.SUSPENDED]):
        await client.tasks.signal(task.task_id, "continue", "go")
    async with working(cluster, cluster_work_level7.agent.registry, "work"):
        purchase = [NOTES, "second", "named", "charge", 1, 2]
        expected = {"purchase": purchase, "in_thread": ["thread", "go"], "fragile": NOTES}
        await check_results(client, facts, expected | {"nap": "awake"})
        for name, result in results.items():
            assert json.loads(await workflows.result(name, wait_ms=WAIT_MS)) == result
        assert (await workflows.wait("saga", wait_ms=WAIT_MS)).state.name == "FAILED"


async def finish_live_runs(cluster: Cluster, client: Client, facts: Facts) -> None:
    (deployment,) = [one for one in await client.deployments.list() if one.version == "v1"]
    assert deployment.share == 100
    await client.tasks.signal(facts["speech"], "continue")
    await client.workflows.signal("tab", "paid", 12)
    async with working(cluster, cluster_work_level8.agent.registry, "live"):
        await check_results(client, facts, {"busy": ["notes", "thought"], "speech": None})
        await eventually(lambda: "closed" in cluster_work.paid, 60, "the exit handler")
    output = [one async for one in client.tasks.stream(facts["speech"])]
    assert [one.value for one in output if isinstance(one, OutputChunk)] == ["before", "after"]
    await client.topics.subscribe("speeches", "reader")
    assert [one.json() for one in await client.topics.fetch("speeches", "reader", 10)] == ["begun"]


async def finish_work(cluster: Cluster, client: Client, facts: Facts) -> None:
    if facts["level"]:
        await check_access(cluster, client, facts)
        await check_limits(cluster, client)
    await cluster.clocks.skip(client, 2 * SOON_MS // 60_000)
    await finish_plain_tasks(client, facts)
    await finish_effects(cluster, client, facts)
    unpaid = ["card"]
    if facts["level"]:
        await finish_runs(cluster, client, facts)
        unpaid += ["refunded"]
    if facts["level"] >= 8:
        await finish_live_runs(cluster, client, facts)
        unpaid += ["think", "closed"]  # the step that was interrupted, and the exit handler
    assert sorted(cluster_work.paid) == sorted(unpaid)


async def check_replicas_agree(client: Client, count: int) -> None:
    async def agree() -> bool:
        found = [one for one in await client.cluster.digests(timeout_ms=2_000) if one.digest]
        if len(found) < count or len({one.applied_index for one in found}) > 1:
            return False
        assert len({one.digest for one in found}) == 1
        return True

    await until(agree)


@on_releases(*ALL)
def test_each_directory_gives_the_state_of_the_release(facts: Facts, folder: Path) -> None:
    for node_id in NODES:
        data = folder / node_id / "data"
        assert bool(list(data.glob("snapshots/*"))) == (node_id != "n2")
        with open_stopped(data) as node:
            assert node.machine.digest() == facts["digests"][node_id]
            assert node.machine.state.level == facts["level"]
            assert count_missing_values(node) == 0
            check_state(node.machine.state)


@on_releases("0.1.0")
async def test_the_work_finishes_at_the_highest_level(facts: Facts, folder: Path) -> None:
    async with serving(folder, facts) as cluster, cluster.connect() as client:
        assert (await client.cluster.level()).level == LOWEST_LEVEL
        await raise_level(cluster, client)
        await check_stored_data(client, facts)
        await check_holders_continue(client, facts)
        await finish_work(cluster, client, facts)
        (disk,) = [one for one in (await client.cluster.quota()).usage if one.resource == "disk"]
        assert disk.bytes >= sum(map(len, LARGE.values())), "large values have moved to disk"
        await check_replicas_agree(client, 3)


@on_releases(*ALL)
@pytest.mark.parametrize(
    "missing", [pytest.param(one, marks=[pytest.mark.long] * (one != "n2")) for one in NODES]
)
async def test_the_work_finishes_without_one_node(facts: Facts, folder: Path, missing: str) -> None:
    """The missing node, which has not seen the raise, catches up at the end."""
    async with serving(folder, facts, missing) as cluster, cluster.connect() as client:
        assert (await client.cluster.level()).level == LOWEST_LEVEL
        await check_stored_data(client, facts)
        await check_holders_continue(client, facts)
        await finish_work(cluster, client, facts)
        await check_replicas_agree(client, 2)
        await cluster.start(missing)
        await check_replicas_agree(client, 3)


@on_releases("0.1.0", "0.2.0")
async def test_the_work_finishes_after_a_restore(facts: Facts, folder: Path) -> None:
    """This build makes the backup from a stopped node, since the first two releases had none."""
    await back_up_directory(folder / "n1/data", str(folder / "backup"), None)
    (file,) = (folder / "backup").glob("*.backup")
    for node_id in NODES:
        shutil.rmtree(data := folder / node_id / "data")
        restore_file(file, None, Target(data, CLUSTER, node_id, bool(facts["level"])))
    async with serving(folder, facts) as cluster, cluster.connect() as client:
        assert (await client.cluster.level()).level == LOWEST_LEVEL
        assert await client.cluster.resume()
        await check_stored_data(client, facts)
        await check_holders_are_replaced(client, facts)
        await finish_work(cluster, client, facts)
        if facts["level"]:
            assert "restore" in [one.action for one in (await client.auth.audit()).records]


@pytest.mark.parametrize("release", ["0.2.0"])
async def test_old_certificates_are_replaced(
    facts: Facts, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def certificates() -> set[bytes]:
        return {file.read_bytes() for file in folder.glob("n?/tls/node.crt")}

    monkeypatch.setattr("coord.node.security.LOOK_AGAIN_S", 0.05)
    old = certificates()
    assert len(old) == 3
    async with serving(folder, facts):
        await eventually(lambda: old.isdisjoint(certificates()), 60)
    async with serving(folder, facts) as cluster, cluster.connect() as client:
        await check_stored_data(client, facts)


@on_releases("0.3.0", since="0.3.0")
async def test_runs_meet_edited_code(
    facts: Facts, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An operator keeps the outcome of a changed step. A renamed field parks a stateful agent until
    its code is rolled back."""

    async def parked_reason() -> str:
        return "".join(one.parked for one in await client.tasks.list("edited"))

    monkeypatch.setenv("COORD_RELEASE_KEY", "a key for tests only")
    async with serving(folder, facts) as cluster, cluster.connect() as client:
        endpoints, edited = cluster.nodes.endpoints, PROGRAM.replace("brief", "friendly")
        check = await run_program(folder, edited, endpoints, "check", "--keep", "--yes")
        assert await check.wait() == 0
        await client.tasks.signal(facts["reply"], "go")
        async with deployed(folder, edited, endpoints):
            await check_results(client, facts, {"reply": "a brief reply"})
        await client.mailboxes.send("wallet/ann", 1)
        async with deployed(folder, PROGRAM.replace("credit", "balance"), endpoints):
            await until(parked_reason)
        assert "would drop the field 'credit'" in await parked_reason()
        async with deployed(folder, PROGRAM, endpoints):
            assert (await client.mailboxes.request("wallet/ann", 20, wait_ms=WAIT_MS)).json() == 521


@on_releases("0.8.0", since="0.6.0")
async def test_parked_runs_keep_their_causes(facts: Facts, folder: Path) -> None:
    """Releases up to 0.8.0 stored a sentence in place of the cause."""
    async with serving(folder, facts) as cluster, cluster.connect() as client:
        for cause in cluster_work_level11.CAUSES:
            task = await client.tasks.get(facts[cause])
            change, skips = await client.tasks.preview_resolve(task.task_id), "SKIPPED" in cause
            assert (task.return_cause, is_resolvable(task)) == (cause, True)
            assert can_help(change, rerun=False, is_named=True) != skips
            assert ("skips a recorded decision" in consequences(change, rerun=False)[0]) == skips
        original = cluster_work_level11.application(is_edited=False)
        async with working(cluster, original.registry, "parked"):
            await check_results(client, facts, {"CHANGED_CODE": 1, "SKIPPED_DECISION": None})


@on_releases("0.7.0", since="0.6.0")
async def test_the_commands_and_the_state_of_tools_are_replayed(
    facts: Facts, folder: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs_extra("pydantic-ai", "langgraph", "deepagents-tests")
    from tests.compat.cluster_work_tools import agents

    monkeypatch.setenv("AGENTNODE_WORKSPACE_DIR", str(tmp_path / "workspaces"))
    expected = {task_id: [output] * 2 for task_id, output in facts["commands"].items()}
    assert len({*facts["commands"].values()}) == 4
    if "shop" in facts:
        expected[facts["shop"]] = [[{"sku": 2}, ["chosen"], {"new": True}], True, True]
    async with (
        serving(folder, facts) as cluster,
        cluster.connect() as client,
        working(cluster, agents["default"].registry, "default-tools"),
        working(cluster, agents["strict"].registry, "strict-tools"),
    ):
        for task_id in expected:
            await client.tasks.signal(task_id, "continue")
        await check_results(client, {one: one for one in expected}, expected)
    assert cluster_work.paid == []


@pytest.mark.parametrize("release", [pytest.param("0.3.0", marks=pytest.mark.long), "0.4.0"])
async def test_values_move_from_sqlite_to_segments(facts: Facts, folder: Path) -> None:
    """Each directory is read alone at the end, so that no peer can hide a loss by repairing it."""

    def files(pattern: str) -> list[Path]:
        return list(folder.glob(f"n?/data/values/{pattern}"))

    assert (len(files("values.db")), files("*.keys")) == (3, [])
    async with serving(folder, facts) as cluster, cluster.connect() as client:
        await check_stored_data(client, facts)
        await eventually(lambda: not files("values.db*"), 60, "the databases are deleted")
    for node_id in NODES:
        with open_stopped(folder / node_id / "data") as node:
            payloads = [node.machine.state.tasks[serial_of(facts[key])].payload for key in LARGE]
            stored = node.read_values([ref.key for ref in payloads])
            assert list(map(plain_of, payloads, stored)) == list(LARGE.values())
            assert count_missing_values(node) == 0
