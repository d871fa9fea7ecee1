"""A value store in append-only segments.

New values go to the end of the newest segment, the *head*. Deleting a value only notes that its
record is dead. Values mostly die in the order in which they were written, so most segments are
removed whole. A sparse segment is *evacuated* first: its surviving records are copied to the head.
If a key has several records, the newest one counts.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from coord.storage.values.errors import StoreReplacedError
from coord.storage.values.port import count_within
from coord.storage.values.segments.deletions import Deletions
from coord.storage.values.segments.locations import Location, Locations
from coord.storage.values.segments.reading import Readers
from coord.storage.values.segments.reserve import Reserve
from coord.storage.values.segments.segment import (
    CRC_BYTES,
    ENTRY_BYTES,
    Entry,
    Segment,
    number_of,
    record_of,
    stored_bytes,
    value_in,
)
from coord.storage.wal.errors import DiskFullError, SyncFailedError
from coord.storage.wal.filesystem import FileSystem
from coord.storage.wal.io import file_exists, list_directory, make_directory, sync_directory

SEGMENT_BYTES: Final = 32 * 1024 * 1024
_SEGMENT_VALUES: Final = 32_768
_STEP_VALUES: Final = 2_048  # that one step of an evacuation copies
_REMOVED_AT_ONCE: Final = 16
# The share of waste from which a segment is evacuated: normally, and if no space is to be spared.
_SPARSE: Final = 1 / 2
_SPARSE_IF_TIGHT: Final = 1 / 8


class SegmentStore:
    """A `ValueStore` in `directory`, which is created by the first write. The caller makes sure
    that no other process uses it. `check_owned` is called before each change, and may raise an
    error to prevent it. Raises StorageUnusableError, SyncFailedError."""

    def __init__(
        self,
        fs: FileSystem,
        directory: str,
        check_owned: Callable[[], None] = lambda: None,
        segment_bytes: int = SEGMENT_BYTES,
    ) -> None:
        self._fs = fs
        self._directory = directory
        self._check_owned = check_owned
        self._segment_bytes = segment_bytes
        self._step_bytes = segment_bytes // 8
        self._small_bytes = segment_bytes // 32  # not worth a reserve, or a new head
        self._segments: dict[int, Segment] = {}
        self._head: Segment | None = None
        self._locations = Locations()
        self._readers = Readers(fs)
        self._evacuating: tuple[Segment, list[Entry]] | None = None  # with its uncopied records
        self._unreadable: set[int] = set()  # segments whose evacuation met a read error
        self._unwiped: list[int] | None = None  # None between rewrites
        self._is_full = False  # the last write found no space
        self._is_complete = False  # as of the last call of `maintain`
        self.size_bytes = self.reusable_bytes = 0
        names = self._names()
        self._deletions = Deletions(fs, directory, segment_bytes // 128)
        self._reserve = Reserve(fs, directory, self._small_bytes)
        if names:
            self._load(sorted({number_of(name) or 0 for name in names} - {0}))

    def __contains__(self, key: bytes) -> bool:
        return self._locations.get(key) is not None

    def write(self, values: Mapping[bytes, bytes]) -> None:
        """See `ValueStore.write`."""
        records = [(key, record_of(key, value)) for key, value in values.items()]
        if records:
            self._is_full = True
            self._append(records)
            self._is_full = False

    def read(self, keys: Sequence[bytes], max_bytes: int | None = None) -> list[bytes | None]:
        """See `ValueStore.read`."""
        places = [self._locations.get(key) for key in keys]
        del places[count_within([one[2] - CRC_BYTES if one else 0 for one in places], max_bytes) :]
        spans: defaultdict[int, list[tuple[int, int]]] = defaultdict(list)
        for number, offset, length in sorted({one for one in places if one}):
            spans[number].append((offset, length))
        records: dict[Location | None, bytes | None] = {None: None}
        for number, wanted in spans.items():
            found = self._readers.read_what_is_readable(self._segments[number].values_path, wanted)
            records.update(zip([(number, *span) for span in wanted], found, strict=True))
        return [value_in(key, records[one]) for key, one in zip(keys, places, strict=False)]

    def delete(self, keys: Sequence[bytes]) -> None:
        """See `ValueStore.delete`. This works on a full disk. If the reserve is used up too, the
        deletion becomes durable only once there is space, or when the segment is removed.

        It must never raise DiskFullError: the caller would take the values for still stored."""
        self._check_owned()
        places = [one for one in map(self._locations.pop, keys) if one]
        for place in places:
            self._release(place)
        touched = [self._segments[number] for number in sorted({one[0] for one in places})]
        self._save_deletions()
        with suppress(DiskFullError):  # `maintain` tries again
            self._remove([one for one in touched if not one.live_bytes and one.is_intact])

    def keys(self) -> Iterator[bytes]:
        """See `ValueStore.keys`."""
        return (record[0] for record in self._locations.records())

    def maintain(self, spare_bytes: int, *, complete: bool) -> bool:
        """See `ValueStore.maintain`. A damaged segment stays until the store is `complete`."""
        self._is_complete = complete
        if not self._segments:
            return False
        self._check_owned()
        self._check_in_place()
        self._save_deletions()
        usable = [one for one in self._segments.values() if one.is_intact or complete]
        if dead := [one for one in usable if not one.live_bytes]:
            self._remove(dead[:_REMOVED_AT_ONCE])
            return True
        segment = self._evacuating[0] if self._evacuating else self._sparsest(usable, spare_bytes)
        if segment is None:
            self._refill_reserve()
            return False
        try:
            self._evacuate_some(segment)
        except DiskFullError:
            return False
        except OSError:  # the scan will meet the same error, and have the value replaced
            self._unreadable.add(segment.number)
        return True

    def rewrite(self) -> bool:
        """See `ValueStore.rewrite`. Only the segments that contain any waste are replaced."""
        self._check_owned()
        unwiped, self._unwiped = self._unwiped, None
        if unwiped is None:
            segments = self._segments.values()
            unwiped = [one.number for one in segments if one.waste_bytes or one.has_remains]
        unwiped = [number for number in unwiped if number in self._segments]
        if not unwiped:
            return False
        running = self._evacuating[0] if self._evacuating else None
        segment = running or self._segments[unwiped[0]]
        if segment.has_bad_keys and not self._is_complete:  # it may have the only copy of a value
            raise OSError(f"{segment.keys_path} has a read error, and values are still missing")
        self._evacuate_some(segment)
        self._unwiped = unwiped
        return True

    def close(self) -> None:
        """See `ValueStore.close`."""
        self._readers.close_all()

    # Opening

    def _names(self) -> list[str]:
        exists = file_exists(self._fs, self._directory)
        return list_directory(self._fs, self._directory) if exists else []

    def _load(self, numbers: list[int]) -> None:
        sync_directory(self._fs, self._directory)  # a killed process may have removed files
        deletions, dead = self._deletions, set[int]()
        for number in numbers:
            segment = self._segments[number] = Segment(self._fs, self._directory, number)
            entries, dead = segment.load(), deletions.of(number)
            self._index(
                segment, [one for one in entries if one[1] not in dead] if dead else entries
            )
        if removed := sorted(set(deletions.numbers).difference(numbers)):
            self._remove_again(removed)
        if numbers:
            last = self._segments[numbers[-1]]
            last.secure()
            # An offset in `dead` must never be used again, even if damage has shortened the file.
            is_latest = last.number >= deletions.last_number
            if is_latest and last.is_intact and max(dead, default=0) < last.values_bytes:
                self._head = last
            deletions.last_number = max(deletions.last_number, last.number)
        for segment in list(self._segments.values())[-Readers.CAPACITY :]:
            self._readers.prepare(segment.values_path)
        self._measure()

    def _remove_again(self, numbers: list[int]) -> None:
        """Make earlier removals durable. After a failed sync, another one would not write them,
        and a power cut would bring erased values back. So the names have to change once more."""
        with suppress(DiskFullError):  # the next start tries again
            for number in numbers:
                segment = Segment(self._fs, self._directory, number)
                segment.create_files()
                segment.remove(urgently=False)
            sync_directory(self._fs, self._directory)
            for number in numbers:
                self._deletions.discard(number)

    # Records

    def _append(self, records: Sequence[tuple[bytes, bytes]]) -> None:
        self._check_owned()
        if self._head is not None and not self._head.is_in_place():
            self._check_in_place()
        head = self._head
        if (
            head is None
            or head.size_bytes >= self._segment_bytes
            or head.keys_bytes >= _SEGMENT_VALUES * ENTRY_BYTES
        ):
            head = self._begin_segment()
        try:
            entries = head.append(records)
        except SyncFailedError as error:
            if isinstance(error.__cause__, FileNotFoundError):
                self._check_owned()
                self._check_in_place()
            raise
        self._index(head, entries)
        self._measure()

    def _begin_segment(self) -> Segment:
        segment = Segment(self._fs, self._directory, self._deletions.last_number + 1)
        segment.create()
        self._head = self._segments[segment.number] = segment
        self._deletions.last_number = segment.number
        self._readers.prepare(segment.values_path)
        return segment

    def _index(self, segment: Segment, entries: list[Entry]) -> None:
        segment.live_bytes += stored_bytes(entries)
        for replaced in self._locations.put(segment.number, entries):
            self._release(replaced)

    def _release(self, place: Location) -> None:
        number, offset, length = place
        self._segments[number].live_bytes -= length + ENTRY_BYTES
        self._deletions.add(number, offset)
        self._unreadable.discard(number)  # this may have been the unreadable record

    def _save_deletions(self) -> None:
        if not self._deletions.is_saved:
            with suppress(DiskFullError):
                make_directory(self._fs, self._directory)
                self._reserve.run(self._deletions.save, self._deletions.needed_bytes)
            if self._reserve.is_short:  # take back what the replaced file has freed
                self._refill_reserve()
        self._measure()

    def _measure(self) -> None:
        segments = self._segments.values()
        self.size_bytes = sum([one.size_bytes for one in segments])
        self.reusable_bytes = self.size_bytes - sum([one.live_bytes for one in segments])

    # Freeing space

    def _sparsest(self, segments: list[Segment], spare_bytes: int) -> Segment | None:
        """Return the segment that is most worth evacuating. Waiting is cheaper while there is
        space, because the survivors may be about to die too."""
        is_tight = not spare_bytes or self._is_full
        if not is_tight and self.reusable_bytes <= spare_bytes:
            return None
        share = _SPARSE_IF_TIGHT if is_tight else _SPARSE
        sparse = [
            one
            for one in segments
            if one.waste_bytes >= one.size_bytes * share
            and one.number not in self._unreadable
            and (one is not self._head or one.waste_bytes >= self._small_bytes)
        ]
        return min(sparse, key=lambda one: one.live_bytes / one.size_bytes, default=None)

    def _evacuate_some(self, segment: Segment) -> None:
        """Copy the next survivors of a segment, and remove it after the last. Raises OSError.

        Records are copied with their checksums, so damage stays detectable."""
        if segment is self._head:
            self._head = None
        running, self._evacuating = self._evacuating, None
        uncopied = running[1] if running else self._survivors(segment)
        count = count_within([entry[2] for entry in uncopied[:_STEP_VALUES]], self._step_bytes)
        batch = self._still_live(segment, uncopied[:count])
        found = self._readers.read(segment.values_path, [entry[1:] for entry in batch])
        records = []
        for (key, offset, length), record in zip(batch, found, strict=True):
            if len(record) == length:
                records.append((key, record))
            else:  # the file was truncated, so a read reports the value as missing either way
                self._locations.pop(key)
                self._release((segment.number, offset, length))
        if records:
            size = sum([len(record) + ENTRY_BYTES for _, record in records])
            self._reserve.run(lambda: self._append(records), size)
        if not segment.live_bytes:
            self._remove([segment])
        elif uncopied[count:]:
            self._evacuating = segment, uncopied[count:]

    def _survivors(self, segment: Segment) -> list[Entry]:
        entries: list[Entry] = []
        with suppress(OSError):
            entries = self._still_live(segment, segment.entries()) if segment.live_bytes else []
        if stored_bytes(entries) == segment.live_bytes:
            return entries
        # The entries were damaged since the start, so only the memory knows the keys.
        records, wanted = self._locations.records(), segment.number
        entries = [(key, at, length) for key, number, at, length in records if number == wanted]
        return sorted(entries, key=lambda entry: entry[1])

    def _still_live(self, segment: Segment, entries: Iterable[Entry]) -> list[Entry]:
        get, number = self._locations.get, segment.number
        return [entry for entry in entries if get(entry[0]) == (number, entry[1], entry[2])]

    def _remove(self, segments: list[Segment]) -> None:
        if not segments:
            return
        for segment in segments:
            self._deletions.add_removal(segment.number)
        self._save_deletions()
        for segment in segments:
            if segment is self._head:
                self._head = None
            if self._evacuating and segment is self._evacuating[0]:
                self._evacuating = None
            self._readers.close(segment.values_path)
            self._reserve.run(partial(self._remove_files, segment), 0)
        if file_exists(self._fs, self._directory):
            sync_directory(self._fs, self._directory)
        for segment in segments:
            del self._segments[segment.number]
            self._deletions.discard(segment.number)
            self._unreadable.discard(segment.number)
        self._measure()
        self._refill_reserve()

    def _remove_files(self, segment: Segment) -> None:
        """On a copy-on-write file system, such as ZFS, even this can need space."""
        segment.remove(urgently=self._reserve.is_short)

    def _refill_reserve(self) -> None:
        live_bytes = self.size_bytes - self.reusable_bytes
        is_small = self.size_bytes < self._small_bytes
        self._reserve.resize(0 if is_small else min(live_bytes, self._segment_bytes))

    def _check_in_place(self) -> None:
        """Raise StoreReplacedError if files were lost, once for each segment. Whatever is readable
        stays so, until the node has written it again."""
        names = set(self._names())
        lost = [
            one
            for one in self._segments.values()
            if one.live_bytes and not one.is_lost and not names.issuperset(one.names)
        ]
        if self._head is not None and not self._head.is_in_place():
            lost.append(self._head)
        if lost:
            for segment in lost:
                segment.is_lost = True
            self._head = None
            raise StoreReplacedError(f"{lost[0].values_path} was deleted, replaced or truncated")
