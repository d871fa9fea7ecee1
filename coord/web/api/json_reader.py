"""Reads a request message from JSON.

The text is validated as a whole, and then read along the message's descriptor. Reading the text
rather than parsed objects keeps a payload exactly as the caller wrote it, with the order of its
keys and all digits of its numbers."""

from __future__ import annotations

import base64
import binascii
import json
import math
import re
from collections.abc import Iterator
from functools import cache
from typing import Any, Final, TypeVar

import pydantic_core
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from coord.client.transport.errors import CoordError, InvalidArgumentError
from coord.pb import output_pb2
from coord.web.api import fields
from coord.web.errors import invalid
from coord.workflow.problems import did_you_mean

MAX_MESSAGE_DEPTH: Final = 48
MAX_FIELDS: Final = 200_000
_EXACT_FLOAT: Final = 1 << 53
_TOO_DEEP: Final = "the JSON in the body is nested more than 200 levels deep"  # pydantic's limit
_SPACE: Final = re.compile(r"[ \t\r\n]*")
_INTEGER: Final = re.compile(r"-?[0-9]{1,20}")
_NOT_FINITE: Final = {"NaN": math.nan, "Infinity": math.inf, "-Infinity": -math.inf}
_STRATEGY_FIELDS: Final = ("concurrency_strategy", "exclusive")
_BUDGET_KINDS: Final = ("hard", "checked")
_SCALARS: Final = json.JSONDecoder()
_SKIPPER: Final = json.JSONDecoder(parse_int=len, parse_float=len, object_pairs_hook=len)
_CHUNK_FORMATS: Final = {
    "": output_pb2.OUTPUT_FORMAT_JSON,
    fields.TEXT: output_pb2.OUTPUT_FORMAT_TEXT,
}

M = TypeVar("M", bound=Message)


def read_message(
    body: bytes, kind: type[M], *, ignore_unknown: bool = False, max_fields: int = 0
) -> M:
    """Return the message in a request body. An empty body is an empty message. Raises
    InvalidArgumentError."""
    message, text = kind(), _text_of(body)
    if text:
        try:
            pydantic_core.from_json(text, allow_inf_nan=False, cache_strings=False)
        except ValueError as error:
            raise _not_json(str(error)) from None
        _Reader(text, ignore_unknown, max_fields or MAX_FIELDS).message(message, "", 0)
    return message


def read_messages(body: bytes, kind: type[M], limit: int) -> list[M]:
    """Return up to `limit` messages, without their unknown fields. They share `MAX_FIELDS`."""
    documents = split_documents(body, limit)
    share = MAX_FIELDS // (len(documents) or 1)
    return [read_message(one, kind, ignore_unknown=True, max_fields=share) for one in documents]


def split_documents(body: bytes, limit: int) -> list[bytes]:
    """Return the JSON documents in a body that has up to `limit` of them, one after another."""
    text, at = _text_of(body), 0
    found: list[bytes] = []
    while at < len(text):
        if len(found) == limit:
            raise _too_large(f"the body has more than {limit} requests")
        try:
            _, end = _SKIPPER.raw_decode(text, at)
        except RecursionError:
            raise invalid(_TOO_DEEP) from None
        except ValueError as error:
            raise _not_json(str(error)) from None
        found.append(text[at:end].encode())
        at = _after_space(text, end)
    return found


class _Reader:
    """A position in a valid JSON text. Each method reads one JSON value, whose place in the request
    is `path`."""

    def __init__(self, text: str, ignore_unknown: bool, max_fields: int) -> None:
        self._text = text
        self._at = 0
        self._ignore_unknown = ignore_unknown
        self._max_fields = self._fields_left = max_fields

    def message(self, message: Any, path: str, depth: int) -> None:
        if depth > MAX_MESSAGE_DEPTH:
            raise invalid(f"the request is nested more than {MAX_MESSAGE_DEPTH} levels deep")
        known = _names_in(message.DESCRIPTOR)
        given: dict[object, str] = {}
        for name in self._members(path):
            where = f"{path}.{name[:100]}" if path else name[:100]
            if name not in known:
                self._unknown(name, where, message.DESCRIPTOR)
                continue
            field, suffix = known[name]
            is_json = fields.is_value(field) and not suffix and not field.is_repeated
            if self._text[self._at] == "n" and not is_json:  # null
                self._skip()
                continue
            if (slot := field.containing_oneof or field) in given:
                raise _wrong(where, f"cannot be combined with {given[slot]!r}")
            given[slot] = where
            self._field(message, field, suffix, where, depth)
            if field.full_name == fields.CHUNK_DATA and not message.format:
                message.format = _CHUNK_FORMATS.get(suffix, output_pb2.OUTPUT_FORMAT_BYTES)
        # The default, false, would reject the approval for good.
        if message.DESCRIPTOR.name == "DecideRequest" and "approve" not in given.values():
            raise _wrong("approve", "is required: true to approve, or false to reject")
        # Unlike protobuf's encoding, JSON shows whether a strategy or a soft budget was chosen.
        if message.DESCRIPTOR.name == "Budget":
            message.checked |= all(known[name][0] not in given for name in _BUDGET_KINDS)
        if message.DESCRIPTOR.name == "Needs" and message.concurrency_limit == 1:
            message.exclusive |= all(known[name][0] not in given for name in _STRATEGY_FIELDS)

    def _unknown(self, name: str, path: str, descriptor: Any) -> None:
        if not self._ignore_unknown:
            hint = did_you_mean(name[:100], list(descriptor.fields_by_name))
            raise invalid(f"unknown field {path!r} in {descriptor.name}{hint}", path)
        self._skip()

    def _field(self, message: Any, field: Any, suffix: str, path: str, depth: int) -> None:
        if fields.is_map(field):
            self._map(getattr(message, field.name), field.message_type, path, depth)
        elif field.is_repeated:
            items = getattr(message, field.name)
            for where in self._elements(path):
                if field.message_type is None:
                    items.append(self._single(field, suffix, where))
                else:
                    self.message(items.add(), where, depth + 1)
        elif field.message_type is None:
            setattr(message, field.name, self._single(field, suffix, path))
        else:
            getattr(message, field.name).SetInParent()
            self.message(getattr(message, field.name), path, depth + 1)

    def _map(self, entries: Any, entry: Any, path: str, depth: int) -> None:
        key_field, value_field = entry.fields_by_name["key"], entry.fields_by_name["value"]
        for name in self._members(path):
            where = f"{path}.{name[:100]}"
            key = _converted(key_field, name, where)
            if key in entries:
                raise _wrong(where, "is given twice")
            if value_field.message_type is None:
                entries[key] = _converted(value_field, self._scalar(), where)
            else:
                self.message(entries[key], where, depth + 1)

    def _single(self, field: Any, suffix: str, path: str) -> Any:
        if fields.is_value(field) and not suffix:
            return self._skip().encode()
        value = self._scalar()
        if suffix == fields.TEXT:
            return _string(value, path).encode()
        return _converted(field, value, path)

    def _members(self, path: str) -> Iterator[str]:
        """Yield the names in an object, each with the position at its value."""
        for _ in self._parts("{}", path, "must be an object"):
            name = self._scalar()
            self._step()  # the colon
            yield name

    def _elements(self, path: str) -> Iterator[str]:
        """Yield the paths of the elements in an array, each with the position at it."""
        for index, _ in enumerate(self._parts("[]", path, "must be an array")):
            yield f"{path}[{index}]"

    def _parts(self, brackets: str, path: str, problem: str) -> Iterator[None]:
        if self._text[self._at] != brackets[0]:
            raise _wrong(path, problem)
        self._step()
        while self._text[self._at] != brackets[1]:
            self._fields_left -= 1
            if self._fields_left < 0:
                raise _too_large(f"the request has more than {self._max_fields} fields")
            yield
            if self._text[self._at] == ",":
                self._step()
        self._step()

    def _scalar(self) -> Any:
        if self._text[self._at] in "[{":
            return None  # which no field accepts
        value, end = _SCALARS.raw_decode(self._text, self._at)
        self._at = _after_space(self._text, end)
        return value

    def _skip(self) -> str:
        """Return the text of the next value."""
        start = self._at
        _, end = _SKIPPER.raw_decode(self._text, start)
        self._at = _after_space(self._text, end)
        return self._text[start:end]

    def _step(self) -> None:
        self._at = _after_space(self._text, self._at + 1)


@cache
def _names_in(descriptor: Any) -> dict[str, tuple[Any, str]]:
    """Return the field, and the suffix of a value, for every name that a message accepts."""
    names = {}
    for field in descriptor.fields:
        for suffix in ("", fields.TEXT, fields.BASE64) if fields.is_value(field) else ("",):
            names[field.json_name + suffix[1:].title()] = (field, suffix)
            names[field.name + suffix] = (field, suffix)
    return names


def _converted(field: Any, value: Any, path: str) -> Any:
    if field.type == FieldDescriptor.TYPE_BYTES:
        return _decoded(_string(value, path), path)
    if field.type == FieldDescriptor.TYPE_STRING:
        return _string(value, path)
    if field.type == FieldDescriptor.TYPE_BOOL:
        if not isinstance(value, bool):
            raise _wrong(path, "must be true or false")
        return value
    if field.enum_type is not None:
        return _enum_number(field.enum_type, value, path)
    if field.cpp_type in fields.REAL:
        return _real(value, path)
    return _integer(value, *fields.RANGES[field.cpp_type], path)


def _string(value: Any, path: str) -> str:
    if not isinstance(value, str):
        raise _wrong(path, "must be a string")
    return value


def _decoded(text: str, path: str) -> bytes:
    try:
        standard = text.replace("-", "+").replace("_", "/")  # protobuf's JSON allows both alphabets
        return base64.b64decode(standard + "=" * (-len(text) % 4), validate=True)
    except binascii.Error, ValueError:
        raise _wrong(path, "must be base64") from None


def _enum_number(enum: Any, value: Any, path: str) -> int:
    for one in enum.values:
        if value == one.name or (type(value) is int and value == one.number):
            return int(one.number)
    raise _wrong(path, f"must be one of {', '.join(enum.values_by_name)}")


def _real(value: Any, path: str) -> float:
    if isinstance(value, str) and value in _NOT_FINITE:
        return _NOT_FINITE[value]
    if type(value) not in (int, float) or not abs(value) <= 1.7976931348623157e308:
        raise _wrong(path, "must be a number that fits 64-bit floating point")
    return float(value)


def _integer(value: Any, lowest: int, highest: int, path: str) -> int:
    is_exact = type(value) is float and value.is_integer() and abs(value) < _EXACT_FLOAT
    if is_exact or (isinstance(value, str) and _INTEGER.fullmatch(value)):
        value = int(value)
    if type(value) is not int or not lowest <= value <= highest:
        raise _wrong(path, f"must be an integer from {lowest} to {highest}")
    return value


def _text_of(body: bytes) -> str:
    try:
        return body.decode("utf-8-sig").strip(" \t\r\n")
    except UnicodeDecodeError as error:
        raise invalid(f"the body is not UTF-8 (at byte {error.start}); send JSON") from None


def _after_space(text: str, at: int) -> int:
    found = _SPACE.match(text, at)
    assert found is not None
    return found.end()


def _not_json(problem: str) -> CoordError:
    if "recursion" in problem:
        return invalid(_TOO_DEEP)
    return invalid(f"the body is not valid JSON: {problem}")


def _wrong(path: str, problem: str) -> CoordError:
    return invalid(f"{f'field {path!r}' if path else 'the body'} {problem}", path)


def _too_large(message: str) -> CoordError:
    return InvalidArgumentError(message, "TOO_LARGE")
