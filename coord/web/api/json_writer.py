"""Writes a response message as JSON. Scalar fields always appear, even with their default value,
and a value that is JSON appears exactly as it is stored."""

from __future__ import annotations

import base64
import json
import math
from collections.abc import Callable, Sequence
from functools import cache, partial
from typing import Any, Final

import pydantic_core
from google.protobuf.descriptor import FieldDescriptor

from coord.web.api import fields

_Write = Callable[[Any], str]
_quoted: Final = json.JSONEncoder().encode  # in ASCII, so a terminal shows no control characters


def write_message(message: Any) -> str:
    """Return the JSON text of a message."""
    members = []
    for name, has_presence, is_repeated, write in _layout(message.DESCRIPTOR):
        if has_presence and not message.HasField(name):
            continue
        value = getattr(message, name)
        if write is not None:
            members.append(f'"{name}":{write(value)}')
        elif is_repeated:
            suffix, texts = _values(value)
            members.append(f'"{name}{suffix}":[{",".join(texts)}]')
        elif value or has_presence:
            suffix, (text,) = _values([value])
            members.append(f'"{name}{suffix}":{text}')
    return "{" + ",".join(members) + "}"


@cache
def _layout(descriptor: Any) -> list[tuple[str, bool, bool, _Write | None]]:
    """Return how to write each field of a type of message. A user's value has no function."""
    return [
        (one.name, one.has_presence, one.is_repeated, None if fields.is_value(one) else _field(one))
        for one in descriptor.fields
    ]


def _field(field: Any) -> _Write:
    if fields.is_map(field):
        return partial(_map, _single(field.message_type.fields_by_name["value"]))
    return partial(_list, _single(field)) if field.is_repeated else _single(field)


def _single(field: Any) -> _Write:
    if field.message_type is not None:
        return write_message
    if field.enum_type is not None:
        names = {
            number: f'"{one.name}"' for number, one in field.enum_type.values_by_number.items()
        }
        return lambda number: names.get(number) or str(number)
    if field.cpp_type in fields.WIDE:
        return '"{}"'.format
    if field.cpp_type in fields.REAL:
        return _real
    if field.type == FieldDescriptor.TYPE_BOOL:
        return ("false", "true").__getitem__
    if field.type == FieldDescriptor.TYPE_BYTES:
        return _base64
    return _quoted if field.type == FieldDescriptor.TYPE_STRING else str


def _map(write: _Write, value: Any) -> str:
    entries = [f"{_quoted(str(key))}:{write(value[key])}" for key in sorted(value)] if value else ()
    return "{" + ",".join(entries) + "}"


def _list(write: _Write, values: Any) -> str:
    return "[" + ",".join(map(write, values)) + "]" if values else "[]"


def _real(value: float) -> str:
    return json.dumps(value) if math.isfinite(value) else f'"{json.dumps(value)}"'


def _values(values: Sequence[bytes]) -> tuple[str, list[str]]:
    """Return the first form that fits all the values, as its suffix and their JSON texts."""
    try:
        texts = [value.decode() for value in values]
    except UnicodeDecodeError:
        return fields.BASE64, [_base64(value) for value in values]
    try:
        for value in values:
            pydantic_core.from_json(value, allow_inf_nan=False, cache_strings=False)
    except ValueError:
        return fields.TEXT, [_quoted(text) for text in texts]
    return "", texts


def _base64(data: bytes) -> str:
    return f'"{base64.b64encode(data).decode()}"'
