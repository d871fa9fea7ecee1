"""Tells from reference counts whether any other code holds an object."""

from __future__ import annotations

import gc
import sys
from collections import Counter
from collections.abc import Iterable


def held_elsewhere(objects: dict[int, object], holders: Iterable[object] = ()) -> list[object]:
    """Return the objects with a reference that comes neither from `objects`, which has them by
    their IDs, nor from one of them, nor from one of the distinct `holders`."""
    known = _references_from([*objects.values(), *holders])
    return [objects[key] for key in objects if _count(objects, key) > known[key]]


def _references_from(holders: list[object]) -> Counter[int]:
    """Count the references from these holders, by the IDs of their targets. A tuple or an
    instance's `__dict__` is a part of the holders only if nothing else refers to it."""
    counts = Counter[int]()
    while holders:
        counts.update(map(id, parts := gc.get_referents(*holders)))
        inner = {id(one): one for one in parts if type(one) in (tuple, dict)}
        parts.clear()
        holders = [inner[key] for key in inner if _count(inner, key) == counts[key]]
    return counts


def _count(objects: dict[int, object], key: int) -> int:
    """Count the references to an object, apart from the one in `objects`."""
    unheld = {key: object()}  # its count is an implementation detail
    return sys.getrefcount(objects[key]) - sys.getrefcount(unheld[key])
