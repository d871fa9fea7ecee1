"""The hash of a call's arguments, which every process computes alike.

Runs in flight depend on it, so it must not change for arguments that it has covered before."""

from __future__ import annotations

import base64
import dataclasses
import functools
import json
import re
from collections.abc import Callable, Iterator, Mapping
from datetime import date, time
from typing import Any, Final
from uuid import UUID

import pydantic
import pydantic_core

Fields = Callable[[Any], dict[str, Any]]
"""Selects the fields of a model or data class that the hash covers."""

_GENERATED: Final = (str, bytes, int, float, UUID, date, time)
_MAPPED_ADDRESS: Final = re.compile(r"(?<=::ffff:)(\d{1,3})\.(\d{1,3})\.(\d{1,3})\.(\d{1,3})")


class GeneratedFieldError(Exception):
    """Raised by `unless_generated`."""


def has_fields(value: object) -> bool:
    """Return whether a value is a model or an instance of a data class."""
    is_dataclass = dataclasses.is_dataclass(value) and not isinstance(value, type)
    return is_dataclass or isinstance(value, pydantic.BaseModel)


def all_fields(value: Any) -> dict[str, Any]:
    """Return every field."""
    if isinstance(value, pydantic.BaseModel):
        return dict(value)
    return {one.name: getattr(value, one.name) for one in dataclasses.fields(value)}


def without_defaults(value: Any) -> dict[str, Any]:
    """Return the fields that differ from their defaults, so that adding one keeps the hash."""
    declared: Mapping[str, Any]
    if isinstance(value, pydantic.BaseModel):
        declared = type(value).model_fields
    else:
        declared = value.__dataclass_fields__
    return {
        name: one
        for name, one in all_fields(value).items()
        if name not in declared or not _is_default(one, declared[name])
    }


def given_fields(value: Any) -> dict[str, Any]:
    """Do the same, and also leave out what a model has generated for itself, such as an ID."""
    fields = without_defaults(value)
    return {name: one for name, one in fields.items() if not _is_generated(value, name, one)}


def unless_generated(value: Any) -> dict[str, Any]:
    """Return what both of these select. Raises GeneratedFieldError if they differ."""
    fields = without_defaults(value)
    if any(_is_generated(value, name, one) for name, one in fields.items()):
        raise GeneratedFieldError
    return fields


def generated_fields(values: object) -> list[tuple[Any, str]]:
    """Return the models in some arguments with the names of their generated fields, in an order
    that every process computes alike."""
    found: list[tuple[Any, str]] = []

    def fields(value: Any) -> dict[str, Any]:
        given = given_fields(value)
        found.extend((value, name) for name in without_defaults(value) if name not in given)
        return given

    json.dumps(values, sort_keys=True, default=functools.partial(_plain, fields))
    return found


def in_hexadecimal(text: str) -> str:
    """Write the IPv4-mapped addresses in a text as Python 3.11 did."""

    def groups(found: re.Match[str]) -> str:
        octets = [int(one) for one in found.groups()]
        return f"{octets[0] << 8 | octets[1]:x}:{octets[2] << 8 | octets[3]:x}"

    return _MAPPED_ADDRESS.sub(groups, text)


def _is_generated(model: object, name: str, value: object) -> bool:
    """A container from a factory does not count, because the handler may have filled it since."""
    if not isinstance(model, pydantic.BaseModel) or name in model.model_fields_set:
        return False
    field = type(model).model_fields.get(name)
    return field is not None and field.default_factory is not None and isinstance(value, _GENERATED)


def _is_default(value: Any, field: Any) -> bool:
    if field.default_factory in (None, dataclasses.MISSING):
        return type(value) is type(field.default) and bool(value == field.default)
    # The factory is not called, because it may have effects or draw a new value each time.
    if has_fields(value):
        return not without_defaults(value)
    return isinstance(value, list | dict | set | frozenset | tuple) and not value


def _plain(fields: Fields, value: object) -> object:
    """Return the stand-in for an argument that is not JSON."""
    if isinstance(value, bytes | bytearray):
        return {"bytes": base64.b64encode(value).decode()}
    if isinstance(value, set | frozenset):
        default = functools.partial(_plain, fields)
        return sorted(json.dumps(one, sort_keys=True, default=default) for one in value)
    if has_fields(value):
        return fields(value)
    if isinstance(value, Iterator):
        raise TypeError("hashing an iterator would consume it")
    return pydantic_core.to_jsonable_python(value)


ENCODERS: Final[Mapping[Fields, json.JSONEncoder]] = {
    fields: json.JSONEncoder(
        sort_keys=True, default=functools.partial(_plain, fields), separators=(",", ":")
    )
    for fields in (all_fields, without_defaults, given_fields, unless_generated)
}
"""They write the text that is hashed."""
