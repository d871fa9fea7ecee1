"""The form of payloads and results: bytes travel as they are, and anything else as JSON.

`coord.client.serializer` writes and reads the JSON.
"""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from typing import Any

from agentnode.base.outcome import text_of
from agentnode.errors import PermanentError
from coord.client.blobs.large_values import too_large
from coord.client.serializer.plain import no_constant, plain_json
from coord.client.serializer.typed import UNUSABLE, ValueType, write_by_class
from coord.common.pointers import MAX_VALUE_BYTES

__all__ = [
    "MAX_RESULT_BYTES",
    "UNUSABLE",
    "ValueType",
    "annotated",
    "encode",
    "no_constant",
    "to_bytes",
    "to_message",
]

_USUAL = frozenset({str, bytes, int, bool, dict, list, type(None)})  # none is awaitable
MAX_RESULT_BYTES = MAX_VALUE_BYTES - 1  # a journal adds a byte to an outcome


def to_bytes(value: object) -> bytes:
    """Return a value without an annotation as it travels. Raises ValueError if it is not JSON."""
    if isinstance(value, bytes):
        return memoryview(value).tobytes()  # of a subclass, too, only the bytes
    return plain_json(value)


def to_message(value: object) -> bytes:
    """Return a signal, an item or an answer as it travels: only its receiver has an annotation.
    Raises ValueError if it is not JSON, or if a model in it would not arrive equal."""
    return to_bytes(value) if isinstance(value, bytes) else write_by_class(value)


def encode(value: object, of: str, write: Callable[[object], bytes] = to_bytes) -> bytes:
    """Return a result in the form in which it is stored, which is that of `write`. `of` says what
    has returned it. Raises PermanentError when there is no such form, or when it is too large."""
    if type(value) not in _USUAL and inspect.isawaitable(value):
        _close(value)
        raise PermanentError(
            f"{of} returned an awaitable instead of a result: declare it with `async def`, or "
            "await the value before returning"
        )
    try:
        data = write(value)
    except Exception as error:
        raise PermanentError(f"the result of {of} cannot be stored: {text_of(error)}") from None
    if len(data) > MAX_RESULT_BYTES:
        raise PermanentError(too_large(f"the result of {of}", len(data)))
    return data


def _close(awaitable: object) -> None:
    """End a coroutine that was never begun, without the warning of the interpreter."""
    if inspect.iscoroutine(awaitable):
        awaitable.close()


def annotated(function: Any) -> Any:
    """Return the object that carries the annotations of a callable."""
    while isinstance(function, functools.partial):
        function = function.func
    function = inspect.unwrap(function)
    if inspect.isroutine(function) or inspect.isclass(function):
        return function
    return type(function).__call__
