"""Covering arrays: few cases that contain every possible pair, or triple, of parts.

A case is the names of one origin, some features and one event, joined by "+"."""

import functools
import itertools
from collections.abc import Iterable

from tests.combination.catalog import EVENTS, FEATURES, ORIGINS, PARTS

_POSITIONS = {name: position for position, name in enumerate(PARTS)}
_MOST_FEATURES = 6
# These features get cases of their own, at the end.
LONG_FEATURES = frozenset({"lock", "workspace"})
# The pairs that had a fault in a release.
RELEASED_FAULTS = (
    "hedge+commit",
    "mailbox+budget",
    "child+budget",
    "by_name+key",
    "hit+ordered",
    "schedule+versions",
    "restarted+fork",
)


def in_order(names: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted(set(names), key=_POSITIONS.__getitem__))


@functools.cache
def _conflict(one: str, other: str) -> bool:
    alternatives = any(one in kind and other in kind for kind in (ORIGINS, EVENTS))
    return alternatives or other in PARTS[one].impossible or one in PARTS[other].impossible


def is_possible(names: Iterable[str]) -> bool:
    return not any(itertools.starmap(_conflict, itertools.combinations(set(names), 2)))


def covered_by(names: Iterable[str], size: int) -> set[tuple[str, ...]]:
    """Return the combinations that a case tests. A part that is turned off counts only together
    with a part that turns it off."""
    names = in_order(names)
    found = set(itertools.combinations(names, size))
    for name in names:
        if causes := PARTS[name].disabled_by.keys() & names:
            found = {one for one in found if name not in one or causes.intersection(one)}
    return found


@functools.cache
def covering(size: int) -> list[str]:
    """Start each case with a missing combination, and greedily add the parts that cover most."""
    wanted = [one for one in itertools.combinations(PARTS, size) if is_possible(one)]
    wanted.sort(key=lambda one: (not LONG_FEATURES.isdisjoint(one), len(FEATURES.keys() & one)))
    missing, cases = set(wanted), []
    for seed in wanted:
        if seed in missing:
            names = _completed(seed, missing)
            missing -= covered_by(names, size)
            cases.append("+".join(in_order(names)))
    return cases


@functools.cache
def sample() -> list[str]:
    """Return a few cases of `covering(2)` that run every part, and every pair that had a fault in
    a release."""
    faulty = {in_order(pair.split("+")) for pair in RELEASED_FAULTS}

    def uses(case: str) -> set[tuple]:
        names = case.split("+")
        return covered_by(names, 1) | (covered_by(names, 2) & faulty)

    used_by = {case: uses(case) for case in covering(2)}
    missing, cases = set().union(*used_by.values()), []
    while missing:
        cases.append(max(used_by, key=lambda case: len(used_by[case] & missing)))
        missing -= used_by[cases[-1]]
    return cases


def _completed(seed: tuple[str, ...], missing: set[tuple[str, ...]]) -> list[str]:
    names = list(in_order(seed))

    def gain(*added: str) -> int:
        covered = covered_by([*names, *added], len(seed))
        return len(covered & missing) if seed in covered else -1

    def best(kind: Iterable[str]) -> str:
        fitting = (one for one in kind if one not in names and is_possible([*names, one]))
        return max(fitting, key=gain)

    for kind in ORIGINS, EVENTS:
        if kind.keys().isdisjoint(names):
            names.append(best(kind))
    others = [one for one in FEATURES if one not in LONG_FEATURES]
    while len(names) < _MOST_FEATURES + 2 and gain(feature := best(others)) > gain():
        names.append(feature)
    return names
