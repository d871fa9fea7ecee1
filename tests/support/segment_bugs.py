"""Bugs to plant in the segment store."""

from collections.abc import Callable
from typing import Any

import pytest

from coord.storage.values.segments import deletions, segment, store
from coord.storage.values.segments.deletions import Deletions
from coord.storage.values.segments.segment import Segment
from coord.storage.values.segments.store import SegmentStore

Patch = Callable[[pytest.MonkeyPatch], None]


def nothing(*_: object) -> None:
    return None


def unsynced(suffix: str) -> Patch:
    def plant(patch: pytest.MonkeyPatch) -> None:
        sync = segment.sync_file
        patch.setattr(
            segment, "sync_file", lambda file, path: path.endswith(suffix) or sync(file, path)
        )

    return plant


def entries_before_records(patch: pytest.MonkeyPatch) -> None:
    def write(self: Segment, records: bytes, entries: bytes) -> None:
        segment.append_durably(self._fs, self.keys_path, entries)
        segment.append_durably(self._fs, self.values_path, records)

    patch.setattr(Segment, "_write", write)


def removed_before_survivors_are_durable(patch: pytest.MonkeyPatch) -> None:
    evacuate = SegmentStore._evacuate_some

    def hasty(self: SegmentStore, sparse: Segment) -> None:
        self._readers.prepare(sparse.values_path)
        sparse.remove(urgently=False)
        sparse.is_lost = True
        evacuate(self, sparse)

    patch.setattr(SegmentStore, "_evacuate_some", hasty)


def replaced_records_stay_alive(patch: pytest.MonkeyPatch) -> None:
    index = SegmentStore._index

    def forgetful(self: SegmentStore, *given: Any) -> None:
        with pytest.MonkeyPatch.context() as inner:
            inner.setattr(Deletions, "add", nothing)
            index(self, *given)

    patch.setattr(SegmentStore, "_index", forgetful)


def appends_after_a_torn_frame(patch: pytest.MonkeyPatch) -> None:
    save = Deletions.save

    def trusting(self: Deletions) -> None:
        self._file_bytes = deletions.size_or_zero(self._fs, self._path) or None
        self._slack_bytes = 1 << 30
        save(self)

    patch.setattr(Deletions, "save", trusting)


def new_segments_are_not_wiped(patch: pytest.MonkeyPatch) -> None:
    rewrite = SegmentStore.rewrite

    def partly(self: SegmentStore) -> bool:
        if self._unwiped is None:
            self._unwiped = list(self._segments)[:-2]
        return rewrite(self)

    patch.setattr(SegmentStore, "rewrite", partly)


def without(owner: object, name: str) -> Patch:
    return lambda patch: patch.setattr(owner, name, nothing)


# The bug, the fault that reveals it, and the words of the check that catches it.
PLANTED: dict[str, tuple[Patch, str, str]] = {
    "records are not synced": (unsynced(".values"), "power cut", "lost|unreadable"),
    "entries are not synced": (unsynced(".keys"), "power cut", "lost"),
    "deletions are not synced": (unsynced("deleted"), "power cut", "came back"),
    "new names are not synced": (without(segment, "sync_directory"), "power cut", "lost"),
    "removals are not synced": (without(store, "sync_directory"), "power cut", "came back|trace"),
    "a start trusts the page cache": (without(Segment, "secure"), "kill", "lost"),
    "a start trusts removals": (without(SegmentStore, "_remove_again"), "failed call", "trace"),
    "a start only syncs": (without(segment, "overwrite_fully"), "failed call", "lost"),
    "entries come first": (entries_before_records, "power cut", "unreadable"),
    "a segment goes too early": (removed_before_survivors_are_durable, "power cut", "lost"),
    "replaced records stay alive": (replaced_records_stay_alive, "power cut", "came back"),
    "a torn frame stays": (appends_after_a_torn_frame, "power cut", "came back"),
    "a wipe skips new segments": (new_segments_are_not_wiped, "power cut", "trace"),
}
