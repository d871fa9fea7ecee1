"""The fields of stored data that a type would drop when it reads the data and writes it back.

Such a field is one that pydantic would reject if every class had `extra="forbid"`, with two
exceptions: a field that a validator of the user has looked up, and one that the type itself writes
and then ignores, such as a computed field."""

from __future__ import annotations

import functools
from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar
from typing import Any, Final

import pydantic_core

from coord.client.serializer.readers import BRANCHES, Adapt
from coord.client.serializer.schemas import converts
from coord.client.serializer.shapes import Exact
from coord.client.serializer.typed import ValueType

_FIELDS: Final = ("model-fields", "dataclass-args", "typed-dict")
_UNKNOWN: Final = ("extra_forbidden", "unexpected_keyword_argument")
_SHOWN: Final = 5

_Path = tuple[str, ...]
_looked_up: Final[ContextVar[list[_Key]]] = ContextVar("looked_up")


def dropped_fields(kind: ValueType, data: bytes, replacement: bytes = b"") -> list[str]:
    """Return the sorted names of the fields that `kind` would drop, unless the `replacement` of the
    data still has them. Raises ValueError if that cannot be decided because the data is invalid."""
    if kind.is_raw or b"{" not in data or not (ignored := _ignored(kind, data)):
        return []
    value, written = kind.read(data), b""
    with suppress(ValueError, TypeError):
        written = kind.write(value)
    names = {path[-1] for path in ignored - _ignored(kind, written) - _ignored(kind, replacement)}
    # The other members of a union report the fields of the right one as unknown.
    return sorted({one for one in names if pydantic_core.to_json(one) not in written} or names)


def renamed_fields(kind: ValueType, data: bytes) -> list[str]:
    """Return the `dropped_fields` of the objects in which another field would get its default,
    which is what a rename looks like."""
    if not (names := dropped_fields(kind, data)):
        return []
    problems = _problems(kind, data, _without_defaults)
    defaulted = {_path_of(one)[:-1] for one in problems if one["type"] == "missing"}
    renamed = {path[-1] for path in _ignored(kind, data) if path[:-1] in defaulted}
    return [name for name in names if name in renamed]


def without_dropped(kind: ValueType, data: bytes, exact: Exact | None = None) -> bytes:
    """Return new data without the keys that its own type ignores, which a dict in place of a model
    may have. They would later look like fields of an earlier version of the type."""
    with suppress(ValueError, TypeError):
        if dropped_fields(kind, data):
            return kind.write(kind.read(data), exact=exact)
    return data


def would_drop(names: list[str], what: str) -> str:
    """Describe the loss of fields, and how code avoids it."""
    listed = ", ".join(repr(name[:100]) for name in names[:_SHOWN])
    more = f" and {len(names) - _SHOWN} more" if len(names) > _SHOWN else ""
    return (
        f"the code would drop the field{'s' * (len(names) > 1)} {listed}{more} of {what}. Restore"
        " the field, or migrate it with a validation alias or a before-validator, which can also"
        " remove it"
    )


def _ignored(kind: ValueType, data: bytes) -> set[_Path]:
    """Return the paths of the unknown keys in some data, without the indexes of lists."""
    if not data:
        return set()
    token = _looked_up.set(looked_up := list[_Key]())
    try:
        problems = _problems(kind, data, _forbidding)
    finally:
        _looked_up.reset(token)
    if not problems:
        return set()
    # A class that lacks a required field is a member of a union that the reader does not choose.
    unfit = {one["loc"][:-1] for one in problems if one["type"] == "missing"}
    unknown = [one for one in problems if one["type"] in _UNKNOWN and one["loc"][:-1] not in unfit]
    names = {one["loc"][-1] for one in unknown}
    used = {(str(key), repr(key.value)) for key in looked_up if str(key) in names}
    return {
        _path_of(one)
        for one in unknown
        if isinstance(one["loc"][-1], str)
        and not (used and (one["loc"][-1], repr(one["input"])) in used)
    }


def _problems(kind: ValueType, data: bytes, adapt: Adapt) -> list[pydantic_core.ErrorDetails]:
    try:
        kind.read_with(data, adapt)
    except pydantic_core.ValidationError as error:
        return error.errors(include_url=False, include_context=False)
    return []


def _path_of(problem: pydantic_core.ErrorDetails) -> _Path:
    return tuple(step for step in problem["loc"] if isinstance(step, str) and step not in BRANCHES)


def _without_defaults(node: Any) -> Any:
    """Change a copy of a core schema so that it requires the fields that have a default."""
    node.pop("custom_init", None)  # it would validate with the class's own schema
    return node["schema"] if node.get("type") == "default" else node


def _forbidding(node: Any) -> Any:
    """Change a copy of a core schema so that it rejects the keys that it would ignore."""
    if node.get("type") in ("function-before", "function-wrap") and converts(node):
        function = functools.partial(_watching, node["function"]["function"])
        return {**node, "function": {**node["function"], "function": function}}
    if node.get("type") in ("model", "dataclass", "typed-dict") and not node.get("root_model"):
        inner = node
        while inner["type"] not in _FIELDS and "schema" in inner:
            inner = inner["schema"]
        extra = inner.get("extra_behavior") or node.get("config", {}).get("extra_fields_behavior")
        if inner["type"] in _FIELDS and extra != "allow":
            inner["extra_behavior"] = "forbid"
            node.pop("custom_init", None)  # it would validate with the class's own schema
    return node


class _Key(str):
    """A key that notes when it is looked up, even in a copy of its dict."""

    __slots__ = ("value",)
    value: object
    __hash__ = str.__hash__

    def __eq__(self, other: object) -> bool:
        is_equal = str.__eq__(self, other)
        if is_equal is True:
            _looked_up.get([]).append(self)
        return is_equal


def _watching(validator: Callable[..., Any], data: Any, *arguments: Any) -> Any:
    return validator(_watched(data), *arguments)


def _watched(data: Any) -> Any:
    if type(data) is list:
        return [_watched(one) for one in data]
    if type(data) is not dict or not all(type(name) is str for name in data):
        return data
    found = {}
    for name, one in data.items():
        key = _Key(name)
        found[key] = key.value = _watched(one)
    return found
