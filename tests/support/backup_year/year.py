"""Draws the events of a year. Several troubles overlap, because each kind has its own process."""

from __future__ import annotations

import asyncio
import itertools
import random
import tempfile
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from pathlib import Path
from unittest import mock

import structlog

from coord.core.backups.commands import MAX_BRANCHES
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.cluster.hold import RESTORED
from coord.node.codec.kinds import CommandKind
from coord.node.codec.snapshot import with_row
from coord.pb import cluster_pb2
from coord.replication.port import AppliedEntry, Role
from coord.storage.backup import s3
from coord.storage.backup.encryption import create_key
from coord.testing.virtual_time import VirtualTime
from tests.support.backup_files import chunks_of
from tests.support.backup_year.bucket import Bucket
from tests.support.backup_year.cluster import NODE_IDS, Cluster, Disk
from tests.support.backup_year.judge import SETTLING_MS, Judge, Restored, Rivalry
from tests.support.backup_year.world import (
    DAY_MS,
    HOUR_MS,
    MINUTE_MS,
    BrokenRuleError,
    Settings,
    World,
    current_random,
)
from tests.support.core_machine import new_machine

_CLOCK_ERRORS_MS = (5 * MINUTE_MS, 20 * MINUTE_MS, DAY_MS, 6 * DAY_MS, 40 * DAY_MS)


class Year:
    def __init__(self, world: World) -> None:
        self.world = world
        self.bucket = Bucket(world)
        self._numbers = itertools.count(1)
        self._key_files: dict[str, Path | None] = dict.fromkeys(NODE_IDS)
        self._busy = asyncio.Lock()  # held while nodes stop or start
        self._level = 13 if world.settings.starts_below_level_14 else HIGHEST_LEVEL
        self._upgraded_ms = 0
        self.judge = Judge(world, self.bucket, self._empty_cluster("production"))

    async def live(self, days: int) -> None:
        self._replace_key(NODE_IDS)
        self.judge.production.start()
        mean_pauses_days = {
            self._write: 0.7,
            self._inspect: 12,
            self._fail_over: 8,
            self._compact: 8,
            self._set_clocks: 25,
            self._disturb_store: 20,
            self._lock_files: 40,
            self._lose_setting: 40,
            self._hide_files: 60,
            self._move_node: 40,
            self._rotate_key: 40,
            self._rotate_credentials: 30,
            self._change_clusters: 10,
        }
        tasks = [asyncio.create_task(self._repeat(*one)) for one in mean_pauses_days.items()]
        tasks.append(asyncio.create_task(self.world.sleep(days * DAY_MS)))
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
            await self._inspect()
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
            for cluster in self.judge.clusters:
                await cluster.stop(crash=True)

    async def _repeat(self, event: Callable[[], Awaitable[None]], mean_pause_days: float) -> None:
        current_random.set(random.Random(f"{event.__name__} {self.world.seed}"))
        while True:
            await self._wait(round(self.world.random.expovariate(1 / mean_pause_days) * DAY_MS))
            await event()

    async def _wait(self, duration_ms: int) -> None:
        self.judge.observe()
        await asyncio.sleep(duration_ms / 1000)
        self.judge.observe()

    async def _wait_between(self, low_ms: int, high_ms: int) -> None:
        await self._wait(self.world.between(low_ms, high_ms))

    def _leading(self) -> list[Cluster]:
        return [one for one in self.judge.clusters if one.leader]

    async def _write(self) -> None:
        for cluster in self._leading():
            cluster.write()
        self.judge.check_alarms()
        self.judge.check_space()

    async def _inspect(self) -> None:
        await self.judge.check_latest()
        await self.judge.check_past()

    async def _inspect_next_files(self, count: int) -> None:
        """Restore between two uploads, when the destination is half-way through a change."""
        with suppress(TimeoutError):
            async with asyncio.timeout(3 * DAY_MS / 1000):
                for _ in range(count):
                    self.bucket.has_new_file.clear()
                    await self.bucket.has_new_file.wait()
                    await self.judge.check_latest()

    async def _compact(self) -> None:
        for cluster in self._leading():
            self.world.note(f"{cluster} compacts its log")
            cluster.compact()

    # Nodes

    async def _fail_over(self) -> None:
        world = self.world
        async with self._busy:
            if not self._leading():
                return
            cluster = world.random.choice(self._leading())
            old = cluster.leader
            cluster.write()
            kind = world.deal(
                "handover", "partition", "crash", "aimed crash", "restart", "power cut"
            )
            world.reach(f"failover: {kind}", cluster)
            if kind in ("handover", "partition"):
                cluster.elect()
                cluster.write()
                await self._wait_between(1, 10 if kind == "handover" else 10 * HOUR_MS)
                if cluster.leader is not old:
                    old.become(Role.FOLLOWER)
                return
            if kind == "aimed crash":
                old.requests_until_crash = world.random.randint(1, 40)
                while not old.is_dead and cluster.leader is old:
                    await self._wait(HOUR_MS)
            node_ids = NODE_IDS if kind in ("restart", "power cut") else [old.node_id]
            await cluster.stop(*node_ids, crash=kind != "restart")
            await self._wait_between(500, DAY_MS if kind == "power cut" else MINUTE_MS)
            cluster.start()
            if world.chance(0.3):
                await self._wait_between(1, 2_000)
                world.reach("a new leader is replaced within seconds")
                old = cluster.leader
                cluster.elect()
                old.become(Role.FOLLOWER)
        if world.chance(0.3):
            await self._wait_between(1, MINUTE_MS)
            await self.judge.check_latest()

    def _remembers(self, cluster: Cluster) -> bool:
        """Return whether a cluster has had the time to record its settings and its nodes' sites."""
        return (
            self._level == HIGHEST_LEVEL
            and cluster in self.judge.owed
            and cluster.full_backups[-1].stored_ms > self._upgraded_ms + DAY_MS
        )

    async def _restart(self, cluster: Cluster, node_ids: Sequence[str]) -> None:
        if cluster.leader:
            await cluster.stop(*node_ids, crash=False)
            cluster.start()

    async def _lose_setting(self) -> None:
        """Some nodes restart without the key or the destination, and one of them is elected."""
        world = self.world
        async with self._busy:
            cluster = self.judge.production
            if not cluster.leader or not self._remembers(cluster):
                return
            node_ids = world.random.sample(NODE_IDS, world.deal(1, 2, 3))
            cluster.lacking = dict.fromkeys(node_ids, lacks := world.deal("key", "destination"))
            world.reach(f"{'all' if len(node_ids) == 3 else 'some'} nodes lack the {lacks}")
            await self._restart(cluster, node_ids)
            if not (old := cluster.leader).lacks:
                cluster.elect(node_ids[0])
                old.become(Role.FOLLOWER)
            unfit = cluster.leader
            await self._wait(MINUTE_MS)
            self.judge.check_unfit_node(unfit)
        await self._wait_between(2 * DAY_MS, 8 * DAY_MS)
        async with self._busy:
            world.note(f"the nodes of {cluster} have all settings")
            cluster.lacking = {}
            await self._restart(cluster, node_ids)

    async def _move_node(self) -> None:
        """One disk moves to another host while the others keep running, so this is no copy."""
        async with self._busy:
            cluster = self.judge.production
            self.judge.observe()
            if self.judge.has_settled(cluster) and not cluster.lacking:
                node_id = cluster.leader.node_id
                self.world.reach("one node moves", node_id)
                cluster.sites[node_id] += "+"
                await self._restart(cluster, [node_id])

    async def _flap(self, elections: int) -> None:
        async with self._busy:
            cluster = self.judge.production
            for _ in range(elections):
                old = cluster.leader
                cluster.elect()
                old.become(Role.FOLLOWER)
                await self._wait(300)

    async def _outlive_the_ancestry(self) -> None:
        """Elect more leaders than a backup's header can list, and wait until their files are gone.
        Until then, a copy of an older disk is a documented limit."""
        world, cluster = self.world, self.judge.production
        await self._flap(MAX_BRANCHES + 10)
        await self.judge.check_latest()
        ended_ms = world.now_ms
        while any(
            one.stored_ms < ended_ms for one in self.bucket.files.values() if cluster.owns(one)
        ):
            await self._wait(DAY_MS)
        await self._flap(1)
        while cluster.full_backups[-1].stored_ms < cluster.undisturbed_ms:
            await self._wait(DAY_MS)
        if world.settings.is_continuous:  # otherwise only a leader that takes a backup counts
            world.reach("a disk is over a hundred elections old")

    async def _set_clocks(self) -> None:
        world = self.world
        cluster = world.random.choice(self.judge.clusters)
        error_ms = world.deal(*_CLOCK_ERRORS_MS) * world.deal(-1, 1)
        if world.deal("leader", "all", "all") == "leader" and cluster.leader:
            world.reach("the leader's clock is wrong", f"{cluster} {error_ms / DAY_MS:.3f} days")
            cluster.clock_errors_ms[cluster.leader.node_id] = error_ms
        else:
            way = "ahead" if error_ms > 0 else "behind"
            world.reach(f"all clocks are {way}", f"{cluster} {error_ms / DAY_MS:.3f} days")
            cluster.clock_error_ms = error_ms
            cluster.disturb()
        await self._inspect_next_files(1)
        await self._wait_between(6 * HOUR_MS, 10 * DAY_MS)
        await self.judge.check_latest()
        world.note(f"the clocks of {cluster} are right")
        cluster.clock_error_ms, cluster.clock_errors_ms = 0, {}
        cluster.disturb()
        await self._inspect_next_files(1)
        await self._wait(SETTLING_MS + world.settings.interval_ms)
        await self.judge.check_latest()

    # The store

    async def _disturb_store(self) -> None:
        world, bucket = self.world, self.bucket
        kind = world.deal("down", "unreliable", "slow")
        world.reach(f"the store is {kind}")
        if kind == "slow":
            world.slowest_job_ms = 10 * MINUTE_MS
        else:
            bucket.failure_rate = 1 if kind == "down" else world.random.choice([0.02, 0.1, 0.3])
        await self._wait_between(6 * HOUR_MS, 6 * DAY_MS)
        await self.judge.check_latest()
        world.note("the store has recovered")
        bucket.failure_rate, world.slowest_job_ms = 0, 50

    async def _hide_files(self) -> None:
        world, cluster = self.world, self.judge.production
        if cluster in self.judge.owed:
            world.reach("the store lists no new files")
            cluster.unlisted_since_ms = world.now_ms
            await self._wait_between(3 * DAY_MS, 12 * DAY_MS)
            world.note("the store lists all files")
            cluster.unlisted_since_ms = 0
            cluster.disturb()

    async def _lock_files(self) -> None:
        world, bucket = self.world, self.bucket
        lock_ms = world.between(3 * DAY_MS, 20 * DAY_MS)
        if world.deal("one", "new") == "one" and bucket.files:
            file = world.random.choice(list(bucket.files.values()))
            world.reach("one file is locked", file.name)
            file.locked_until_ms = max(file.locked_until_ms, world.now_ms + 2 * lock_ms)
        else:
            world.reach("new files are locked", f"for {lock_ms / DAY_MS:.1f} days")
            bucket.lock_ms = lock_ms
            await self._wait_between(DAY_MS, 15 * DAY_MS)
            bucket.lock_ms = 0

    async def _rotate_credentials(self) -> None:
        bucket = self.bucket
        self.world.reach("credentials are rotated")
        bucket.current_secret += 1
        bucket.accepted_secrets.add(bucket.current_secret)
        await self._wait_between(1, DAY_MS)
        bucket.accepted_secrets = {bucket.current_secret}

    async def _rotate_key(self) -> None:
        """The new key reaches one node after another."""
        self.world.reach("the key is rotated")
        first, *others = self.world.random.sample(NODE_IDS, len(NODE_IDS))
        self._replace_key([first])
        await self._inspect_next_files(3)
        for node_id in others:
            await self._wait_between(MINUTE_MS, 5 * DAY_MS)
            self._key_files[node_id].write_bytes(self._key_files[first].read_bytes())
            for cluster in self.judge.clusters:
                cluster.disturb()

    def _replace_key(self, node_ids: list[str] | tuple[str, ...]) -> None:
        new = self.world.folder / f"{next(self._numbers)}.key"
        key = create_key(new)
        self.judge.keys[key.id] = key
        for node_id in node_ids:
            path = self._key_files[node_id] = self.world.folder / f"{node_id}.key"
            path.touch(0o600)
            path.write_bytes(new.read_bytes())
        for cluster in self.judge.clusters:
            cluster.disturb()

    # Other clusters

    def _cluster(self, role: str, disk: Disk) -> Cluster:
        return Cluster(self.world, f"{role}-{next(self._numbers)}", disk, self._key_files)

    def _empty_cluster(self, role: str) -> Cluster:
        chunks = chunks_of(new_machine(level=self._level))
        return self._cluster(role, Disk(chunks, [AppliedEntry(1, 0, None)], 0))

    def _restored_cluster(self, role: str, backup: Restored) -> Cluster:
        """See `coord.node.recovery.seed`."""
        chunks = list(with_row(iter(backup.chunks), (RESTORED, ())))
        disk = Disk(chunks, [AppliedEntry(2, 1, None)], self.world.now_ms // 1000)
        cluster = self._cluster(role, disk)
        cluster.start()
        cluster.commit()
        return cluster

    async def _resume(self, cluster: Cluster) -> None:
        await self._wait_between(MINUTE_MS, DAY_MS)
        cluster.commit(CommandKind.RESUME_CLUSTER)
        cluster.write()

    async def _change_clusters(self) -> None:
        """Only one rival exists at a time."""
        if self._level < HIGHEST_LEVEL:
            await self._upgrade()
        elif self.judge.production in self.judge.owed:
            common = [self._lose_production, self._copy_disk] * 2
            rare = self._restore_for_drill, self._found_again, self._start_elsewhere
            await self.world.deal(*common, *rare)()

    async def _upgrade(self) -> None:
        await self._wait(30 * DAY_MS)
        async with self._busy:
            self.world.reach("the cluster is upgraded")
            self._level, self._upgraded_ms = HIGHEST_LEVEL, self.world.now_ms
            request = cluster_pb2.RaiseLevelRequest(level=HIGHEST_LEVEL)
            self.judge.production.commit(CommandKind.RAISE_LEVEL, request.SerializeToString())

    async def _lose_production(self) -> None:
        world, judge, old = self.world, self.judge, self.judge.production
        async with self._busy:
            past = await judge.check_past()
            await old.stop(crash=True)
            world.reach("production is lost, and restored" + (" to the past" if past else ""))
            await self._wait_between(MINUTE_MS, DAY_MS)
            backup = past or await judge.check_latest()
            assert backup is not None
            judge.replaced.append(old)
            judge.production = self._restored_cluster("production", backup)
            await self._resume(judge.production)
        await self._wait_between(HOUR_MS, 4 * DAY_MS)
        await judge.check_latest()
        if world.deal("starts again", "stays down") == "starts again":
            world.reach("a replaced cluster starts again")
            async with self._busy:
                judge.rivalry = Rivalry(judge.replaced.pop(), judge.production)
                old.start()
            await self._end_rivalry()
        elif judge.production in judge.owed and world.chance(0.5):
            for one in judge.replaced:
                await self._delete_files_of(one)

    async def _copy_disk(self) -> None:
        world, judge, original = self.world, self.judge, self.judge.production
        async with self._busy:
            disk, sites = original.copy_disk(), dict(original.sites)
        if (age_ms := world.deal(0, HOUR_MS, 3 * DAY_MS, 20 * DAY_MS, None)) is None:
            await self._outlive_the_ancestry()
        else:
            await self._wait(age_ms)
        async with self._busy:
            copy = self._cluster("copy", disk)
            copy.sites = sites  # as a clone of the whole machines, so only the fork shows it
            judge.rivalry = Rivalry(original, copy)
            is_pruned = all(one.stored_ms > disk.taken_ms for one in self.bucket.files_of(original))
            world.reach("a copy starts" + (" after all its files were pruned" if is_pruned else ""))
            if world.deal("rollback", "drill", "drill") == "rollback":
                world.reach("production is rolled back to the copy")
                await original.stop(crash=True)
                judge.production = copy
            copy.start()
            copy.write()
        await self._end_rivalry()

    async def _start_elsewhere(self) -> None:
        """Production stops, and its disks start on other hosts. That is a drill or a move."""
        world, judge, original = self.world, self.judge, self.judge.production
        while not self._remembers(original):
            await self._wait(DAY_MS)
        async with self._busy:
            await original.stop(crash=False)
            copy = self._cluster("elsewhere", original.copy_disk())
            copy.may_be_copy = True
            judge.rivalry = Rivalry(original, copy)
            copy.start()
            copy.write()
        await self._inspect_next_files(1)
        await self._wait((world.settings.keep + 2) * world.settings.interval_ms)
        await judge.check_latest()
        if world.deal("drill", "move") == "drill":
            async with self._busy:
                world.reach("production starts again after a drill on its disks")
                original.start()
                original.write()
            await self._end_rivalry()
            return
        async with self._busy:
            world.reach("an operator confirms a move")
            copy.commit(CommandKind.CONFIRM_MOVE)
            copy.may_be_copy = False
            copy.disturb()
            judge.production = copy
        while not judge.has_settled(copy):
            await self._wait(DAY_MS)
        judge.rivalry = None
        await judge.check_latest()

    async def _restore_for_drill(self) -> None:
        judge = self.judge
        async with self._busy:
            backup = await judge.check_latest()
            assert backup is not None
            self.world.reach("a restored cluster runs alongside production")
            drill = self._restored_cluster("drill", backup)
            judge.rivalry = Rivalry(judge.production, drill)
            await self._resume(drill)
        await self._end_rivalry()

    async def _found_again(self) -> None:
        async with self._busy:
            self.world.reach("an empty cluster of the same name starts")
            stranger = self._empty_cluster("stranger")
            self.judge.rivalry = Rivalry(self.judge.production, stranger, is_related=False)
            stranger.start()
            stranger.write()
        await self._end_rivalry()

    async def _end_rivalry(self) -> None:
        """The rival runs for a while. Some time after it has stopped, the operator cleans up."""
        judge = self.judge
        rival = judge.clusters[1]
        await self._wait_between(10 * MINUTE_MS, 15 * DAY_MS)
        await judge.check_latest()
        async with self._busy:
            self.world.note(f"{rival} stops")
            await rival.stop(crash=self.world.chance(0.5))
        await self._wait_between(DAY_MS, 15 * DAY_MS)
        await judge.check_latest()
        while judge.production not in judge.owed:
            await self._wait(DAY_MS)
        await self._delete_files_of(rival)
        judge.rivalry = None
        judge.production.disturb()
        await judge.check_latest()

    async def _delete_files_of(self, cluster: Cluster) -> None:
        files = [
            one for one in self.bucket.files_of(cluster) if not self.judge.production.owns(one)
        ]
        await self._wait(max([0, *[one.locked_until_ms - self.world.now_ms for one in files]]))
        self.world.note(f"the operator deletes the files of {cluster}")
        for file in files:
            self.bucket.files.pop(file.name, None)


def live_a_year(seed: int, days: int = 365, diary: list[str] | None = None) -> World:
    """Return the world at the end, or raise BrokenRuleError with the last lines of its diary."""
    with (
        tempfile.TemporaryDirectory(prefix="coord-year-") as folder,
        asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner,
    ):
        return runner.run(_live(seed, days, Path(folder), [] if diary is None else diary))


async def _live(seed: int, days: int, folder: Path, diary: list[str]) -> World:
    loop = asyncio.get_running_loop()
    with VirtualTime(loop).running() as time:
        world = World(seed, Settings.of(seed), time, folder)
        world.diary = diary
        loop.run_in_executor = world.run_in_executor
        year, secret = Year(world), random.Random(f"secrets {seed}")
        with (
            mock.patch.object(s3, "_new_client", year.bucket.new_client),
            mock.patch("secrets.token_bytes", secret.randbytes),
            mock.patch("secrets.randbelow", secret.randrange),
            mock.patch("gc.freeze"),  # loading a snapshot would freeze this process's garbage
            mock.patch("time.time", world.unix_s),
            structlog.testing.capture_logs() as logs,
        ):
            try:
                await year.live(days)
            except BrokenRuleError as violation:
                violation.add_note(f"python -m tests.support.backup_year {seed} --diary")
                violation.add_note("\n".join([str(world.settings), *world.diary[-30:]]))
                raise
    if crashes := [one for one in logs if one["event"] == "backup.crashed"]:
        raise BrokenRuleError("crashed", str(crashes[0]))
    return world
