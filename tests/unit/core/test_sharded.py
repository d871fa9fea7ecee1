"""A sharded dictionary does what a plain one does, and never grows by much at once."""

from __future__ import annotations

import tracemalloc
from collections.abc import Callable
from random import Random
from typing import Any

import pytest

from coord.core.base.sharded import SPLIT_AT, ShardedDict

KEYS: dict[str, Callable[[int], Any]] = {
    "serials": int,
    "every third serial": lambda number: 3 * number,
    "texts": str,
    "pairs": lambda number: (1, number),
}


@pytest.mark.slow
@pytest.mark.parametrize("kind", KEYS)
def test_it_agrees_with_a_dictionary_before_and_after_it_is_split(kind: str) -> None:
    rng, sharded, plain = Random(1), ShardedDict[Any, Any](), {}
    for _ in range(5 * SPLIT_AT):
        key, value, draw = (
            KEYS[kind](rng.randrange(3 * SPLIT_AT)),
            rng.choice((None, 1)),
            rng.random(),
        )
        assert (key in sharded, sharded.get(key)) == (key in plain, plain.get(key))
        if draw < 0.8:
            assert sharded.put(key, value) == plain.get(key)
            plain[key] = sharded[key]
            assert plain[key] == value
        elif draw < 0.9 and key in plain:
            assert sharded.pop(key) == plain.pop(key)
        else:
            assert sharded.discard(key) == plain.pop(key, None)
    with pytest.raises(KeyError):
        sharded.pop(KEYS[kind](-1))
    assert len(sharded) == len(plain) > SPLIT_AT
    assert sharded.items() == sorted(plain.items())


@pytest.mark.slow
@pytest.mark.parametrize("kind", KEYS)
@pytest.mark.parametrize("before", [0, SPLIT_AT - 1, SPLIT_AT + 1])
@pytest.mark.parametrize("added", [0, 1, SPLIT_AT + 2])
def test_an_update_equals_one_put_for_each_pair(kind: str, before: int, added: int) -> None:
    sharded, plain = ShardedDict[Any, Any](), {KEYS[kind](n): None for n in range(before)}
    for key in plain:
        sharded.put(key, None)
    first = max(0, before - 1)  # one key is replaced
    pairs = {KEYS[kind](number): number for number in range(first, first + added)}
    assert sharded.update(pairs.items()) == list(pairs)
    plain |= pairs
    assert len(sharded) == len(plain)
    assert list(sharded.values_of(plain)) == list(plain.values())


def largest_step_bytes(put: Callable[[Any, int], object], keys: list[Any]) -> int:
    """Return the most memory that was taken for 500 new entries."""
    most = 0
    for start in range(0, len(keys), 500):
        tracemalloc.start()
        for key in keys[start : start + 500]:
            put(key, 1)
        most = max(most, tracemalloc.get_traced_memory()[1])
        tracemalloc.stop()
    return most


@pytest.mark.slow
@pytest.mark.parametrize("kind", KEYS)
def test_shards_do_not_grow_together(kind: str) -> None:
    keys = [KEYS[kind](number) for number in range(100_000)]
    plain = largest_step_bytes({}.__setitem__, keys)
    assert largest_step_bytes(ShardedDict[Any, int]().put, keys) < plain / 5
