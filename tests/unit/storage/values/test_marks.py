"""The compact mapping behind the inventory."""

from __future__ import annotations

from itertools import chain
from random import Random

from coord.storage.values import inventory
from coord.storage.values import marks as marks_module
from coord.storage.values.marks import Marks


def test_it_behaves_like_a_dict() -> None:
    rng, marks, model = Random(0), Marks(dict_keys=3, buckets=2), {}
    # These keys also match across the boundaries of records.
    keys = [bytes(at) + b"\1" + bytes(31 - at) for at in range(32)] + [bytes(32), b"", b"\1"]
    for _ in range(400):
        key, number, replace = rng.choice(keys), rng.randint(-1, 2), rng.random() < 0.5
        if key in model and rng.random() < 0.5:
            marks.remove(key)
            del model[key]
        elif replace and rng.random() < 0.5:
            assert marks.put_all([key, key], number) == [key] * (key not in model)
            model[key] = number
        else:
            assert marks.put(key, number, replace=replace) == (key not in model)
            model[key] = number if replace else model.get(key, number)
        assert list(map(marks.get, keys)) == list(map(model.get, keys))
        assert (len(marks), sorted(marks)) == (len(model), sorted(model))
        assert sorted(chain(*marks.below(1))) == sorted(key for key in model if model[key] < 1)


def test_stored_keys_are_added_once_in_any_order() -> None:
    marks, keys = Marks(dict_keys=2, buckets=2), [bytes([one]) * 32 for one in b"abcdeecgfg"]
    marks.add_unmarked([*keys, b"short"])
    marks.put(keys[-1], 7)
    marks.add_unmarked(keys)
    assert sorted(marks) == sorted({*keys, b"short"})
    assert (len(marks), marks.get(keys[4]), marks.get(keys[-1])) == (8, 0, 7)


def test_a_sweep_finds_exactly_the_garbage_in_all_buckets(monkeypatch) -> None:
    monkeypatch.setattr(inventory, "Marks", lambda: Marks(dict_keys=5, buckets=16))
    monkeypatch.setattr(marks_module, "_SCANNED_KEYS", 30)
    known, keys = inventory.Inventory(), [Random(seed).randbytes(32) for seed in range(200)]
    known.add_stored(keys)
    census = known.begin_census()
    known.mark(keys[::2])
    known.state_counted(census)
    is_swept, garbage = known.watch_sweep(), []
    while not is_swept():
        garbage += known.sweep(1)
    assert sorted(garbage) == sorted(keys[1::2])
    assert sorted(known) == sorted(keys[::2])
