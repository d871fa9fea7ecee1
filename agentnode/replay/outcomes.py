"""The stored form of the values that durable calls return."""

from __future__ import annotations

import functools
import json
import typing
from collections.abc import Callable
from typing import Any, Final

import pydantic

from agentnode.errors import PermanentError
from agentnode.outcome import text_of
from agentnode.ports import JournalEntry
from agentnode.values import annotated, encode

_BYTES: Final = b"\0"  # precedes an outcome that is not JSON


def encode_outcome(value: object, returns: Any, name: str) -> bytes:
    """Return an outcome as it is stored. Raises PermanentError if it cannot be stored."""
    data = encode(value, repr(name))
    return _BYTES + data if isinstance(value, bytes) else data


def decode_outcome(data: bytes, returns: Any, name: str) -> Any:
    """Return a stored outcome as the declared type. Raises PermanentError if it does not fit."""
    if returns is Any or data[:1] == _BYTES:
        return stored(data)
    try:
        return _adapter(returns).validate_json(data or b"null")
    except pydantic.ValidationError as error:
        raise PermanentError(
            f"the outcome of {name!r} does not fit its return annotation: {text_of(error)}"
        ) from None


def stored(data: bytes) -> Any:
    """Return a stored outcome as bytes or plain JSON."""
    return data[1:] if data[:1] == _BYTES else json.loads(data or b"null")


def signal_value(entry: JournalEntry, returns: Any) -> Any:
    """Return the value of a signal as the requested type. Raises PermanentError if it does not
    fit."""
    if returns is bytes:
        return entry.outcome
    try:
        return pydantic.TypeAdapter(returns).validate_json(entry.outcome or b"null")
    except pydantic.ValidationError as error:
        raise PermanentError(
            f"the value of signal {entry.signal!r} is not what the handler waits for:"
            f" {text_of(error)}"
        ) from None


def return_type(function: Callable[..., Any], name: str) -> Any:
    """Return the annotation by which outcomes are read: Any for those that are plain JSON."""
    one = annotated(function)
    if "return" not in getattr(one, "__annotations__", {}):
        return Any
    try:
        found = typing.get_type_hints(one)["return"]
        if found in (bytes, type(None)):
            return Any
        _adapter(found)
    except (NameError, TypeError, pydantic.errors.PydanticUserError) as error:
        raise PermanentError(
            f"the return annotation of {name!r} cannot be used: {text_of(error)}"
        ) from None
    return found


@functools.lru_cache(1_024)
def _adapter(returns: Any) -> pydantic.TypeAdapter[Any]:
    return pydantic.TypeAdapter(returns)
