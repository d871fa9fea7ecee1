"""Whether two calls of one run use interchangeable objects. Nothing here is recorded."""

from __future__ import annotations

import weakref
from collections.abc import Callable, Container, Iterable
from contextlib import suppress
from functools import partial
from itertools import chain, islice
from types import FunctionType, MethodType
from typing import Any, Final

from agentnode.base.service_classes import is_service
from agentnode.interpreter.functions import code_object
from agentnode.replay.journal.argument_hashes import all_fields, has_fields
from agentnode.replay.journal.arguments import sampled_text
from agentnode.replay.journal.functions import captured_values
from agentnode.replay.journal.marks import SCALARS, digest
from agentnode.replay.journal.mutations import IMMUTABLE

_MAX_VALUES: Final = 1_000  # that are examined in one search
_MAX_DEPTH: Final = 3  # of functions that wrap each other


class Likeness:
    """Stands for an object without keeping it alive. It matches the same object, and one that was
    built from the same parts, as a closure or a repository is in each iteration of a loop. Only the
    first applies at `depth` 0, and to the `shared` objects, which outlive the run."""

    __slots__ = ("_data", "_inner", "_reference")

    def __init__(self, value: object, shared: Container[int] = (), depth: int = 0) -> None:
        self._reference: Callable[[], object]
        try:
            self._reference = weakref.ref(value)
        except TypeError:
            self._reference = lambda: value
        self._data, self._inner = "", list[Likeness]()
        if not depth or id(value) in shared:
            return
        with suppress(Exception):  # reading a field may raise, as with a detached ORM object
            data, objects = _split(_parts_of(value), shared)
            if 0 < len(data) + len(objects) < _MAX_VALUES:
                depth = depth - 1 if isinstance(value, partial | MethodType | FunctionType) else 0
                self._inner = [Likeness(one, shared, depth) for one in objects]
                self._data = digest(str([*map(sampled_text, data)]), 12)

    def matches(self, new: Likeness) -> bool:
        """Compare with a likeness whose object is alive."""
        if (own := self._reference()) is not None and own is new._reference():
            return True
        return bool(self._data) and self._data == new._data and all_match(self._inner, new._inner)


def likenesses(values: Iterable[object], shared: Container[int]) -> list[Likeness]:
    """Return one for each object in these values that is not plain data."""
    return [Likeness(one, shared, _MAX_DEPTH) for one in _split(values, shared)[1]]


def all_match(earlier: list[Likeness], new: list[Likeness]) -> bool:
    """Return whether two lists match item by item."""
    return len(earlier) == len(new) and all(map(Likeness.matches, earlier, new, strict=False))


def _parts_of(value: Any) -> list[object]:
    """Return nothing for an object that may have state which Python cannot see."""
    kind: Any = type(value)
    if kind is partial:
        return [value.func, value.args, value.keywords]
    if kind is MethodType:
        return [value.__func__, value.__self__]
    if kind is FunctionType:
        is_nested = "<" in value.__qualname__
        return [code_object(value), captured_values(value, ())] if is_nested else []
    if kind.__new__ is not object.__new__ or kind is object:
        return []
    return [kind, object.__getstate__(value)]


def _split(roots: Iterable[object], shared: Container[int]) -> tuple[list[object], list[object]]:
    """Return the scalars and container sizes in some values, and the other objects in them."""
    values: list[Any] = [*roots]
    data: list[object] = []
    objects: list[object] = []
    for value in islice(values, _MAX_VALUES):  # it also yields the values that are appended
        is_container = has_fields(value) or isinstance(value, dict | list | tuple | set | frozenset)
        if type(value) in IMMUTABLE or isinstance(value, SCALARS):
            data.append(value)
        elif not is_container or id(value) in shared or is_service(type(value)):
            objects.append(value)
        else:
            members = all_fields(value) if has_fields(value) else value
            data.append(f"{type(value).__name__} {len(members)}")
            if len(values) < _MAX_VALUES:
                inner = chain(members.values(), members) if isinstance(members, dict) else members
                values += islice(inner, _MAX_VALUES)
    return data, objects
