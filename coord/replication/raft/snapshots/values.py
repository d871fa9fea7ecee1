"""The part that values have in snapshots.

A snapshot holds only references. It is published once its values are durable in this node's store,
because the log that carried them is dropped afterwards. Each snapshot is also a census for garbage
collection, so one is taken for that purpose alone if the log grows too slowly.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final

from coord.replication.port import KeepsValues, SnapshotSource, StateMachine
from coord.replication.raft.snapshots.transfer import KEEP_SNAPSHOTS
from coord.storage.values.front import Values
from coord.storage.values.inventory import Pin
from coord.storage.values.upkeep import Census, Upkeep

_REST: Final = 10.0  # between snapshots for garbage alone, in times the duration of the last one


class SnapshotValues:
    """The values of one replica's snapshots. A machine without values gets an empty set."""

    def __init__(self, machine: StateMachine, now: Callable[[], float]) -> None:
        self._machine = machine
        self._now = now
        self.values = machine.values if isinstance(machine, KeepsValues) else Values()
        self.upkeep = Upkeep(self.values)
        self._inventory = self.values.inventory
        self._census = Census(0, 0)  # of the snapshot that is being taken or received
        self._began_at = now()
        self._collect_at = now() + self.values.limits.collect_s
        self._sending: dict[int, Pin] = {}

    @property
    def may_collect(self) -> bool:
        """True if it is not too early for work whose only purpose is to free space."""
        return self._now() >= self._collect_at

    def begin_snapshot(self) -> SnapshotSource:
        """Freeze the state for a snapshot that marks its values."""
        self._began_at, self._census = self._now(), self.upkeep.begin_census()
        if isinstance(self._machine, KeepsValues):
            return self._machine.begin_snapshot(self._inventory.mark)
        return self._machine.begin_snapshot()

    def receive(
        self, keys: list[bytes], source: str, done: Callable[[BaseException | None], None]
    ) -> None:
        """Fetch the values that this node lacks for a received snapshot, and make them durable."""
        self._began_at, self._census = self._now(), self.upkeep.begin_census()
        if keys:
            self.upkeep.begin_import(keys, source, done)
        else:
            done(None)

    def published(self, index: int, *, is_state: bool) -> None:
        """Note that the snapshot is durable. `is_state`: the applied state descends from it."""
        self._inventory.snapshot_added(index, self._census.number)
        self._inventory.snapshots_purged(KEEP_SNAPSHOTS)
        self.upkeep.end_import(published=True)
        if is_state:
            self.upkeep.state_counted(self._census)
        now = self._now()
        self._collect_at = now + max(self.values.limits.collect_s, _REST * (now - self._began_at))

    def purged(self) -> None:
        """Note that only the latest snapshot is left."""
        self._inventory.snapshots_purged(1)

    def sending(self, indexes: Collection[int]) -> None:
        """Keep the values of the snapshots that are being sent: their receivers will ask."""
        for index in indexes:
            if index not in self._sending:
                self._sending[index] = self._inventory.pin_snapshot(index)
        for index in [index for index in self._sending if index not in indexes]:
            self._sending.pop(index).release()
