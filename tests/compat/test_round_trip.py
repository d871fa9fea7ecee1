"""An upgrade, its rollback and a second upgrade lose nothing, although nodes lose their disks.

Real nodes, workers and clients follow docs/operations/upgrading.md under the load of
`round_trip_app.py`. Afterwards, moments of every stage are restored from the encrypted continuous
backup, and compared with the application's ledger."""

from __future__ import annotations

import asyncio
import json
import os
import random
import re
import shutil
import subprocess
import sys
import time
import tomllib
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from coord.client import Client, TaskState
from coord.localcluster import LocalCluster
from coord.node.recovery.moments import iso_time
from coord.storage.backup.encryption import create_key, read_key
from coord.storage.backup.listing import list_backups
from tests.compat.in_flight import continuous_backup, until
from tests.compat.round_trip_ledger import Entry, Ledger, differences, stored_marks, violations
from tests.compat.staged_upgrade import Site
from tests.compat.test_released_continuous_backup import until_stored
from tests.support.backups import verified
from tests.support.faults import STEADY, config_of, endpoints, equal_digests, lead
from tests.support.mixed_cluster import MixedCluster
from tests.support.old_build import NEW, Build
from tests.support.ports import free_ports
from tests.support.probes import until_probe
from tests.support.waiting import eventually

SETTINGS = STEADY | {
    "backup_interval_ms": 20_000,  # so that both builds take full backups
    "backup_keep": 1_000,
    "snapshot_entries": 600,
    "keep_entries": 400,
    "state_check_interval_ms": 5_000,
}
FAILURES = re.compile(r".*(replica_failed|replica_states_differ|backup\.(forked|crashed)).*")


def now_ms() -> int:
    return time.time_ns() // 10**6


class Operator(Site):
    """Runs the documented procedures. `moments` has a random Unix time within each stage."""

    app, option = "round_trip_app.py", "--lease-ttl-ms=120000"

    def __init__(
        self, client: Client, folder: Path, stack: AsyncExitStack, nodes: MixedCluster
    ) -> None:
        super().__init__(client, folder, stack)
        self.nodes, self.cluster = nodes, nodes.cluster
        self.ledger = Ledger(folder / "ledger")
        self.moments: dict[str, int] = {}
        self._shop: subprocess.Popen[bytes] | None = None
        self._key_option = f"--key-file={folder / 'backup.key'}"

    @asynccontextmanager
    async def stage(self, name: str) -> AsyncIterator[None]:
        began_ms = now_ms()
        yield
        self.moments[name] = random.randint(began_ms, now_ms())
        print(f"{name}: {now_ms() - began_ms} ms, moment {iso_time(self.moments[name])}")

    # ---- the application

    async def replace_application(self, build: Build, orders: int) -> None:
        """Replace the worker, and then the client."""
        await self.deploy(build)
        await self.until_drained()
        await self.stop_client()
        self.start_client(build, orders)
        await self.works()

    def start_client(self, build: Build, orders: int) -> None:
        variables = {"COORD_ENDPOINTS": endpoints(self.cluster), "WORLD": str(self.folder)}
        self._shop = self.stack.enter_context(
            subprocess.Popen(
                [sys.executable, str(Path(__file__).with_name(self.app)), str(orders)],
                env=os.environ | build.variables | variables,
            )
        )
        self.stack.callback(self._shop.kill)

    async def stop_client(self, *, by_itself: bool = False) -> None:
        if shop := self._shop:
            if not by_itself:
                shop.terminate()
            assert await asyncio.to_thread(shop.wait, 600) == 0
        self._shop = None

    async def works(self) -> None:
        """Wait until more work of every kind has been acknowledged, and has been backed up."""
        self.ledger.read()
        before = self.ledger.counts.copy()

        def has_advanced() -> bool:
            assert self._shop.poll() is None, "the client has failed"
            self.ledger.read()
            more = self.ledger.counts - before
            return all(more[kind] >= 3 for kind in ("put", "submit", "deposit", "result"))

        await eventually(has_advanced, 600, "more acknowledged work")
        await until_stored(self.client, time.time_ns())

    async def until_idle(self) -> None:
        """Stop the client, and wait until every order has finished or waits for its signal."""

        async def is_idle() -> bool:
            queue = await self.client.queues.get("upgraded")
            return not (queue.ready or queue.claimed)

        await self.stop_client()
        await until(is_idle)

    # ---- the nodes

    async def let_lead(self, *node_ids: str) -> None:
        for node_id in node_ids:
            await lead(self.cluster, node_id)
            await self.works()
            assert (await self.client.cluster.status()).leader == node_id

    async def until_compacted(self) -> None:
        """From then on, a rebuilt node needs a snapshot."""

        async def is_compacted() -> bool:
            found = map(self.client.cluster.node_status, self.cluster.endpoints)
            return all(one.log_first_index > 100 for one in await asyncio.gather(*found))

        await until(is_compacted)

    async def replace(self, node_id: str, build: Build) -> None:
        await asyncio.to_thread(self.cluster.stop, node_id)
        await self._start(node_id, build)

    async def rebuild(self, node_id: str) -> None:
        await asyncio.to_thread(self.cluster.kill, node_id)
        shutil.rmtree(self.cluster.data_directory(node_id))
        await self._start(node_id, self.nodes.builds[node_id])

    async def _start(self, node_id: str, build: Build) -> None:
        await asyncio.to_thread(self.nodes.start, node_id, build)
        await until_probe(urlsplit(self.cluster.metrics_urls[node_id]).port, "/readyz")

    async def shut_down(self) -> None:
        """Compare the cluster with the ledger, and then lose all its disks."""
        await self.until_idle()
        assert differences(self.ledger.read(), await stored_marks(self.client)) == []
        await equal_digests(self.cluster)
        await until_stored(self.client, time.time_ns())
        await asyncio.to_thread(self.cluster.down, 0)
        for node_id in self.cluster.node_ids:
            assert not FAILURES.search(self.cluster.log_path(node_id).read_text()), node_id
            shutil.rmtree(self.cluster.data_directory(node_id))
        listing = list_backups(self.folder / "continuous")
        assert [len(periods) for periods in listing.periods.values()] == [1], "a gap or a fork"

    # ---- the backups

    async def _backup_command(self, build: Build, *arguments: object) -> str:
        words = *map(str, arguments), self._key_option, "-o", "json"
        return await asyncio.to_thread(build.run, "-m", "coord.cli", "backup", *words)

    async def build_backup(self, build: Build, moment_ms: int = 0, source: str = "") -> str:
        """Return the file of a moment, by default the latest. `source`: a backup to start from."""
        out = self.folder / "restores" / f"{build.version}-{moment_ms}-{source}"
        options = ["--until", iso_time(moment_ms)] if moment_ms else []
        options += ["--from", self.folder / "continuous" / source]
        return json.loads(await self._backup_command(build, "create", out, *options))["path"]

    def digest(self, file: str) -> str:
        return verified(file, read_key(self.folder / "backup.key")).digest

    async def marks_in(self, file: str, build: Build) -> set[str]:
        """Restore a backup on a single node without backup settings, and read its marks."""
        original = tomllib.loads(config_of(self.cluster, "n1").read_text())
        settings = {name: original[name] for name in ("cluster_id", "node_id", "tls_dir")}
        address, peer_address = (f"127.0.0.1:{port}" for port in free_ports(2))
        config = Path(file).with_name("coord.toml")
        settings["members"] = [f"n1={peer_address},{address}"]
        settings["data_dir"] = str(config.with_name("data"))
        config.write_text("".join(f"{k} = {json.dumps(v)}\n" for k, v in settings.items()))
        await self._backup_command(build, "restore", file, "--config", config)
        with self.nodes.alone("n1", build, config):
            async with Client(address, timeout_ms=120_000, use_session=False) as client:
                return await stored_marks(client)

    async def check_moment(self, stage: str, *builds: Build) -> set[str]:
        """All builds must arrive at the same state. The first restores it. Return its marks."""
        moment_ms = self.moments[stage]
        files = await asyncio.gather(*(self.build_backup(one, moment_ms) for one in builds))
        assert len(set(map(self.digest, files))) == 1, stage
        marks = await self.marks_in(files[0], builds[0])
        assert differences(self.ledger.read(), marks, moment_ms) == [], stage
        return marks

    async def restore_cluster(self, file: str, build: Build) -> None:
        """Follow docs/operations/recovery.md, and finish every order on the restored cluster."""
        configs = [config_of(self.cluster, one) for one in self.cluster.node_ids]
        await asyncio.gather(
            *(self._backup_command(build, "restore", file, "--config", one) for one in configs)
        )
        await asyncio.to_thread(self.nodes.start_all, build)
        assert differences(self.ledger.read(), await stored_marks(self.client)) == []
        await self.coord(build, "cluster", "resume")
        self.start_client(build, 0)
        await self.stop_client(by_itself=True)
        tasks = await self.client.tasks.list("upgraded", omit_payload=True)
        assert {task.state for task in tasks} == {TaskState.COMPLETED}
        assert differences(self.ledger.read(), await stored_marks(self.client)) == []
        assert list(violations(self.ledger.read())) == []

    @asynccontextmanager
    async def holding_locks(self) -> AsyncIterator[None]:
        """A session and a run each keep a lock during the block."""
        locks, run = self.client.locks, await self.submit("guard")
        grant = await locks.acquire("door")
        await until(lambda: locks.get("vault"))
        token = (await locks.get("vault")).fencing_token
        yield
        assert (await locks.get("vault")).fencing_token == token
        await locks.release(grant)  # fails if the lock was lost
        await self.client.tasks.signal(run, "leave")
        await self.client.tasks.result(run)


@pytest.fixture
async def operator(
    old: Build, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Operator]:
    create_key(key_file := tmp_path / "backup.key")
    settings = continuous_backup(tmp_path) | SETTINGS | {"backup_key_file": str(key_file)}
    async with AsyncExitStack() as stack:
        stack.callback(LocalCluster(tmp_path / "cluster").down, grace_ms=0)
        nodes = MixedCluster(tmp_path / "cluster", old, settings, 3, metrics=True)
        monkeypatch.setenv("COORD_CREDENTIALS", str(nodes.cluster.credentials_file))
        client = Client(endpoints(nodes.cluster), timeout_ms=120_000, session_ttl_ms=120_000)
        yield Operator(await stack.enter_async_context(client), tmp_path, stack, nodes)


async def roll(operator: Operator, build: Build, *, rebuilds: bool = False) -> None:
    """Replace the nodes. After each step, both builds lead."""
    await operator.replace("n1", build)
    await operator.let_lead("n1", "n2")
    if rebuilds:
        await operator.rebuild("n1")  # under a leader of the other build
        await operator.let_lead("n1", "n2")
    await operator.replace("n2", build)
    await operator.let_lead("n3", "n2")
    if rebuilds:
        await operator.rebuild("n3")  # likewise
        await operator.let_lead("n3")
    await operator.replace("n3", build)


@pytest.mark.long
@pytest.mark.timeout(1_800)
async def test_a_rolling_upgrade_its_rollback_and_a_second_upgrade_lose_nothing(
    operator: Operator, old: Build
) -> None:
    orders = 1_000
    await operator.replace_application(old, orders)
    async with operator.holding_locks():
        async with operator.stage("release"):
            await operator.let_lead("n3")
            await operator.until_compacted()
        async with operator.stage("upgrade"):
            await roll(operator, NEW, rebuilds=True)
        async with operator.stage("upgraded"):
            await operator.replace_application(NEW, orders)
            await operator.let_lead("n2")
            await operator.rebuild("n2")  # the leader, and the last founder with its first disk
            await operator.let_lead("n2")
        async with operator.stage("rollback"):
            await operator.replace_application(old, orders)
            await roll(operator, old)
        async with operator.stage("rolled back"):
            await operator.rebuild("n1")
            await operator.let_lead("n1")
        async with operator.stage("second upgrade"):
            await roll(operator, NEW)
            await operator.replace_application(NEW, orders)
        assert (await operator.client.cluster.level()).level == old.level
        operator.moments["before the raise"] = now_ms()
        before_raise = [*operator.moments]
        await until_stored(operator.client, time.time_ns())
        await operator.coord(NEW, "backup", "create", str(operator.folder / "manual"))
        raising_ms = now_ms()
        assert (await operator.coord(NEW, "cluster", "level", "raise"))["level"] == NEW.level
        async with operator.stage("raised"):
            await operator.let_lead("n3")
            await operator.rebuild("n3")
            await operator.let_lead("n3")
    await operator.shut_down()

    for number, stage in enumerate(reversed(before_raise)):
        marks = await operator.check_moment(stage, *((NEW, old) if number % 2 else (old, NEW)))
    # A restore of the wrong moment is noticed.
    assert differences(operator.ledger.read(), marks, operator.moments["upgraded"])
    await operator.check_moment("raised", NEW)
    # The release cannot read the log file that contains the raise, even for the earlier writes in
    # it. But it restores the backup that this build makes of them.
    marks = await operator.marks_in(await operator.build_backup(NEW, raising_ms), old)
    assert differences(operator.ledger.read(), marks, raising_ms) == []

    # The whole log, which both builds have written, leads to the same state as its last part.
    first = min(file.name for file in (operator.folder / "continuous").glob("*.backup"))
    latest, replayed, partly_replayed, until_raise = await asyncio.gather(
        operator.build_backup(NEW),
        operator.build_backup(NEW, source=first),
        operator.build_backup(old, operator.moments["before the raise"], first),
        operator.build_backup(NEW, operator.moments["before the raise"], first),
    )
    assert operator.digest(replayed) == operator.digest(latest)
    assert operator.digest(partly_replayed) == operator.digest(until_raise)
    await operator.restore_cluster(latest, NEW)
    await check_planted_loss(operator)


@pytest.mark.slow
@pytest.mark.timeout(600)
async def test_the_release_restores_what_a_rebuilt_node_of_this_build_has_backed_up(
    operator: Operator, old: Build
) -> None:
    await operator.replace_application(old, 20)
    await operator.replace("n1", NEW)
    await operator.rebuild("n1")
    await operator.let_lead("n1")
    await operator.replace("n1", old)
    await operator.let_lead("n1")
    await operator.shut_down()
    await operator.restore_cluster(await operator.build_backup(old), old)
    await check_planted_loss(operator)


async def check_planted_loss(operator: Operator) -> None:
    (write,) = await operator.client.kv.get_prefix("writes/", limit=1)
    await operator.client.kv.delete(write.key)
    found = differences(operator.ledger.read(), await stored_marks(operator.client))
    assert found == [f"lost: {write.value.decode().partition('>')[0]}>"]


def test_a_state_must_fit_its_moment() -> None:
    entries = [Entry("sent", "<put a 1>", 10), Entry("acknowledged", "<put a 1>", 20)]
    assert differences(entries, {"<put a 1>"}, 9) == ["not yet sent: <put a 1>"]
    assert differences(entries, {"<put a 1>"}, 15) == differences(entries, set(), 15) == []
    assert differences(entries, set(), 21) == ["lost: <put a 1>"]


@pytest.mark.parametrize(
    ("planted", "found"),
    [
        ([("sent", "<pay a 2>", 0), ("acknowledged", "<pay a 2>", 0)], "repeated: pay a"),
        ([("sent", "<pay b 2>", 0)], "never acknowledged: <pay b 2>"),
        ([("entered", "lock", 0, 8)], "two holders: lock"),
        ([("left", "lock", 0, 7), ("entered", "lock", 0, 7)], "fencing token did not grow: lock"),
    ],
)
def test_a_planted_violation_is_caught(planted: list[tuple], found: str) -> None:
    sound = [("sent", "<pay a 1>", 0), ("acknowledged", "<pay a 1>", 0), ("entered", "lock", 0, 7)]
    assert list(violations([Entry(*one) for one in sound + planted])) == [found]
