"""Writes a response message as JSON. Scalar fields always appear, even with their default value,
and a value that is JSON appears exactly as it is stored."""

from __future__ import annotations

import base64
import json
import math
from collections.abc import Sequence
from typing import Any

import pydantic_core
from google.protobuf.descriptor import FieldDescriptor

from coord.web.api import fields


def write_message(message: Any) -> str:
    """Return the JSON text of a message."""
    members = []
    for field in message.DESCRIPTOR.fields:
        if field.has_presence and not message.HasField(field.name):
            continue
        value = getattr(message, field.name)
        if not fields.is_value(field):
            members.append(f'"{field.name}":{_field(field, value)}')
        elif field.is_repeated:
            suffix, texts = _values(value)
            members.append(f'"{field.name}{suffix}":[{",".join(texts)}]')
        elif value or field.has_presence:
            suffix, (text,) = _values([value])
            members.append(f'"{field.name}{suffix}":{text}')
    return "{" + ",".join(members) + "}"


def _field(field: Any, value: Any) -> str:
    if fields.is_map(field):
        inner = field.message_type.fields_by_name["value"]
        entries = [f"{_quoted(str(key))}:{_single(inner, value[key])}" for key in sorted(value)]
        return "{" + ",".join(entries) + "}"
    if field.is_repeated:
        return "[" + ",".join([_single(field, one) for one in value]) + "]"
    return _single(field, value)


def _single(field: Any, value: Any) -> str:
    if field.message_type is not None:
        return write_message(value)
    if field.type == FieldDescriptor.TYPE_BYTES:
        return _base64(value)
    if field.enum_type is not None and value in field.enum_type.values_by_number:
        return f'"{field.enum_type.values_by_number[value].name}"'
    if field.cpp_type in fields.WIDE:
        return f'"{value}"'
    if field.cpp_type in fields.REAL and not math.isfinite(value):
        return f'"{json.dumps(value)}"'
    return _quoted(value) if isinstance(value, str) else json.dumps(value)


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


def _quoted(text: str) -> str:
    return json.dumps(text)  # in ASCII, so that a terminal shows no control characters
