"""Restores from the bucket as an operator would, and judges the result by the ledger.

*Production* is the cluster that the operator relies on. A *rival* is another one that writes to the
same destination: a copy of a disk, a drill, or a replaced cluster that was started again."""

from __future__ import annotations

import io
import re
from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

from coord.node.recovery.moments import Moment
from coord.node.recovery.roll_forward import roll_forward
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.errors import BackupError
from coord.storage.backup.format import BackupReader
from tests.support.backup_year.bucket import MAX_SKEW_MS, Bucket, File
from tests.support.backup_year.cluster import Cluster, Node
from tests.support.backup_year.world import (
    DESTINATION,
    HOUR_MS,
    POLL_MS,
    BrokenRuleError,
    World,
    current_node,
)

# One poll finds that a full backup is needed, the next takes it, and a third stores the log.
SETTLING_MS = 3 * POLL_MS + HOUR_MS


class Restored(NamedTuple):
    digest: str
    revision: int
    chunks: list[bytes]


@dataclass
class Rivalry:
    """`parent` is the one of both clusters from which `child` was copied or restored, if it was."""

    parent: Cluster
    child: Cluster
    is_related: bool = True
    forked_ms: int = 0  # when the judge first saw that both had stored writes of their own

    def other_than(self, cluster: Cluster) -> Cluster:
        return self.child if cluster is self.parent else self.parent


class Judge:
    """`owed` has, for each cluster, the revision that a restore must reach by now. `replaced` are
    the stopped clusters of which production is the successor, oldest first."""

    def __init__(self, world: World, bucket: Bucket, production: Cluster) -> None:
        self.production = production
        self.replaced: list[Cluster] = []
        self.rivalry: Rivalry | None = None
        self.keys: dict[str, BackupKey] = {}
        self.owed: dict[Cluster, int] = {}
        self._world = world
        self._bucket = bucket
        bucket.on_delete = self._check_deletion
        self._last_key: BackupKey | None = None

    @property
    def clusters(self) -> list[Cluster]:
        rival = [self.rivalry.other_than(self.production)] if self.rivalry else []
        return [self.production, *rival]

    def observe(self) -> None:
        """Bring the ledger up to date. Call this before and after each event."""
        world, settings = self._world, self._world.settings
        if world.violations:
            raise world.violations[0]
        for cluster in self.clusters:
            if cluster.clock_error_ms:
                cluster.clock_was_wrong_ms = world.now_ms
            if self._is_excused(cluster):
                cluster.disturb()
            elif self.has_settled(cluster):
                interval_ms = 0 if settings.is_continuous else settings.interval_ms
                if revision := cluster.revision_at(world.now_ms - SETTLING_MS - interval_ms):
                    self.owed[cluster] = revision

    def _is_excused(self, cluster: Cluster) -> bool:
        world = self._world
        return (
            cluster.leader is None
            or cluster.leader.state.ctx.on_hold
            or all(map(self._cannot_store, cluster.nodes.values()))
            or self._bucket.failure_rate > 0
            or world.slowest_job_ms > 1_000
            or (world.settings.checks_request_time and abs(cluster.clock_error_ms) > MAX_SKEW_MS)
        )

    def _cannot_store(self, node: Node) -> bool:
        is_skewed = abs(node.cluster.clock_errors_ms.get(node.node_id, 0)) > MAX_SKEW_MS
        return bool(node.lacks) or (is_skewed and self._world.settings.checks_request_time)

    def has_settled(self, cluster: Cluster, extra_ms: int = 0) -> bool:
        return self._world.now_ms - cluster.undisturbed_ms >= SETTLING_MS + extra_ms

    # Restores

    async def restore(self, source: str = DESTINATION, **limit: int) -> Restored | str:
        """Run `backup create --from`, and return the result or the refusal. If the command asks for
        another key, pass that."""
        key, tried, refusals = self._last_key, [], []
        while key not in tried:
            tried.append(key)
            try:
                return await self._restore(source, key, Moment(**limit))
            except BackupError as error:
                refusals.append(refusal := str(error))
            if wanted := re.search(r"(?:pass|encrypted with) key (\w+)|omit --key-file", refusal):
                self._world.reached["a restore asks for another key"] += 1
                key = self._last_key = self.keys.get(wanted[1])
        return "\n".join(refusals)

    async def _restore_latest(self, source: str = DESTINATION) -> Restored | str:
        """If the end of the log cannot be used, a refusal must name a moment that can."""
        result = await self.restore(source)
        advice = isinstance(result, str) and re.search(r"pass --until (\S+)", result)
        if not advice or not any(map(self._has_loose_end, [*self.clusters, *self.replaced])):
            return result
        self._world.reached["a restore names the last moment that it can reach"] += 1
        until_ms = round(datetime.fromisoformat(advice[1]).timestamp() * 1000)
        second = await self.restore(source, until_ms=until_ms)
        return f"{result}, and then: {second}" if isinstance(second, str) else second

    def _has_loose_end(self, cluster: Cluster) -> bool:
        """Return whether a cluster has stored a piece of its log that no backup leads to: the
        backup's upload has failed, or the backup has a newer key."""
        backups = {one.name.removesuffix(".backup"): one for one in self._bucket.full_backups}
        last = cluster.full_backups[-1] if cluster.full_backups else None
        return any(
            piece.name.rsplit(".", 2)[0] not in backups or (last and piece.key_id != last.key_id)
            for piece in self._bucket.files_of(cluster)
            if not piece.is_full_backup and (not last or piece.stored_ms >= last.stored_ms)
        )

    async def _restore(self, source: str, key: BackupKey | None, moment: Moment) -> Restored:
        def warn(text: str) -> None:
            if source == DESTINATION or "have forked" not in text:
                raise BrokenRuleError(
                    "false alarm", f"no file was damaged, but a restore warns: {text}"
                )

        info, _ = await roll_forward(source, "s3://backups/out", key, moment, lambda *_: None, warn)
        data = self._bucket.outputs.pop(info.path.removeprefix("s3://backups/"))
        reader = BackupReader(io.BytesIO(data).read, "out", key)
        chunks = list(reader.chunks())
        return Restored(reader.finish().digest, reader.manifest.revision, chunks)

    async def check_latest(self) -> Restored | None:
        """Judge a restore of the latest state. Return production's, if it can be restored."""
        self.observe()
        result = await self._restore_latest()
        self._world.note(f"restore: {result if isinstance(result, str) else result.revision}")
        claimants = self._claimants() if not self._is_move_in_doubt() else self.clusters
        if isinstance(result, str):
            return await self._check_refusal(result, claimants)
        if len(claimants) == 2:
            raise BrokenRuleError(
                "guessed", f"two histories are stored, but got {self._name(result)}"
            )
        if not any(self._is_fresh(result, one) for one in claimants or self.clusters):
            raise self._wrong(result, (claimants or self.clusters)[0])
        self._world.reached["a restore gives the latest state"] += 1
        if self.production in self.owed and any(map(self._bucket.files_of, self.replaced)):
            self._world.reached["a restore prefers a successor"] += 1
        if any(one.has_wrong_date for one in self._bucket.files.values()):
            self._world.reached["a restore among files with wrong dates"] += 1
        return result if self._is_fresh(result, self.production) else None

    async def _check_refusal(self, refusal: str, claimants: list[Cluster]) -> Restored | None:
        if not any(one.is_full_backup for one in self._bucket.files.values()) and not self.owed:
            return None
        choices = dict.fromkeys(re.findall(r"--from (s3://\S+)", refusal))
        if not choices or not self.rivalry or not self._bucket.files_of(self.clusters[1]):
            raise BrokenRuleError("refused", refusal)
        results = [await self._restore_latest(one) for one in choices]
        restored = [one for one in results if isinstance(one, Restored)]
        for one in restored:
            if not any(one.digest in other.states for other in [*self.clusters, *self.replaced]):
                raise self._wrong(one, self.production)
        for cluster in self.clusters:
            is_due = cluster in claimants or cluster in self.owed
            if is_due and not any(self._is_fresh(one, cluster) for one in restored):
                got = [one if isinstance(one, str) else self._name(one) for one in results]
                raise BrokenRuleError(
                    "history lost",
                    f"no choice leads to revision {self.owed.get(cluster)} of {cluster}: {got}; "
                    f"the refusal was: {refusal}",
                )
        self._world.reached["a restore refuses a fork, and each history can be chosen"] += 1
        return next((one for one in restored if self._is_fresh(one, self.production)), None)

    def _claimants(self) -> list[Cluster]:
        """Return the rivals that have stored a write which the other one does not supersede."""
        if (rivalry := self.rivalry) is None:
            return []
        parent, child = rivalry.parent, rivalry.child
        if child.disk.origin:
            shared = dict.fromkeys((parent, child), child.revision_at(child.disk.taken_ms))
        elif rivalry.is_related and child.full_backups:
            shared = {parent: parent.revision_at(child.full_backups[0].stored_ms), child: 0}
        else:
            shared = {parent: 0, child: 0}
        return [
            cluster
            for cluster, revision in shared.items()
            if (cluster.full_backups or cluster.disk.origin)
            and any(one.revision > revision for one in self._bucket.files_of(cluster))
        ]

    def _is_move_in_doubt(self) -> bool:
        """Return whether a possible copy has stored a file, and the original has a backup."""
        rivalry = self.rivalry
        if not rivalry or not rivalry.child.may_be_copy:
            return False
        files = filter(rivalry.parent.owns, self._bucket.files.values())
        return any(one.is_full_backup for one in files) and bool(
            self._bucket.files_of(rivalry.child)
        )

    def _is_fresh(self, result: Restored, cluster: Cluster) -> bool:
        """Until a restored cluster owes a backup, its predecessor's state will do."""
        line = [*self.replaced, cluster]
        if self.rivalry and cluster is self.rivalry.child and self.rivalry.is_related:
            line.insert(-1, self.rivalry.parent)
        for one in reversed(line):
            if result.digest in one.states:
                return result.revision >= self.owed.get(one, 0)
            if one in self.owed:
                break
        return False

    def _name(self, result: Restored) -> str:
        owners = [one for one in [*self.clusters, *self.replaced] if result.digest in one.states]
        return f"revision {result.revision} of {owners[0] if owners else 'no cluster'}"

    def _wrong(self, result: Restored, cluster: Cluster) -> BrokenRuleError:
        rule = "stale" if result.digest in cluster.states else "wrong state"
        wanted = f"revision {self.owed.get(cluster)} of {cluster} or a later one"
        return BrokenRuleError(rule, f"got {self._name(result)}, but expected {wanted}")

    async def check_past(self) -> Restored | None:
        """Judge a restore to a moment that the stored log must cover, if there is one."""
        self.observe()
        world, cluster = self._world, self.production
        files = list(filter(cluster.owns, self._bucket.files.values()))
        backups = [one for one in self._bucket.files_of(cluster) if one.is_full_backup]
        if self.rivalry or not world.settings.is_continuous or not backups:
            return None
        first_ms = max(
            cluster.undisturbed_ms + SETTLING_MS, backups[-world.settings.keep :][0].stored_ms
        )
        last_ms = world.now_ms - SETTLING_MS
        if first_ms >= last_ms or any(one.has_wrong_date for one in files):
            return None
        until_ms = world.random.randrange(first_ms, last_ms)
        result, revision = await self.restore(until_ms=until_ms), cluster.revision_at(until_ms)
        if isinstance(result, str):
            raise BrokenRuleError("refused", result)
        if revision and cluster.states.get(result.digest) != revision:
            raise BrokenRuleError(
                "wrong moment", f"got {self._name(result)}, not revision {revision}"
            )
        world.reached["a restore gives a past moment"] += 1
        return result

    # Alarms

    def check_alarms(self) -> None:
        """Both sides of a fork report it, and no other cluster does."""
        world, rivalry = self._world, self.rivalry
        forked_for_ms = 0
        if rivalry and rivalry.is_related and len(self._claimants()) == 2:
            rivalry.forked_ms = rivalry.forked_ms or world.now_ms
            forked_for_ms = world.now_ms - rivalry.forked_ms
        for cluster in filter(self.has_settled, self.clusters):
            is_raised = "BACKUP_FORKED" in cluster.leader.backups.alarms
            if is_raised and not rivalry:
                raise BrokenRuleError("false alarm", f"{cluster} reports a fork")
            if forked_for_ms > SETTLING_MS:
                if not is_raised:
                    raise BrokenRuleError("silent fork", f"{cluster} reports no fork")
                world.reached["a cluster reports a fork"] += 1
            self._check_settings(cluster)
            self._check_listing_alarm(cluster)
            self._check_move_alarm(cluster)

    def _check_settings(self, cluster: Cluster) -> None:
        """The cluster has settled, so one of its nodes has all settings."""
        if lacks := cluster.leader.lacks:
            raise BrokenRuleError("no hand-over", f"{cluster} has a leader without the {lacks}")

    def check_unfit_node(self, node: Node) -> None:
        """A node that has led without a setting reports that, even after it has handed over."""
        wanted = {"BACKUP_FAILED", *(["BACKUP_UNENCRYPTED"] if node.lacks == "key" else [])}
        if not wanted.issubset(node.backups.alarms):
            raise BrokenRuleError("silent leader", f"{node} has led without the {node.lacks}")

    def _check_listing_alarm(self, cluster: Cluster) -> None:
        world, activity = self._world, cluster.leader.backups
        is_raised = activity.listing_failure.error and "BACKUP_FAILED" in activity.alarms
        if since_ms := cluster.unlisted_since_ms:
            stored_ms = [one.stored_ms for one in cluster.full_backups]
            is_due = any(since_ms < one < world.now_ms - SETTLING_MS for one in stored_ms)
            if is_due and not is_raised:
                raise BrokenRuleError("silent loss", f"{cluster} misses none of its unlisted files")
            world.reached["a leader reports an unlisted file"] += is_due
        elif is_raised and self.has_settled(cluster, 3 * world.settings.interval_ms):
            raise BrokenRuleError("false alarm", f"{cluster}: {activity.listing_failure.error}")

    def _check_move_alarm(self, cluster: Cluster) -> None:
        is_raised = "BACKUP_MOVED" in cluster.leader.backups.alarms
        if is_raised and not cluster.may_be_copy:
            raise BrokenRuleError("false alarm", f"{cluster} reports a move")
        files = filter(cluster.owns, self._bucket.files.values())
        if cluster.may_be_copy and any(one.writer is not cluster for one in files):
            if not is_raised:
                raise BrokenRuleError("silent move", f"{cluster} reports no move")
            self._world.reached["a cluster reports a move"] += 1

    # Space

    def _check_deletion(self, file: File, deleter: Cluster) -> None:
        """Once the destination shows a copy, each side spares the backups that the other keeps."""
        world = self._world
        if not deleter.owns(file):
            world.report("foreign file pruned", f"{deleter} deleted {file.name} of {file.writer}")
        if deleter.may_be_copy and file.writer is not deleter:
            world.report("earlier file pruned", f"{deleter} may be a copy, but deleted {file.name}")
        if lacks := current_node.get().lacks:
            world.report(
                "unfit leader prunes", f"{deleter} deleted {file.name} without the {lacks}"
            )
        for other in [one for one in self.clusters if one is not deleter and one.owns(file)]:
            files = list(filter(other.owns, self._bucket.files.values()))
            backups = sorted(
                (one for one in files if one.is_full_backup), key=lambda one: one.last_index
            )
            if file in backups[-world.settings.keep :] and not all(map(deleter.owns, files)):
                world.report(
                    "needed file pruned", f"{deleter} deleted {file.name}, which {other} keeps"
                )

    def check_space(self) -> None:
        """After an undisturbed backup, a cluster has nothing older than the backups that it keeps.
        The exceptions are locked files, those from before a fork, and all if some are unlisted."""
        world, settings = self._world, self._world.settings
        for cluster in self.clusters:
            if not self.has_settled(cluster, settings.interval_ms):
                continue
            if not cluster.full_backups:
                raise BrokenRuleError("stale", f"{cluster} has stored no backup")
            last = cluster.full_backups[-1]
            if last.stored_ms < world.now_ms - SETTLING_MS - settings.interval_ms:
                raise BrokenRuleError("stale", f"the last full backup of {cluster} is {last.name}")
            if last.stored_ms > world.now_ms - HOUR_MS or cluster.unlisted_since_ms:
                continue
            # A new leader keeps one more backup, and a lock extends the period.
            older = cluster.full_backups[: -settings.keep - 1]
            while older and older[-1].locked_until_ms >= last.stored_ms:
                older.pop()
            if not older:
                continue
            for file in self._bucket.files.values():
                is_expired = (
                    file.stored_ms < older[-1].stored_ms and file.locked_until_ms < last.stored_ms
                )
                if is_expired and [one for one in self.clusters if one.owns(file)] == [cluster]:
                    raise BrokenRuleError("unbounded", f"{file.name} remains after {last.name}")
            world.reached["old files are gone"] += 1
