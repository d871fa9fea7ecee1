"""Finds the objects that a tool stores in its state while other code holds them too.

The journal records the *place* of such an object: the route to it from a variable. A replay takes
the object from there, so that both names still refer to one object. An object is *local* if the
tool could reach it before its call, and no global variable leads to it. The handler then creates
it again in each replay, so only a local object can take a tool's recorded changes."""

from __future__ import annotations

import asyncio
import gc
import logging
from collections import deque
from collections.abc import Callable, Container, Iterator
from contextlib import suppress
from contextvars import Context, ContextVar
from functools import cache, lru_cache
from itertools import chain, islice
from types import CodeType, CoroutineType, FrameType, FunctionType, ModuleType, SimpleNamespace
from typing import Any, Final, NamedTuple

from agentnode.interpreter.coroutines import variables_of
from agentnode.interpreter.functions import captured_by, defaults_of
from agentnode.replay.execution.branches import Branches
from agentnode.replay.journal.marks import digest
from agentnode.replay.strict.application import LEAVES, OWN_PACKAGES, Application, is_library
from agentnode.replay.strict.data import Reader, UnusableError

# These lead to the whole process.
_NOT_SEARCHED: Final = (
    *(ModuleType, CodeType, FrameType, CoroutineType, Context),
    *(asyncio.AbstractEventLoop, logging.Logger),
)
_PLAIN: Final = (dict, list, tuple, set, deque, SimpleNamespace)
_MAX_LOCALS: Final = 10_000  # objects that are read before a call; the others count as global

Parts = dict[Any, Any]


class Found(NamedTuple):
    value: Any
    route: tuple[object, ...]
    parts: Parts  # when it was found


class SharedObjects:
    """`tools` has the variables at which local routes start. `parts_of` makes a shallow copy."""

    def __init__(
        self,
        application: Application,
        tools: Parts,
        branches: Branches,
        parts_of: Callable[[Any], Parts],
    ) -> None:
        self._application, self._tools, self._parts_of = application, tools, parts_of
        self._branches = branches
        self._before: dict[int, Found] = {}

    def before_call(self, key: str) -> None:
        """Note the objects that a call can reach, before it changes them."""
        for one in islice(self._search({key: self._tools[key]}, self._before), _MAX_LOCALS):
            self._before[id(one.value)] = one

    def find(self, ids: Container[int], state: Container[int]) -> Iterator[tuple[Found, bool]]:
        """Yield the objects with these IDs that have a holder outside the state, and whether each
        is local. An object's last appearance counts."""
        # A framework's objects in the handler hold the tool's arguments, which is not sharing.
        in_handler = self._search(self._variables(), state, in_libraries=False)
        in_run = chain(in_handler, self._search(self._tools, state))
        yield from ((one, False) for one in in_run if id(one.value) in ids)
        yield from ((one, True) for key, one in self._before.items() if key in ids)
        outside = self._search(self._application.roots(), state)
        yield from ((one, False) for one in outside if id(one.value) in ids)

    def ids_in(self, roots: Parts) -> set[int]:
        """Return the IDs of the objects in plain data, or in the application's own."""
        return {id(one.value) for one in self._search(roots, (), in_libraries=False)}

    def place_of(self, found: Found, is_local: bool) -> list[Any]:
        """Return a place as JSON. It has only digests, because a key may be a secret."""
        route = tuple(map(_name, found.route))
        mark = self._mark(_leaves(found.parts) if is_local else found.value)
        if not is_local:
            _last_at(route, mark)[:] = [found.value]
        return [route, mark, is_local]

    def objects_at(self, places: list[Any]) -> Iterator[object]:
        """Yield the object at each place, or None if the place is empty or has another object."""

        @cache
        def inside(route: tuple[str, ...]) -> Parts:
            if route:
                value = inside(route[:-1]).get(route[-1])
                parts = self._references(value, self._read(value))
            else:
                parts = self._tools | self._variables() | self._application.roots()
            return {_name(key): one for key, one in parts.items()}

        for route, mark, is_local in places:
            value = inside(tuple(route[:-1])).get(route[-1])
            known = [] if is_local else _last_at(tuple(route), mark)
            if self._mark(_leaves(self._read(value)) if is_local else value) == mark:
                known[:] = [value]
            yield value if known and known[0] is value else None

    def _variables(self) -> Parts:
        """Return the handler's local variables: a tool may get their objects from a queue."""
        frames = (
            (one.hint, variables_of(one.work, self._is_own)) for _, one in self._branches.tasks()
        )
        return {(hint, *names): names for hint, names in frames}

    def _is_own(self, module: str) -> bool:
        return not is_library(str(module), self._application.package)

    def _mark(self, value: object) -> str:
        with suppress(UnusableError):
            return Reader(self._application).read({"value": value}).digest
        return ""

    def _search(
        self, roots: Parts, skipped: Container[int], *, in_libraries: bool = True
    ) -> Iterator[Found]:
        todo, seen = deque[tuple[tuple[object, ...], Parts]]([((), roots)]), {}
        while todo:
            route, references = todo.popleft()
            for key, one in references.items():
                kind: type = type(one)
                if _is_searched(kind) and id(one) not in seen and id(one) not in skipped:
                    seen[id(one)] = one
                    yield (found := Found(one, (*route, key), self._read(one)))
                    if in_libraries or isinstance(one, _PLAIN) or self._is_own(kind.__module__):
                        todo.append((found.route, self._references(one, found.parts)))

    def _read(self, value: Any) -> Parts:
        with suppress(Exception):  # it is any object of any library
            if issubclass(type(value), type):
                return dict(vars(value)) if self._is_own(value.__module__) else {}
            return self._parts_of(value)
        return {}

    def _references(self, value: Any, parts: Parts) -> Parts:
        """Return what an object refers to, under names that are the same in every process."""
        if (kind := type(value)) in (dict, list, tuple) or issubclass(kind, type):
            return parts
        if kind in (set, frozenset):
            return {self._mark(one): one for one in tuple(value) if type(one) not in LEAVES}
        if kind is FunctionType:
            return parts | defaults_of(value) | captured_by(value)
        hidden = [value.get(None)] if kind is ContextVar else gc.get_referents(value)
        return parts | {("referent", at): one for at, one in enumerate(hidden)}


@lru_cache(4_096)
def _last_at(route: tuple[str, ...], mark: str) -> list[object]:
    """Return a cell for the global object that last matched a place in this process. It tells an
    object that has changed since from one that has been replaced, as in a cache."""
    return []


@lru_cache(4_096)
def _is_searched(kind: type) -> bool:
    is_proxy = any("__class__" in vars(one) for one in kind.__mro__[:-1])  # reading would load it
    is_ours = str(kind.__module__).partition(".")[0] in OWN_PACKAGES
    return not (kind in LEAVES or is_proxy or is_ours or issubclass(kind, _NOT_SEARCHED))


def _name(key: object) -> str:
    return digest(repr(key), 12)


def _leaves(parts: Parts) -> Parts:
    return {key: one for key, one in parts.items() if type(one) in LEAVES}
