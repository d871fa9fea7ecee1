"""The background work on a node's values: flushes, repair, garbage collection and the values of
snapshots. It does no I/O itself, so the simulator runs it too."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from coord.common.records import dataclass
from coord.storage.values.front import Values
from coord.storage.values.repair import Repair
from coord.storage.values.scrub import Scrub
from coord.storage.values.writer import Synced
from coord.storage.wal.errors import DiskFullError

VALUES_MISSING: Final = "VALUES_MISSING"
VALUES_LOST: Final = "VALUES_LOST"
_DELETE_AT_ONCE: Final = 512
_MARK_AT_ONCE: Final = 50_000
_MAINTAIN_S: Final = 2.0
_SPARE_S: Final = 15.0  # the store keeps reusable space for the writes of two such periods


@dataclass(slots=True)
class Census:
    """A census of the inventory, with `Values.released_bytes` at its start."""

    number: int
    released_bytes: int


@dataclass(slots=True)
class _Import:
    """The values of a received snapshot, while they are marked and fetched."""

    unmarked: list[bytes]
    source: str
    done: Synced
    fetching: bool = False
    syncing: bool = False


class Upkeep:
    """The background work of one node. `tick` drives it."""

    def __init__(self, values: Values) -> None:
        self._values = values
        self._inventory = values.inventory
        self._repair = Repair(values, self._round_ended)
        self._scrub = Scrub(values)
        values.damaged += len(self._inventory.missing)  # found while the snapshot was loaded
        self._import: _Import | None = None
        self._lost = 0
        self._repaired = 0  # how many of `Values.damaged` have been replaced durably
        self._collected_bytes = 0  # `released_bytes` at the last census of the state
        self._retained_bytes = 0  # of these, what only the older snapshot keeps
        self._flush_at = self._maintain_at = self._spare_at = 0.0
        self._written = (0, 0)  # `written_bytes` at the start of the last two periods
        self._busy = False  # with a deletion or with maintenance
        self._paused = False  # the last one has found no space

    def tick(self, now: float, *, disk_is_full: bool = False) -> None:
        """Do the periodic work."""
        values = self._values
        if now >= self._flush_at:
            self._flush_at, self._paused = now + values.limits.flush_s, False
            values.writer.flush_if_due()
        if values.searches is not None:
            values.searches.tick()
        if self._import is not None and not self._import.fetching:
            self._mark_some(self._import)
        self._scrub.tick(now)
        self._repair.tick(now)
        if not self._inventory.missing:
            self._lost = 0
        self.collect()
        if now >= self._maintain_at and not self._busy and values.used_bytes:
            self._maintain_at = now + _MAINTAIN_S
            self._maintain(0 if disk_is_full else self._spare_bytes(now))

    # Snapshots

    def begin_census(self) -> Census:
        """Begin a census. The caller then marks each key in the inventory."""
        return Census(self._inventory.begin_census(), self._values.released_bytes)

    def state_counted(self, census: Census) -> None:
        """Record that a complete census describes the applied state."""
        self._inventory.state_counted(census.number)
        self._retained_bytes = census.released_bytes - self._collected_bytes
        self._collected_bytes = census.released_bytes

    @property
    def uncounted_garbage(self) -> int:
        """The estimated bytes that only a new census can reveal as garbage."""
        return self._values.released_bytes - self._collected_bytes

    @property
    def wants_snapshot(self) -> bool:
        """True if a new snapshot would free space or might end an alarm."""
        return self._lost > 0 or self.uncounted_garbage >= self._values.limits.garbage_bytes

    @property
    def wants_purge(self) -> bool:
        """True if deleting the older snapshot would free space."""
        older = self._inventory.older_census
        if older == 0:  # from before the start, so its values are unknown
            return len(self._inventory) > 0
        return older is not None and self._retained_bytes >= self._values.limits.garbage_bytes

    def begin_import(self, keys: list[bytes], source: str, done: Synced) -> None:
        """Make the values of a snapshot from `source` durable here, then call `done`, possibly
        within this call. A value that `source` itself lacks stays missing, because waiting would
        keep this node out of the cluster for good."""
        self._import = _Import(keys, source, done)
        self._mark_some(self._import)

    def end_import(self, *, published: bool) -> None:
        """End the import, if there is one."""
        ended, self._import = self._import, None
        if ended is not None:
            self._inventory.end_import(published=published)

    def _mark_some(self, running: _Import) -> None:
        for key in running.unmarked[-_MARK_AT_ONCE:]:
            self._inventory.mark_imported(key)
        del running.unmarked[-_MARK_AT_ONCE:]
        if not running.unmarked:
            running.fetching = True
            self._inventory.drop_earlier_imports()
            self._repair.restart()

    def _round_ended(self) -> None:
        self._lost = self._repair.lost
        running = self._import
        if running is None or not running.fetching or running.syncing:
            return
        if self._repair.is_settled(running.source):
            running.syncing = True
            self._values.writer.sync(
                lambda error: running.done(error) if self._import is running else None
            )

    # Alarms

    @property
    def alarms(self) -> list[str]:
        """The present alarms, as words for programs. `problem` describes them for people."""
        inventory = self._inventory
        if self._import is not None or not any(map(inventory.is_in_use, inventory.missing)):
            return []
        return [VALUES_LOST if self._lost else VALUES_MISSING]

    @property
    def problem(self) -> str:
        """What is wrong with the values of this node, or ""."""
        if not self.alarms:
            return ""
        if self._lost:
            return (
                f"{self._lost} values are missing or damaged on every node, so reading them fails; "
                "restore a backup, or delete the tasks, workflows or blobs that they belong to"
            )
        cause = "".join([f" ({why})" for why in self._values.replacements[-1:]])
        return f"values are missing or damaged on this node{cause}; fetching them from other nodes"

    # Garbage

    def collect(self) -> bool:
        """Delete a slice of the garbage. Return False if there is nothing to do for now."""
        values, worker = self._values, self._values.worker
        if self._busy or self._paused:
            return False
        garbage = self._inventory.sweep(_DELETE_AT_ONCE, values.writer.pending if worker else ())
        if garbage and (garbage := values.adopt(garbage)):
            values.drop(garbage)
            if worker is not None:
                self._busy = True
                worker.run(lambda store: store.delete(garbage), self._after_deleting(garbage))
        return garbage is not None

    def _after_deleting(self, garbage: list[bytes]) -> Callable[[Any], None]:
        def deleted(outcome: Any) -> None:
            if isinstance(outcome, DiskFullError):
                self._inventory.add_stored(garbage)
                self._inventory.sweep_again()
            if self._has_worked(outcome):
                self.collect()

        return deleted

    def _maintain(self, spare_bytes: int) -> None:
        values = self._values
        if values.worker is None:
            return
        complete = self._is_repaired()

        def maintained(outcome: Any) -> None:
            if self._has_worked(outcome) and outcome:
                self._maintain_at = 0.0

        self._busy = True
        values.worker.run(lambda store: store.maintain(spare_bytes, complete=complete), maintained)

    def _is_repaired(self) -> bool:
        """Return whether no value is missing, and all replacements are durable. A busy node always
        has pending values, so this waits only for those queued before the repair ended."""
        if self._inventory.missing:
            return False
        damaged = self._values.damaged

        def synced(error: DiskFullError | None) -> None:
            if error is None:
                self._repaired = damaged

        if self._repaired != damaged:
            self._values.writer.sync(synced)
        return self._repaired == damaged

    def _spare_bytes(self, now: float) -> int:
        written = self._values.writer.written_bytes
        if now >= self._spare_at:
            self._spare_at, self._written = now + _SPARE_S, (self._written[1], written)
        return 2 * (written - self._written[0])

    def _has_worked(self, outcome: Any) -> bool:
        self._busy = False
        if isinstance(outcome, DiskFullError):
            self._paused = True
        elif isinstance(outcome, BaseException):
            self._values.store_failed(outcome)
        return not isinstance(outcome, BaseException)
