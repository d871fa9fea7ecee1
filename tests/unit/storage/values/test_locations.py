"""The table that locates values in segments."""

from __future__ import annotations

import hashlib
import tracemalloc

from coord.storage.values.segments.locations import Locations


def key_of(number: int) -> bytes:
    return hashlib.sha256(str(number).encode()).digest()


def test_a_key_that_is_put_again_moves() -> None:
    locations, key = Locations(), key_of(0)
    assert locations.put(1, [(key, 10, 20)]) == []
    assert locations.put(2, [(key, 30, 20)]) == [(1, 10, 20)]
    assert list(locations.records()) == [(key, 2, 30, 20)]


def test_deleted_and_missing_keys_take_no_memory() -> None:
    locations, count = Locations(), 2_000
    tracemalloc.start()
    try:
        for number in range(count):
            locations.put(1, [(key_of(number), 0, 1)])
            assert locations.pop(key_of(number)) == (1, 0, 1)
            assert locations.get(key_of(count + number)) is None
        kept = tracemalloc.take_snapshot().filter_traces(
            [tracemalloc.Filter(inclusive=True, filename_pattern="*/segments/locations.py")]
        )
    finally:
        tracemalloc.stop()
    assert sum(trace.size for trace in kept.traces) < count
