"""The stored form of the values that durable calls return."""

from __future__ import annotations

import functools
import json
import re
from collections.abc import Callable
from types import FunctionType
from typing import Any, Final

from agentnode.base.outcome import text_of
from agentnode.base.ports import JournalEntry
from agentnode.base.values import UNUSABLE, ValueType, annotated, encode
from agentnode.errors import PermanentError
from coord.client.serializer.annotations import annotation_of, written_annotations

_BYTES: Final = b"\0"  # precedes an outcome that is not JSON
_MAX_CACHED: Final = 1_024

# Both are keyed by the identity of objects that their values keep alive.
_value_types: dict[int, ValueType] = {}
_return_types: dict[tuple[int, int], tuple[Any, object]] = {}


def encode_outcome(value: object, returns: Any, name: str) -> bytes:
    """Return an outcome as it is stored. Raises PermanentError if it cannot be stored, or if it
    would not be read back equal."""
    if isinstance(value, bytes):
        return _BYTES + encode(value, repr(name))
    if returns is Any:
        return encode(value, repr(name), _value_type(Any).write_json)
    return encode(value, repr(name), functools.partial(_write, returns))


def _value_type(returns: Any) -> ValueType:
    found = _value_types.get(id(returns))
    if found is None:
        if len(_value_types) >= _MAX_CACHED:
            _value_types.clear()
        found = _value_types[id(returns)] = ValueType(returns, strict=False)
    return found


def _write(returns: Any, value: object) -> bytes:
    try:
        return _value_type(returns).write(value)
    except ValueError as error:
        raise ValueError(f"it does not match its return annotation: {error}") from None


def decode_outcome(data: bytes, returns: Any, name: str) -> Any:
    """Return a stored outcome as the declared type. Raises PermanentError if it does not fit."""
    if returns is Any or data[:1] == _BYTES:
        return stored(data)
    try:
        return _value_type(returns).read(data)
    except ValueError as error:
        raise PermanentError(
            f"the outcome of {name!r} does not match its return annotation: {text_of(error)}"
        ) from None


def stored(data: bytes) -> Any:
    """Return a stored outcome as bytes or plain JSON."""
    return data[1:] if data[:1] == _BYTES else json.loads(data or b"null")


def signal_value(entry: JournalEntry, returns: Any) -> Any:
    """Return the value of a signal as the requested type. Raises PermanentError if it does not
    fit."""
    try:
        return ValueType(returns, strict=False).receive(entry.outcome)
    except ValueError as error:
        raise PermanentError(
            f"the value of signal {entry.signal!r} does not match the type that the handler "
            f"expects: {text_of(error)}"
        ) from None


def return_type(function: Callable[..., Any], name: str) -> Any:
    """Return the annotation by which outcomes are read: Any for those that are plain JSON."""
    is_plain = type(function) is FunctionType and not function.__dict__
    one = function if is_plain else annotated(function)
    written = written_annotations(one).get("return", Any)
    if written is Any:
        return Any
    source = getattr(one, "__code__", one)
    key = id(source), id(written)
    known = _return_types.get(key)
    if known is None:
        if set(re.findall(r"\w+", str(written))).intersection(getattr(source, "co_freevars", ())):
            return _resolved(one, name)  # each run of the enclosing function has its own classes
        if len(_return_types) >= _MAX_CACHED:
            _return_types.clear()
        known = _return_types[key] = _resolved(one, name), (source, written)
    return known[0]


def _resolved(one: Any, name: str) -> Any:
    try:
        found = annotation_of(one, "return")
        if found in (bytes, type(None)):
            return Any
        ValueType(found).check()
    except UNUSABLE as error:
        raise PermanentError(
            f"the return annotation of {name!r} cannot be used: {text_of(error)}"
        ) from None
    return found
