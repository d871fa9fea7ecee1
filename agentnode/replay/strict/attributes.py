"""Finds the attribute that an error about a call's data concerns, such as `self.auth.token`."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from types import SimpleNamespace
from typing import Any, NamedTuple

from agentnode.base.service_classes import is_service, service_remedy
from agentnode.replay.journal.argument_hashes import has_fields
from agentnode.replay.journal.call import Call
from agentnode.replay.journal.functions import inner_function, parameter_name
from agentnode.replay.strict.application import LEAVES, Application
from agentnode.replay.strict.data import (
    ATTRIBUTE,
    CAPTURED,
    FUNCTIONS,
    OWNER,
    Data,
    Reader,
    UnusableError,
    _attributes_of,
)
from coord.client.serializer.plain import DICTS


class Place(NamedTuple):
    """`owner` is the last of the application's classes on the path, if there is one. Marking it as
    a service takes the place out of the data, and as little else as possible."""

    path: str = ""
    owner: type | None = None

    @property
    def remedy(self) -> str:
        """A sentence to append to the error, or ""."""
        return "" if self.owner is None else f". {service_remedy(self.owner)}"


class Places:
    """The places in the data of one call. Searching them is slow, and meant for errors."""

    def __init__(self, call: Call, application: Application) -> None:
        self._call, self._reader = call, Reader(application)
        self._values = self._reader.values_of(call.function, call.args, call.kwargs)

    def of_value(self, name: str) -> Place:
        """Return the place of one of the call's values, or of all its attributes."""
        place, kind = self._root(name), type(self._values.get(name))
        return place if place.owner or self._reader.is_library(kind) else Place(place.path, kind)

    def of_change(self, name: str, before: Data) -> Place:
        """Return the innermost attribute in one of the values that has changed."""
        places = {id(value): place for value, place in self._search(name)}
        with suppress(UnusableError):
            for key, (value, now) in self._reader.read(self._values).objects.items():
                if key in places and key in before.objects:
                    for text in sorted({*now} ^ {*before.objects[key][1]}):
                        return self._inside(places[key], value, text.partition("=")[0])
        return self._root(name) if name.startswith(ATTRIBUTE) else Place()

    def of_error(self, error: UnusableError) -> Place:
        """Return the attribute that holds what cannot be data, if it is in one."""
        if error.culprit is None:
            return Place()
        function = inner_function(self._call.function)
        bound = getattr(function, "__self__", function), Place("self")
        for value, place in (bound, *self._search(*self._values)):
            if value is error.culprit and error.field:
                return self._inside(place, value, error.field)
            if value is error.culprit and place.owner:
                return place
        return Place()

    def _root(self, name: str) -> Place:
        function = inner_function(self._call.function)
        if name.startswith(ATTRIBUTE):
            owner = getattr(function, "__self__", function)
            return self._inside(Place("self"), owner, name.removeprefix(ATTRIBUTE))
        if name.startswith("#"):
            return Place(parameter_name(self._call, name))
        return Place("self" if name == OWNER else name.removeprefix(CAPTURED))

    def _inside(self, place: Place, value: object, attribute: str) -> Place:
        owner = place.owner if self._reader.is_library(type(value)) else type(value)
        return Place(f"{place.path}.{attribute}", owner)

    def _search(self, *names: str) -> Iterator[tuple[object, Place]]:
        """Yield the objects in some of the values, each by its shortest path."""
        todo = deque((self._values.get(name), self._root(name)) for name in names)
        seen: dict[int, object] = {}
        while todo:
            value, place = todo.popleft()
            if type(value) not in LEAVES and id(value) not in seen:
                seen[id(value)] = value
                yield value, place
                todo += self._parts(value, place)

    def _parts(self, value: Any, place: Place) -> Iterator[tuple[object, Place]]:
        """A path leaves out the keys of dicts, which may be secrets."""
        kind: type = type(value)
        if is_service(kind) or isinstance(value, type):
            return
        if issubclass(kind, FUNCTIONS):
            owner = getattr(inner_function(value), "__self__", None)
            for name, one in self._reader.values_of(value, (), {}, is_callback=True).items():
                inner = place._replace(path=f"{place.path}.{name.split()[-1]}")
                yield one, inner._replace(owner=type(owner)) if ATTRIBUTE in name else inner
        elif issubclass(kind, list | tuple | deque):
            for at, one in enumerate([*value]):
                yield one, place._replace(path=f"{place.path}[{at}]")
        elif issubclass(kind, (*DICTS, set, frozenset)):
            for one in [*value.values()] if isinstance(value, DICTS) else [*value]:
                yield one, place._replace(path=f"{place.path}[...]")
        if not self._reader.is_library(kind) or has_fields(value) or kind is SimpleNamespace:
            for name, one in _attributes_of(value).items():
                yield one, self._inside(place, value, name)
