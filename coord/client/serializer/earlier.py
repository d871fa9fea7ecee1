"""The JSON that a value had before its classes got new optional fields.

The cluster keeps only a digest of a request with an ID. To find out whether a request repeats one
from before a deploy, its sender tries the forms in which that code would have written it. They only
leave out fields that have their defaults, so each of them means the same as the request."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping
from itertools import chain, combinations, islice
from typing import Any, Final

import pydantic
import pydantic_core

from coord.client.serializer.plain import is_record, to_json

_MAX_FORMS: Final = 16  # each costs a request

_Field = tuple[object, str]  # a class, and a key in its JSON


class Defaults:
    """The places in some JSON data where a field has its default."""

    def __init__(self) -> None:
        self._places: dict[_Field, list[dict[str, Any]]] = {}

    def note(self, owner: object, data: dict[str, Any], key: str) -> None:
        """Note that a key in an object may be left out."""
        self._places.setdefault((owner, key), []).append(data)

    def find(self, value: Any, data: Any) -> None:
        """Note the defaults in a value, whose JSON data is `data`."""
        if isinstance(value, pydantic.RootModel):
            self.find(value.root, data)
        elif is_record(value) and isinstance(data, dict):
            for keys, one, has_default in _fields(value):
                for key in islice((key for key in keys if key in data), 1):
                    self.find(one, data[key])
                    if has_default:
                        self.note(type(value), data, key)
        elif isinstance(value, Mapping) and isinstance(data, dict):
            for one, part in zip(value.values(), data.values(), strict=False):
                self.find(one, part)
        elif isinstance(value, list | tuple) and isinstance(data, list):
            for one, part in zip(value, data, strict=False):
                self.find(one, part)

    def omissions(self) -> Iterator[None]:
        """Remove another choice of fields from the data before each item."""
        for fields in islice(self._choices(), _MAX_FORMS):
            places = [(data, key) for owner, key in fields for data in self._places[owner, key]]
            saved = [(data, dict(data)) for data, _ in places]
            for data, key in places:
                del data[key]
            yield
            for data, whole in saved:
                data.clear()
                data.update(whole)

    def _choices(self) -> Iterator[frozenset[_Field]]:
        """Yield the likeliest first: fields are usually added at the end of a class."""
        fields, seen = [*reversed(self._places)], {frozenset[_Field]()}
        owners = dict.fromkeys(owner for owner, _ in fields)
        by_class = [[one for one in fields if one[0] is owner] for owner in owners]
        last = (own[:count] for count in (1, 2, 3) for own in by_class)
        few = (one for count in (1, 2, 3) for one in combinations(fields, count))
        for choice in map(frozenset, chain([fields], last, few)):
            if choice not in seen:
                seen.add(choice)
                yield choice


def earlier_forms(value: object, data: bytes) -> Iterator[bytes]:
    """Yield the earlier forms of a value whose JSON is `data`."""
    if isinstance(value, bytes):
        return
    try:
        defaults, parsed = Defaults(), pydantic_core.from_json(data)
    except ValueError:  # plain data with a lone surrogate, or very deep
        return
    defaults.find(value, parsed)
    yield from (to_json(parsed) for _ in defaults.omissions())


def is_default(value: object, default: object) -> bool:
    """Return whether a value is what a reader would use if it were missing."""
    try:
        return value is default or (type(value) is type(default) and bool(value == default))
    except Exception:  # arrays, for example
        return False


def _fields(record: Any) -> Iterator[tuple[list[Any], Any, bool]]:
    """Yield each field's possible keys, its value, and whether that is its default."""
    if isinstance(record, pydantic.BaseModel):
        values = dict(record)
        for name, field in type(record).model_fields.items():
            default = field.get_default(call_default_factory=True, validated_data=values)
            value = values.get(name)
            yield [field.serialization_alias, field.alias, name], value, is_default(value, default)
        return
    for one in dataclasses.fields(record):
        factory, value = one.default_factory, getattr(record, one.name, None)
        default = one.default if factory is dataclasses.MISSING else factory()
        yield [one.name], value, is_default(value, default)
