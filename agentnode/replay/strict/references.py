"""Proves that data is unchanged without reading its text: every container and object in it still
refers to the same objects. Each comparison is one loop in C over all of them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from itertools import chain
from operator import getitem, is_
from typing import Any

Getter = Callable[[Any], object]


class References:
    """What the items of a list refer to, at any depth. `getters_of` returns the functions that read
    all the mutable parts of an instance of a class. Raises TypeError if that does, and
    AttributeError for an empty slot."""

    __slots__ = (
        "_containers",
        "_dicts",
        "_keys",
        "_lists",
        "_members",
        "_parts",
        "_sizes",
        "_values",
    )

    def __init__(self, items: list[Any], getters_of: Callable[[type], Sequence[Getter]]) -> None:
        dicts, lists = list[dict[Any, Any]](), list[list[Any]]()
        self._parts: dict[Getter, tuple[list[object], list[object]]] = defaultdict(lambda: ([], []))
        todo, seen = items[:], set[int]()
        for value in todo:
            if (kind := type(value)) is str or id(value) in seen:
                continue
            seen.add(id(value))
            if kind is dict:
                dicts.append(value)
                todo += *value, *value.values()
            elif kind is list or kind is tuple:
                lists.append(value)
                todo += value
            else:
                for get in getters_of(kind):
                    holders, parts = self._parts[get]
                    holders.append(value)
                    parts.append(part := get(value))
                    if get is not type:
                        todo.append(part)
        self._containers = [*dicts, *lists]
        self._members = list(chain.from_iterable(self._containers))  # keys, and items of lists
        self._lists, self._sizes = lists, list(map(len, lists))
        self._dicts = [one for one in dicts for _ in range(len(one))]
        self._keys = self._members[: len(self._dicts)]
        self._values = list(chain.from_iterable(map(dict.values, dicts)))

    def are_unchanged(self) -> bool:
        """Return whether every reference is as it was."""
        try:
            return (
                are_same(chain.from_iterable(self._containers), self._members)
                and are_same(map(getitem, self._dicts, self._keys, strict=False), self._values)
                and list(map(len, self._lists)) == self._sizes
                and all(are_same(map(get, on), old) for get, (on, old) in self._parts.items())
            )
        except KeyError, AttributeError, RuntimeError:  # the last: another thread resizes a dict
            return False


def are_same(these: Iterable[object], those: Iterable[object]) -> bool:
    """Return whether both yield the same objects."""
    try:
        return all(map(is_, these, those, strict=True))
    except ValueError:
        return False
