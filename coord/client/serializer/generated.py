"""Generated defaults: the values that a `default_factory` supplies for fields that the data lacks.

Reading the same data twice would give two IDs or times. While `generating` holds a `Generated`, a
reader takes these values from there, and adds the ones that it has to generate."""

from __future__ import annotations

import copy
import json
import typing
from collections import Counter
from collections.abc import Callable, Set
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, replace
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from functools import cached_property, partial
from typing import Any, Final
from uuid import UUID

from coord.client.serializer.doubts import doubt
from coord.client.serializer.environment import is_from_environment
from coord.client.serializer.plain import has_secret, is_record, parts_of, to_json

EMPTY_FACTORIES: Final = (list, dict, set, frozenset, tuple)

# Pydantic does not validate defaults, so these keep their type whatever the field's annotation is.
_BY_VALUE: Final = {
    one.__name__: one
    for one in (str, int, float, bool, UUID, Decimal, datetime, date, time, timedelta)
}
_BY_ANNOTATION: Final = ""
_BY_FIELD: Final = "fields"  # for a model or dataclass that cannot be recorded as a whole

generating: ContextVar[Generated | None] = ContextVar("generating", default=None)


@dataclass
class Factory:
    """The `default_factory` of a field. `owner` is the field's class, if it has one. `fields` has
    the keys of all factories in the annotation, and `type_of` makes a `ValueType`."""

    function: Callable[..., Any]
    owner: Any
    name: str
    fields: Set[str]
    type_of: Callable[[Any], Any]

    @property
    def key(self) -> str:
        """The name under which its values are recorded."""
        return f"{getattr(self.owner, '__name__', '')}.{self.name}"

    def __call__(self, *validated: Any) -> Any:
        generated = generating.get()
        assert generated is not None
        token = generating.set(None)  # the factory's own reads are part of its value
        try:
            return generated.next_value(self, validated)
        finally:
            generating.reset(token)

    def written(self, value: Any) -> list[Any] | None:
        """Return the record of a value, or None if it is generated again on every read."""
        if value is None or (type(value) in EMPTY_FACTORIES and not value):
            return None
        kind = type(value).__name__ if type(value) in _BY_VALUE.values() else _BY_ANNOTATION
        if not (is_secret := has_secret(value)):
            with suppress(Exception):  # a user's validator or `==` may raise anything
                record = [kind, json.loads(self._type(kind).write_json(value))]
                is_secret = is_from_environment(record[1])
                if not is_secret and self.read(record, lambda: value) == value:
                    return record
        if is_record(value):
            parts = {name: self._field(value, name).written(one) for name, one in parts_of(value)}
            parts = {name: one for name, one in parts.items() if one is not None}
            return [_BY_FIELD, parts] if parts else None
        if not is_secret and _has_json_form(value):
            doubt(
                f"the default of {self.key} is generated again on every replay, because a"
                f" {type(value).__name__} does not match the field's annotation: correct the"
                " annotation, or send the value"
            )
        return None

    def read(self, record: list[Any], generate: Callable[[], Any]) -> Any:
        """Return the value of a record. `generate` supplies the fields that it lacks. Raises
        ValueError if the annotation no longer accepts it."""
        kind, data = record
        if kind != _BY_FIELD:
            return self._type(kind).read_json(to_json(data))
        value = copy.copy(generate())
        for name, one in dict(parts_of(value)).items():
            if name in data:
                recorded = self._field(value, name).read(data[name], partial(_itself, one))
                object.__setattr__(value, str(name), recorded)
        return value

    def _field(self, record: object, name: object) -> Factory:
        return replace(self, owner=type(record), name=str(name))

    def _type(self, kind: str) -> Any:
        return self.type_of(_BY_VALUE[kind] if kind else self._annotation)

    @cached_property
    def _annotation(self) -> Any:
        with suppress(AttributeError, KeyError):
            return self.owner.__pydantic_fields__[self.name].annotation
        with suppress(KeyError, NameError, TypeError):
            return typing.get_type_hints(self.owner)[self.name]
        return Any


class Generated:
    """The values that were generated for one piece of data. `values` is JSON data with a list for
    each field, in the order in which the reader has asked for them."""

    def __init__(self, values: dict[str, list[Any]]) -> None:
        self.values = values
        self.has_new = False
        self._taken: Counter[str] = Counter()

    def next_value(self, factory: Factory, validated: tuple[Any, ...]) -> Any:
        """Return the next recorded value of a field, or generate one."""
        key = self._key_of(factory)
        records, at = self.values.setdefault(key, []), self._taken[key]
        self._taken[key] += 1
        if at < len(records) and records[at] is not None:
            return factory.read(records[at], partial(factory.function, *validated))
        value = factory.function(*validated)
        record = factory.written(value)
        records[at : at + 1] = [record]
        self.has_new |= record is not None
        return value

    def _key_of(self, factory: Factory) -> str:
        """A class that was renamed keeps its values, unless several classes could have had them."""
        if factory.key in self.values:
            return factory.key
        suffix = f".{factory.name}"
        recorded = {key for key in self.values if key.endswith(suffix)}
        current = {key for key in factory.fields if key.endswith(suffix)}
        gone = recorded - current
        return gone.pop() if len(gone) == len(current - recorded) == 1 else factory.key


def _itself(value: Any) -> Any:
    return value


def _has_json_form(value: Any) -> bool:
    """A value without one is not data, but a lock or a client."""
    try:
        to_json(value)
    except Exception:  # a user's serializer may raise anything
        return False
    return True
