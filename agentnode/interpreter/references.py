"""Tells from reference counts whether any other code holds an object."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Callable, Iterable


def held_elsewhere(
    objects: dict[int, object], contents: Callable[[object], Iterable[object]]
) -> list[object]:
    """Return the objects with a reference that comes neither from `objects`, which has them by
    their IDs, nor from the `contents` of one of them."""
    inner = Counter(key for one in objects.values() for key in _ids(contents(one)))
    probe = {0: object()}
    unheld = _count(probe, 0)  # this differs between versions of Python
    return [objects[key] for key in objects if _count(objects, key) > unheld + inner[key]]


def _count(objects: dict[int, object], key: int) -> int:
    return sys.getrefcount(objects[key])


def _ids(values: Iterable[object]) -> list[int]:
    return [key for one in values for key in (_ids(one) if type(one) is tuple else [id(one)])]
