"""The values of boards, and the parts of an update or a watch that run the caller's functions.

As in signals, bytes are stored unchanged and anything else as JSON, and the reader names the type.
The serializer is imported on first use, because the command line does not need it."""

from __future__ import annotations

import copy
import functools
import inspect
import json
import random
import typing
from collections import Counter, deque
from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import date, timedelta
from decimal import Decimal
from types import NoneType
from typing import Any, Final

from coord.client.boards.types import BoardEntry
from coord.client.serializer.annotations import annotation_of
from coord.common.durations import backoff

# These load pydantic, which plain values do not need.
lazy from coord.client.serializer import dropping, typed
lazy from coord.client.serializer.dropping import would_drop
lazy from coord.client.serializer.plain import is_record

_PAUSE_S: Final = (0.002, 0.25)
_SCALARS: Final = (str, bytes, int, float, NoneType)  # which no function can change in place
_PLAIN: Final = (str, int, float, bool, NoneType, list, dict)
_LOST_IN_JSON: Final = (bytes, tuple, set, frozenset, Counter, deque, date, timedelta, Decimal)


def encode(key: str, value: object, returns: Any = Any) -> bytes:
    """Return a value as it is stored. Raises ValueError if it would not be read back equal."""
    if isinstance(value, bytes) and returns in (Any, bytes):
        return memoryview(value).tobytes()
    try:
        if returns is Any:
            return typed.write_by_class(value)
        return typed.ValueType(returns, strict=False).write(value)
    except (ValueError, TypeError) as error:
        raise ValueError(f"the value for board key {key!r} cannot be stored: {error}") from None


def decode(key: str, data: bytes, returns: Any) -> Any:
    """Return a stored value as the requested type. Raises ValueError if it does not fit."""
    if returns is bytes:
        return data
    if returns is Any:
        try:
            return json.loads(data.decode())
        except ValueError:
            raise ValueError(f"board key {key!r} does not hold JSON: pass returns=bytes") from None
    try:
        return typed.ValueType(returns, strict=False).receive(data)
    except ValueError as error:
        raise ValueError(f"board key {key!r} does not hold the expected type: {error}") from None


def decoded(entry: BoardEntry, returns: Any) -> BoardEntry:
    """Return an entry with its stored value as the requested type."""
    if entry.value is None:
        return entry
    return replace(entry, value=decode(entry.key, entry.value, returns))


def type_like(default: object, returns: Any) -> Any:
    """Return the type of a key's values. Unless `returns` names one, it is the class of a default
    that JSON would not preserve, so the caller gets one type whether or not the key has a value."""
    if isinstance(default, type) or typing.get_origin(default) is not None:
        raise TypeError(
            f"default must be a value, not the type {default!r:.60}: pass a type as returns="
        )
    if returns is not Any or type(default) in _PLAIN:
        return returns
    return type(default) if isinstance(default, _LOST_IN_JSON) or is_record(default) else Any


def dropped(old: bytes, returns: Any, new: bytes = b"") -> list[str]:
    """Return the fields of a stored value that are lost if it is read as `returns`, and replaced by
    another value of that type."""
    if returns in (Any, bytes) or new == b"null":
        return []
    kind = typed.ValueType(returns, strict=False)
    try:
        fields = dropping.dropped_fields(kind, old, new)
        if fields and new:
            kind.read(new)
    except ValueError:  # the new value is not derived from the old one
        return []
    return fields


class Update:
    """A function that computes the new value of a key from the old one. If that drops fields,
    `on_drop` gets their names; the default raises ValueError."""

    def __init__(
        self,
        key: str,
        change: Callable[[Any], Any],
        default: Any,
        returns: Any,
        on_drop: Callable[[list[str]], object] | None = None,
    ) -> None:
        _check_plain(change, "the function of an update")
        self._key, self._change, self._default = key, change, default
        self._declared = _return_type(change) if returns is Any else returns
        self._returns = type_like(default, self._declared)
        self._on_drop = on_drop or self._refuse_drop
        self._tries = 0

    def pause_s(self) -> float:
        """Return how long to wait before the next try. Writers that have collided spread out."""
        self._tries += 1
        if self._tries == 1:
            return 0
        return random.uniform(0, backoff(*_PAUSE_S, self._tries))

    def apply(self, old: BoardEntry) -> bytes:
        """Return the value to store in place of a stored entry."""
        value = self.result(old.value) if old.version else copy.deepcopy(self._default)
        try:
            new = self._change(value)
        except (TypeError, AttributeError) as error:
            if old.version or value is not None:
                raise
            raise TypeError(
                f"board key {self._key!r} has no value, so its update got None and failed"
                f" ({error}): pass the first value as default="
            ) from error
        if new is None and self._declared in (Any, NoneType) and not isinstance(value, _SCALARS):
            raise TypeError(
                f"the update of board key {self._key!r} returned None, which would erase its"
                f" {type(value).__name__}: return the new value, or allow None with a type such as"
                " `returns=list | None`"
            )
        data = encode(self._key, new, self._returns)
        if self._declared is Any and _has_other_keys(new):
            raise TypeError(
                f"the update of board key {self._key!r} returned a dict whose keys are not text,"
                " and the next update would get them as text: name the type, such as"
                " `returns=dict[int, str]`"
            )
        self.result(data)  # the caller must get no error once the value is written
        if self._returns in (Any, bytes):
            return data
        data = dropping.without_dropped(typed.ValueType(self._returns, strict=False), data)
        if old.version and (fields := dropped(old.value, self._returns, data)):
            self._on_drop(fields)
        return data

    def _refuse_drop(self, fields: list[str]) -> None:
        raise ValueError(would_drop(fields, f"board key {self._key!r}"))

    def result(self, data: bytes) -> Any:
        """Return a stored value as the caller gets it."""
        return decode(self._key, data, self._returns)


class Condition:
    """What a watch waits for."""

    def __init__(self, after: int, until: Callable[[Any], object] | None, returns: Any) -> None:
        check_version("after", after)
        if until is not None:
            _check_plain(until, "until")
        self.after, self._until, self.returns = after, until, returns

    def is_met(self, stored: BoardEntry) -> bool:
        """Return whether a stored entry ends the watch."""
        if stored.version == self.after:
            return False
        if self._until is None:
            return True
        return stored.version > 0 and bool(self._until(decoded(stored, self.returns).value))


def check_version(name: str, version: object) -> int:
    """Return a version. Raises TypeError for anything else, such as the expected value or None."""
    if type(version) is not int or version < 0:
        raise TypeError(
            f"{name} must be the version of an entry, or 0 for a key without a value, not"
            f" {version!r:.60}"
        )
    return version


def check_text(name: str, text: object) -> str:
    """Return a name or a key. Raises TypeError if it is not text."""
    if not isinstance(text, str):
        raise TypeError(f"{name} must be text, not {type(text).__name__}")
    return text


def _has_other_keys(value: object) -> bool:
    """Return whether a value contains a mapping with a key that is not text."""
    if isinstance(value, Mapping):
        return any(not isinstance(key, str) or _has_other_keys(one) for key, one in value.items())
    return isinstance(value, list | tuple) and any(map(_has_other_keys, value))


def _check_plain(function: object, what: str) -> None:
    if not callable(function) or inspect.iscoroutinefunction(function):
        raise TypeError(f"{what} must be a plain function of the value, not {function!r:.60}")


def _return_type(function: Any) -> Any:
    while isinstance(function, functools.partial):
        function = function.func
    if not inspect.isroutine(function):
        return Any
    try:
        return annotation_of(function, "return")
    except NameError as error:
        raise TypeError(
            f"the annotations of {function.__name__} cannot be resolved ({error}): pass returns="
        ) from None
