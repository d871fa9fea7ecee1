"""The arguments in a payload, which may have been written for an earlier signature.

A task says whether its payload is one argument or arguments by name. For a task that does not, the
current signature decides. If the payload does not match that, it is tried as the only argument.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from functools import cached_property
from inspect import Parameter, Signature
from typing import Any

from agentnode.base.values import UNUSABLE, ValueType
from agentnode.handler.registry import Arguments
from coord.client import PayloadForm
from coord.client.serializer.dropping import dropped_fields
from coord.client.serializer.plain import is_record, to_json
from coord.client.serializer.unset import restore_unset


class PayloadReader:
    """The reader of payloads for a signature whose parameters have these types."""

    def __init__(self, signature: Signature, types: Mapping[str, ValueType]) -> None:
        self._signature, self._types = signature, types
        parameters = [*signature.parameters.values()]
        self._required = [one for one in parameters if one.default is Parameter.empty]
        self._first = (self._required or parameters)[:1]

    def check(self) -> None:
        """Raise an exception if an annotation cannot be used."""
        for kind in self._types.values():
            kind.check()
        if len(self._types) > 1:
            self._named_type.check()

    @property
    def has_factories(self) -> bool:
        """True if reading may generate a default."""
        try:
            return bool(self._types) and self._named_type.has_factories
        except UNUSABLE:  # an argument that arrives in parts does not need this type
            return True

    def read(self, payload: bytes, form: int) -> Arguments:
        """Return the arguments. Raises ValueError if the function does not take them."""
        if form == PayloadForm.NONE:
            return self._by_name(b"")
        if not self._types:
            if form:
                raise ValueError("the task has arguments, but the function takes none")
            return (), {}
        if self._is_named(payload, form):
            return self._by_name(payload)
        is_single = form == PayloadForm.SINGLE or len(self._types) == 1
        return self._single(payload) if is_single else self._inferred(payload)

    def dropped(self, payload: bytes, form: int) -> list[str]:
        """Return the fields in a payload that its parameters' types would drop."""
        if form == PayloadForm.NONE or not self._types:
            return []
        if not self._is_named(payload, form):
            return dropped_fields(self._types[self._first[0].name], payload)
        if payload.count(b"{") < 2 or not _keys(payload):
            return []
        found = [
            dropped_fields(self._types[name], to_json(value))
            for name, value in json.loads(payload).items()
            if name in self._types  # `read` refuses any other
        ]
        return sorted({name for names in found for name in names})

    def _is_named(self, payload: bytes, form: int) -> bool:
        if len(self._types) == 1:
            return form == PayloadForm.NAMED and self._first[0].name in _keys(payload)
        return form == PayloadForm.NAMED or len(self._required) > 1

    def _by_name(self, payload: bytes) -> Arguments:
        arguments: Arguments = self._named_type.read(payload or b"{}")
        restore_unset(arguments[1], payload)
        return arguments

    def _single(self, payload: bytes) -> Arguments:
        (first,) = self._first
        kind = self._types[first.name]
        if not payload and first.default is not Parameter.empty and not kind.is_raw:
            return (), {}
        value = kind.read(payload)
        return ((), {first.name: value}) if first.kind is first.KEYWORD_ONLY else ((value,), {})

    def _inferred(self, payload: bytes) -> Arguments:
        try:
            return self._by_name(payload)
        except ValueError as mismatch:
            try:
                args, kwargs = self._single(payload)
            except ValueError:
                raise mismatch from None
            if not payload or not self._is_whole(payload, *args, *kwargs.values()):
                raise
            return args, kwargs

    def _is_whole(self, payload: bytes, value: object) -> bool:
        """Return whether a payload is this one value, and not named arguments with a mistake."""
        keys = _keys(payload)
        if is_record(value):
            return keys <= _keys(self._types[self._first[0].name].write(value))
        return keys.isdisjoint(self._types)

    @cached_property
    def _named_type(self) -> ValueType:
        def collect(*args: object, **kwargs: object) -> Arguments:
            return args, kwargs

        vars(collect)["__signature__"] = self._signature
        collect.__annotations__ = {name: kind.annotation for name, kind in self._types.items()}
        return ValueType(collect)


def _keys(payload: bytes) -> set[str]:
    """Return the keys of a JSON object; none for any other payload."""
    try:
        data: Any = json.loads(payload)
    except ValueError, RecursionError:
        return set()
    return set(data) if isinstance(data, dict) else set()
