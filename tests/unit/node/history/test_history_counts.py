"""The memory that the history needs for the large values of its records."""

from __future__ import annotations

import tracemalloc
from collections import Counter
from contextlib import closing
from random import Random

import pytest

from coord.node.history import counts as counts_module
from coord.node.history.counts import Counts
from coord.node.history.records import HELD, MIN_VALUE_BYTES
from coord.node.history.store import Store
from coord.node.history.thinning import contents_of
from tests.unit.node.history.test_history_consumers import WEEK, path, row_of
from tests.unit.node.history.test_history_store import write


def entries(seed: int, count: int, size: int = 2_000) -> bytes:
    rng = Random(seed)
    return b"".join([HELD.pack(rng.randbytes(32), size) for _ in range(count)])


def test_counts_behave_like_a_counter_and_a_set(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(counts_module, "_BUCKETS", 2)
    rng, counts, held, adopted = Random(0), Counts(), Counter[bytes](), set[bytes]()
    # These keys also match across the boundaries of records.
    keys = [bytes(at) + b"\1" + bytes(31 - at) for at in range(0, 32, 2)] + [bytes(32)]
    sizes = {key: 1_000 * (at % 8) for at, key in enumerate(keys)}
    for _ in range(600):
        key, draw = rng.choice(keys), rng.random()
        if draw < 0.3:
            counts.hold(HELD.pack(key, sizes[key]))
            held[key] += 1
        elif draw < 0.6:
            assert counts.adopt([key, b""]) == ([b""] if held[key] else [key, b""])
            adopted |= {key} if held[key] else set()
        elif held[key]:
            held[key] -= 1
            garbage = [key] if key in adopted and not held[key] else []
            assert counts.release(HELD.pack(key, sizes[key])) == garbage
            adopted -= set(garbage)
        assert {one for one in keys if counts.is_held(one)} == set(+held)
        assert {one for one in keys if one in counts} == adopted
        assert (len(counts), sorted(counts)) == (len(adopted), sorted(adopted))
        assert counts.adopted_bytes == sum(max(sizes[one], MIN_VALUE_BYTES) for one in adopted)


def test_a_key_takes_little_memory_and_leaves_none_behind(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(counts_module, "_BUCKETS", 256)
    counts, held = Counts(), entries(0, 4_000)
    tracemalloc.start()
    try:
        counts.hold(held)
        full = tracemalloc.get_traced_memory()[0]
        counts.release(held)
        assert tracemalloc.get_traced_memory()[0] < full / 10 < 6 * 4_000
    finally:
        tracemalloc.stop()


def test_eviction_measures_consumers_by_a_sample_of_their_values() -> None:
    small, large = entries(1, 24_000), entries(2, 50, 1_000_000)
    with closing(Store(None)) as store:
        rows = row_of("aaa", 1, held=small), row_of("baa", 2, held=large)
        write(store, *rows, row_of("caa", 3, held=small), settings=WEEK)
        ((_, segment),) = store.newest_first()
        contents = contents_of(segment, budget_bytes=1 << 30)
    sizes = contents.charged({key for key, _ in HELD.iter_unpack(small + large)}, set())
    assert len(contents.held[path("aaa")]) < len(small) / 10
    assert sizes[path("aaa")] == pytest.approx(24_000 * MIN_VALUE_BYTES, rel=0.2)
    assert sizes[path("baa")] == pytest.approx(50_000_000, abs=1_000)
    assert sizes[path("caa")] < 1_000, "a shared value counts once"
