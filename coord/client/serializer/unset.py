"""Keeps the unset fields of pydantic models unset, so that `exclude_unset=True` still omits them.

Such a field is written with its value, because other programs read it and a deploy may change its
default. A hint says that it is unset: see `coord.common.json_hints`."""

from __future__ import annotations

import dataclasses
import functools
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from contextvars import ContextVar
from types import NoneType
from typing import Any, Final

import pydantic
import pydantic_core

from coord.client.serializer.plain import is_record
from coord.client.serializer.records import field_value
from coord.common.json_hints import UNSET, has_unset, hints_to_keys, keys_to_hints

ignores_unset: ContextVar[bool] = ContextVar("ignores_unset", default=False)
"""Makes every stored field arrive as set, for a run that has already read its values that way."""

_LEAVES: Final = frozenset({str, int, float, bool, NoneType})

_Path = Sequence[str | int]
_Place = tuple[pydantic.BaseModel, str, dict[str, Any], str]  # a field, and its object and key


class StoredFields(set[str]):
    """The `model_fields_set` of a model that has unset fields with a `default_factory`. Those in
    `stored` were read from data, so they are the same in every process."""

    stored: frozenset[str] = frozenset()


def with_unset(value: object, data: bytes) -> bytes:
    """Return the JSON of a value with a hint for each unset field."""
    parsed = pydantic_core.from_json(data)
    places = [one for one in _places(value, parsed) if one[1] not in one[0].model_fields_set]
    by_object: dict[int, tuple[dict[str, Any], set[str]]] = {}
    for _, _, holder, key in places:
        by_object.setdefault(id(holder), (holder, set()))[1].add(key)
    for holder, keys in by_object.values():
        items = [(key + UNSET * (key in keys), one) for key, one in holder.items()]
        holder.clear()
        holder.update(items)
    return keys_to_hints(pydantic_core.to_json(parsed)) if places else data


def restore_unset(value: object, data: bytes) -> None:
    """Unset the fields of a value that have a hint in the JSON from which it was read."""
    if not has_unset(data) or ignores_unset.get():
        return
    parsed = pydantic_core.from_json(hints_to_keys(data))
    for model, name, holder, key in _places(value, parsed):
        # A validator may have replaced a null, or moved another model to this position.
        if key.endswith(UNSET) and (holder[key] is not None or vars(model).get(name) is None):
            model.model_fields_set.discard(name)
            if type(model).model_fields[name].default_factory is not None:
                fields = StoredFields(model.model_fields_set)
                fields.stored = stored_fields(model) | {name}
                object.__setattr__(model, "__pydantic_fields_set__", fields)


def stored_fields(model: pydantic.BaseModel) -> frozenset[str]:
    """Return the fields that `restore_unset` has unset, and whose factories have not run."""
    fields = model.model_fields_set
    return fields.stored if isinstance(fields, StoredFields) else frozenset()


def _places(value: Any, data: Any) -> Iterator[_Place]:
    """Yield the fields of the models in a value, with their places in its JSON data."""
    if isinstance(value, pydantic.RootModel):
        yield from _places(value.root, data)
    elif type(data) is dict and is_record(value):
        kind: Any = type(value)
        for name, paths in _paths(kind):
            if (found := _find(data, paths)) is not None:
                holder, key = found
                if isinstance(value, pydantic.BaseModel) and isinstance(key, str):
                    yield value, name, holder, key
                if type(holder[key]) not in _LEAVES:
                    yield from _places(field_value(value, name), holder[key])
    else:
        for one, part in _items(value, data):
            if type(one) not in _LEAVES:
                yield from _places(one, part)


def _items(value: Any, data: Any) -> Iterable[tuple[Any, Any]]:
    """Pair the items of a collection with their JSON data."""
    if type(data) is list and isinstance(value, list | tuple | deque) and len(value) == len(data):
        return zip(value, data, strict=True)
    if type(data) is not dict or not isinstance(value, Mapping):
        return ()
    # A key that is no string has another spelling in JSON, but the same position.
    by_position = data.values() if len(data) == len(value) else [None] * len(value)
    entries = zip(value.items(), by_position, strict=True)
    return [(one, data.get(key) if isinstance(key, str) else part) for (key, one), part in entries]


def _find(data: Any, paths: Sequence[_Path]) -> tuple[Any, Any] | None:
    """Return the object or list at the first of these paths that exists, and the last step."""
    for path in paths:
        holder, part, step = None, data, None
        with suppress(LookupError, TypeError):
            for step in path:
                if isinstance(step, str) and step not in part:
                    step += UNSET  # noqa: PLW2901
                holder, part = part, part[step]
            return holder, step
    return None


@functools.lru_cache(1_024)
def _paths(cls: Any) -> list[tuple[str, list[_Path]]]:
    """Return the fields of a model or dataclass, each with the paths at which it is read."""
    if (fields := getattr(cls, "__pydantic_fields__", None)) is None:
        return [(one.name, [[one.name]]) for one in dataclasses.fields(cls)]
    found: list[tuple[str, list[_Path]]] = []
    for name, field in fields.items():
        alias = field.validation_alias or name
        aliases = alias.choices if isinstance(alias, pydantic.AliasChoices) else [alias]
        found.append(
            (name, [[one] if isinstance(one, str) else one.path for one in (*aliases, name)])
        )
    return found
