"""The real segment store on a simulated disk, with the same faults as `SimValueStore`."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence

from chaos.sim.disk import SimDisk
from chaos.sim.nodes.value_store import PATH
from coord.storage.values.segments.segment import CRC_BYTES, ENTRY_BYTES
from coord.storage.values.segments.store import SegmentStore
from coord.storage.wal import DiskFullError

SEGMENT_BYTES = 6_000  # small, so that short runs evacuate and remove many segments
_CHANGES = 8  # a write that begins a segment makes about so many


class SimSegments:
    """The segments of one simulated disk. `crash_in` names the change, "write" or "delete", from
    whose start the power lasts for only a few more file operations."""

    def __init__(self, disk: SimDisk) -> None:
        self._disk = disk
        self._store: _Store | None = None  # the last one that was opened
        self.crash_in = ""
        self._changes_left = 0
        self.is_full: Callable[[], bool] = lambda: False

    def start(self) -> SegmentStore:
        """Return the store for a node that starts."""
        self._store = _Store(self._disk, self._before)
        return self._store

    def stored_keys(self) -> list[bytes]:
        """Return the keys on the disk, even while the node is down."""
        keys = self._store.keys() if self._store else ()
        return [key for key in keys if self.stored(key) is not None]

    def stored(self, key: bytes) -> bytes | None:
        """Return the bytes on the disk, without verifying them."""
        place = self._store.place_of(key) if self._store else None
        if place is None:
            return None
        path, offset, length = place
        return (self._disk.durable(path) or b"")[offset : offset + length] or None

    def spoil(self, key: bytes, value: bytes | None) -> None:
        """Replace the bytes of a value by as many others, or lose it."""
        assert self._store is not None
        place = self._store.place_of(key)
        assert place is not None
        path, offset, length = place
        self._disk.decay(path, offset, value or bytes(length))
        keys_path = path.removesuffix("values") + "keys"
        if value is None and (at := (self._disk.durable(keys_path) or b"").rfind(key)) >= 0:
            self._disk.decay(keys_path, at, bytes(ENTRY_BYTES))

    def crash_during(self, change: str, luck: float) -> None:
        """Cut the power in the next such change. `luck`, from 0 to 1, chooses the moment."""
        self.crash_in, self._changes_left = change, int(luck * _CHANGES)

    def lose_all(self) -> None:
        """Destroy the store. A running node finds out at its next change."""
        self._disk.destroy(PATH)

    def _before(self, change: str) -> None:
        if change == "write" and self.is_full():
            raise DiskFullError(PATH)
        if change == self.crash_in:
            self.crash_in = ""
            self._disk.crash_after(self._changes_left)


class _Store(SegmentStore):
    def __init__(self, disk: SimDisk, before: Callable[[str], None]) -> None:
        super().__init__(disk, PATH, segment_bytes=SEGMENT_BYTES)
        self._before = before

    def write(self, values: Mapping[bytes, bytes]) -> None:
        self._before("write")
        super().write(values)

    def delete(self, keys: Sequence[bytes]) -> None:
        self._before("delete")
        super().delete(keys)

    def keys(self) -> Iterator[bytes]:
        """The real order depends on the process, which would make runs unrepeatable."""
        return iter(sorted(super().keys()))

    def place_of(self, key: bytes) -> tuple[str, int, int] | None:
        """Return the file, offset and length of a value."""
        if (place := self._locations.get(key)) is None:
            return None
        number, offset, length = place
        return self._segments[number].values_path, offset + CRC_BYTES, length - CRC_BYTES
