"""The segment store with a fault at every file operation, and bugs that such trials must catch."""

from random import Random

import pytest

from chaos.sim.disk import SimDisk
from coord.storage.values.segments.store import SegmentStore
from tests.support.effort import seeds
from tests.support.segment_bugs import PLANTED
from tests.support.segment_trials import FAULTS, PATH, at_every_operation, settle, values


@pytest.mark.slow
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize(
    ("seed", "stride"),
    [
        pytest.param(0, 5, marks=pytest.mark.slow),
        *(pytest.param(seed, 1, marks=pytest.mark.long) for seed in range(10)),
    ],
)
def test_a_fault_at_any_operation_breaks_no_promise(fault: str, seed: int, stride: int) -> None:
    assert at_every_operation(fault, seed, stride) > 150


@pytest.mark.slow
@pytest.mark.parametrize("bug", PLANTED)
def test_a_planted_bug_is_caught(bug: str, monkeypatch: pytest.MonkeyPatch) -> None:
    plant, fault, words = PLANTED[bug]
    plant(monkeypatch)
    with pytest.raises(AssertionError, match=words):
        list(map(at_every_operation, [fault] * 5, range(5), strict=False))


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(0, 1, 4))
def test_keys_come_and_go_between_the_steps_of_evacuations_and_wipes(seed: int) -> None:
    rng, disk, every = Random(seed), SimDisk(), values(range(60))
    store, kept = SegmentStore(disk, PATH, segment_bytes=4_000), set[bytes]()
    erased: set[bytes] | None = None  # by the running wipe
    for _ in range(1_000):
        keys, draw = rng.sample(list(every), 4), rng.random()
        if draw < 0.25:
            store.write({key: every[key] for key in keys})
            kept.update(keys)
            erased = erased and erased.difference(keys)
        elif draw < 0.4:
            store.delete(keys)
            kept.difference_update(keys)
        elif draw < 0.6:
            store.maintain(0, complete=True)
        elif draw < 0.995:
            erased = set(every) - kept if erased is None else erased
            if not store.rewrite():
                files = b"".join(map(disk.get, disk.paths()))
                assert not [key for key in erased if key in files or every[key][:12] in files]
                erased = None
        else:
            disk.crash(rng)
            store, erased = SegmentStore(disk, PATH, segment_bytes=4_000), None
        assert store.read(list(every)) == [every[key] if key in kept else None for key in every]


@pytest.mark.slow
def test_long_lived_values_among_short_lived_ones_hold_little_space() -> None:
    disk = SimDisk()
    store = SegmentStore(disk, PATH, segment_bytes=20_000)
    for start in range(0, 4_000, 20):
        batch = values(range(start, start + 20), 500)
        store.write(batch)
        store.delete(list(batch)[1:])
        settle(store, spare_bytes=20_000)
    live_bytes = store.size_bytes - store.reusable_bytes
    assert len(list(store.keys())) == 200
    assert sum(map(disk.size, disk.paths())) < 2 * live_bytes + 3 * 20_000
