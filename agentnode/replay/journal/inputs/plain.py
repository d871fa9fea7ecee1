"""Arguments as JSON data, without their secrets.

This does not use pydantic's serializer, because that consumes iterators and runs a model's own
serializers, which may reveal a secret so that it can travel in a payload."""

from __future__ import annotations

import dataclasses
import math
import re
from collections import deque
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from types import MappingProxyType
from typing import Any, Final
from uuid import UUID

import pydantic
import pydantic_core

from agentnode.base.service_classes import is_service
from coord.client.runs.inputs import MAX_PLAIN_BYTES
from coord.client.serializer.plain import DICTS, SECRETS

MASK: Final = "**********"

_MAX_DEPTH: Final = 64
_ITEM_BYTES: Final = 32  # so that the size limit also bounds the time for small items
_SCALARS: Final = (date, time, timedelta, Decimal, UUID)
_SURROGATE: Final = re.compile("[\ud800-\udfff]")
_URL_PASSWORD: Final = re.compile(r"[\w+.-]{1,40}+://[^\s/:?#]*+:([^\s/?#]+)@")
# Credentials usually travel as plain strings, so only the ends of their names reveal them.
_CREDENTIALS: Final = (
    *("password", "passwd", "passphrase", "secret", "token", "authorization", "cookie"),
    *(
        f"{kind}{separator}key"
        for kind in ("api", "access", "secret", "private")
        for separator in ("", "_", "-")
    ),
)


class TooLargeError(Exception):
    """An input exceeds a limit."""


class Unrecorded(str):
    """Encoded content that is stored elsewhere. As with bytes, only its size is recorded."""

    __slots__ = ()


def plain_copy(value: object) -> Any:
    """Return a copy that consists of JSON types. Raises TooLargeError."""
    return _Copier().copy(value)


class _Copier:
    __slots__ = ("_left", "_path")

    def __init__(self) -> None:
        self._left = MAX_PLAIN_BYTES
        self._path: set[int] = set()

    def copy(self, value: Any) -> Any:
        kind: type = type(value)
        self._left -= max(_ITEM_BYTES, len(value)) if kind is str else _ITEM_BYTES
        if self._left < 0:
            raise TooLargeError
        if kind is str:
            if url := _URL_PASSWORD.match(value):
                value = value[: url.start(1)] + MASK + value[url.end(1) :]
            return value if value.isascii() else _valid(value)
        if kind is int or kind is bool or value is None:
            return value
        if kind is float:
            return value if math.isfinite(value) else str(value)
        if id(value) in self._path or len(self._path) >= _MAX_DEPTH or is_service(kind):
            return _placeholder(value)
        self._path.add(id(value))
        found: Any
        if kind is dict:
            found = {
                key if type(key) is str and key.isascii() else str(self.copy(key)): self.copy(one)
                for key, one in value.items()
            }
            _mask_credentials(found)
        elif isinstance(value, list | tuple | deque):
            found = [self.copy(one) for one in value]
        elif isinstance(value, set | frozenset):
            found = sorted([self.copy(one) for one in value], key=str)
        else:
            found = self.copy(_simpler(value))
        self._path.remove(id(value))
        return found


def _mask_credentials(fields: dict[str, Any]) -> None:
    for name, value in fields.items():
        if type(value) is str and value and name.lower().endswith(_CREDENTIALS):
            fields[name] = MASK


def _valid(text: str) -> str:
    try:
        text.encode()
    except UnicodeEncodeError:
        return _SURROGATE.sub("\ufffd", text)
    return text


def _simpler(value: Any) -> object:
    if isinstance(value, SECRETS):
        return MASK
    if isinstance(value, pydantic.BaseModel):
        hidden = {n for n, one in type(value).model_fields.items() if one.exclude or not one.repr}
        fields = {n: vars(value).get(n) for n in type(value).model_fields}
        fields |= (value.model_extra or {}) | dict.fromkeys(hidden, MASK)
        return fields["root"] if isinstance(value, pydantic.RootModel) else fields
    if dataclasses.is_dataclass(type(value)):
        declared = dataclasses.fields(value)
        return {one.name: getattr(value, one.name, None) if one.repr else MASK for one in declared}
    if isinstance(value, Enum):
        return value.value
    # Other mappings may read a database, or hold the environment.
    if isinstance(value, (DICTS, MappingProxyType)):
        return dict(value)
    return _scalar(value)


def _scalar(value: Any) -> object:
    if isinstance(value, bytes | bytearray | Unrecorded):
        return f"<{len(value)} bytes>"
    if isinstance(value, _SCALARS):
        return pydantic_core.to_jsonable_python(value)
    if isinstance(value, pydantic.AnyUrl) and value.password:
        return str(value).replace(f":{value.password}@", f":{MASK}@", 1)
    if isinstance(value, str | PurePath | pydantic.AnyUrl):
        return str.__str__(str(value))
    if isinstance(value, int | float):
        return int(value) if isinstance(value, int) else float(value)
    return _placeholder(value)


def _placeholder(value: object) -> str:
    """The `repr` of a client or a connection may include its credentials."""
    return f"<{type(value).__name__}>"
