"""Reads from a JSON request only the fields that a model declares.

Clients post the whole conversation. An ordinary parser would block the event loop, and build
objects of up to 40 times the request's size. This one skips unused values with a regular
expression, a window at a time, without validating them. It pauses regularly, and gives up after a
number of steps."""

from __future__ import annotations

import json
import re
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import cache
from time import perf_counter
from types import UnionType
from typing import Any, Final, NamedTuple, TypeVar, get_args, get_origin

from pydantic import BaseModel, ConfigDict, ValidationError
from pydantic.alias_generators import to_camel

from coord.client.serializer.surrogates import well_formed
from coord.integrations.chat.parts import ChatError

_WINDOW_BYTES: Final = 16 * 1024
_SLICE_S: Final = 0.002
_MAX_STEPS: Final = 700_000  # enough for 8 MiB of the smallest parts
_MAX_STEPS_TO_FIND: Final = 30_000  # the caller is not authorized yet
_MATCHED_DEPTH: Final = 8  # each bracket of a deeper value costs a step

_CHARACTERS: Final = rb'(?:[^"\\]++|\\.)*+'
_FLAT: Final = rb'[^"\[\]{}]++|"' + _CHARACTERS + b'"'
_nested = rb"(?:%s)*+" % _FLAT
for _ in range(_MATCHED_DEPTH):
    _nested = rb"(?:%s|[\[{]%s[\]}])*+" % (_FLAT, _nested)
_STRING_CONTENT: Final = re.compile(_CHARACTERS)
_BALANCED: Final = re.compile(_nested)
_OBJECT_AND_COMMA: Final = re.compile(rb"\s*+\{%s\}\s*+," % _nested)
_LITERAL: Final = re.compile(rb"[-+.\w]{1,1000}")
_SPACE: Final = re.compile(rb"\s*+")


class Wire(BaseModel):
    """Part of a request. Other fields are ignored."""

    model_config = ConfigDict(alias_generator=to_camel, strict=True, arbitrary_types_allowed=True)


Model = TypeVar("Model", bound=Wire)


class Raw:
    """The type of a field that stays unparsed until it is needed."""

    def __init__(self, data: memoryview) -> None:
        self.data = data

    def string(self) -> str | None:
        """Return the value if it is a string."""
        return _scalar(self.data) if self.data[0] == ord('"') else None

    def source(self) -> str:
        return str(self.data, "utf-8", "replace")

    def text(self) -> str:
        """Return the value if it is a string, and otherwise its JSON."""
        return self.source() if (string := self.string()) is None else string


class Last(NamedTuple):
    """Annotates a list of which only the last items are read."""

    items: int


class _Shape(NamedTuple):
    """How a field is read: as an object, as a list of objects, or unparsed."""

    model: type[Wire] | None = None
    item: type[Wire] | None = None
    last: int = 0
    is_raw: bool = False


@cache
def _shapes(model: type[Wire]) -> dict[str, _Shape]:
    shapes = {}
    for name, field in model.model_fields.items():
        shape = _Shape(last=sum(one.items for one in field.metadata if isinstance(one, Last)))
        is_union = get_origin(field.annotation) is UnionType
        for kind in get_args(field.annotation) if is_union else [field.annotation]:
            if get_origin(kind) is list:
                shape = shape._replace(item=get_args(kind)[0])
            elif isinstance(kind, type) and issubclass(kind, Wire):
                shape = shape._replace(model=kind)
            elif kind is Raw:
                shape = shape._replace(is_raw=True)
        shapes[to_camel(name)] = shape
    return shapes


class Scanner:
    """One pass over a request. Its methods raise ChatError. It awaits `pause` between slices."""

    def __init__(self, data: bytes | bytearray, pause: Callable[[], Awaitable[None]]) -> None:
        self._data, self._view, self._pause = data, memoryview(data), pause
        self._at = 0
        self._steps_left = _MAX_STEPS
        self._slice_end = perf_counter() + _SLICE_S

    async def find(self, name: str) -> str:
        """Return a string field of the request, without looking at what follows it."""
        self._steps_left = _MAX_STEPS_TO_FIND
        async for key in self._keys():
            value = await self._skip()
            if key == name:
                if len(value) > _WINDOW_BYTES or (text := Raw(value).string()) is None:
                    raise _invalid(f"{name} must be a short string")
                return text
        raise _invalid(f"{name}: Field required")

    async def read(self, model: type[Model]) -> Model:
        request = await self._object(model, "")
        if await self._peek():
            raise self._malformed()
        return request

    async def _object(self, model: type[Model], path: str) -> Model:
        shapes, fields = _shapes(model), dict[str, Any]()
        async for key in self._keys():
            if (shape := shapes.get(key)) is None:
                await self._skip()
                continue
            first = await self._peek()
            if first == b"{" and shape.model:
                fields[key] = await self._object(shape.model, f"{path}{key}.")
            elif first == b"[" and shape.item:
                fields[key] = await self._list(shape.item, shape.last, f"{path}{key}.")
            elif first in b"[{" or (shape.is_raw and first != b"n"):
                fields[key] = Raw(await self._skip())
            else:
                fields[key] = _scalar(await self._skip())
        try:
            return model.model_validate(fields)
        except ValidationError as error:
            fault = error.errors(include_input=False)[0]
            raise _invalid(f"{path}{fault['loc'][0]}: {fault['msg']}") from None

    async def _list(self, model: type[Wire], last: int, path: str) -> list[Wire]:
        await self._take(b"[")
        if await self._peek() == b"]":
            self._at += 1
            return []
        if last:
            self._at = await self._start_of_last(last)
        items = [await self._object(model, path)]
        while await self._take(b",]") == b",":
            items.append(await self._object(model, path))
        return items

    async def _start_of_last(self, count: int) -> int:
        starts = deque[int](maxlen=count)
        while True:
            starts.append(self._at)
            if match := _OBJECT_AND_COMMA.match(self._data, self._at, self._at + _WINDOW_BYTES):
                self._at = match.end()
            else:
                if await self._peek() != b"{":
                    raise self._malformed()
                await self._skip()
                if await self._take(b",]") == b"]":
                    return starts[0]
            if self._step():
                await self._rest()

    async def _keys(self) -> AsyncIterator[str]:
        """Yield the keys of an object. The caller consumes each value."""
        await self._take(b"{")
        if self._step():
            await self._rest()
        if await self._peek() == b"}":
            self._at += 1
            return
        while True:
            if (key := await self._skip())[0] != ord('"'):
                raise self._malformed()
            await self._take(b":")
            yield str(key[1:-1][:64], "latin-1")  # the names that we use are short and ASCII
            if self._step():
                await self._rest()
            if await self._take(b",}") == b"}":
                return

    async def _skip(self) -> memoryview:
        """Move past a value, and return its source."""
        first, start = await self._peek(), self._at
        if first == b'"':
            await self._skip_string()
        elif first in (b"[", b"{"):
            await self._skip_container()
        elif match := _LITERAL.match(self._data, start):
            self._at = match.end()
        else:
            raise self._malformed()
        return self._view[start : self._at]

    async def _skip_string(self) -> None:
        self._at += 1
        while True:
            has_moved = self._advance(_STRING_CONTENT)
            if self._data.startswith(b'"', self._at):
                self._at += 1
                return
            if not has_moved:
                raise self._malformed()
            if self._step():
                await self._rest()

    async def _skip_container(self) -> None:
        self._at += 1
        depth = 1
        while depth:
            self._advance(_BALANCED)
            if not (found := self._data[self._at : self._at + 1]):
                raise self._malformed()
            if found == b'"':
                await self._skip_string()
            else:
                self._at += 1
                depth += (found in b"[{") - (found in b"]}")
            if self._step():
                await self._rest()

    async def _peek(self) -> bytes:
        """Return the next byte that is not white space, or nothing at the end."""
        while (found := self._data[self._at : self._at + 1]).isspace():
            self._advance(_SPACE)
            if perf_counter() > self._slice_end:
                await self._rest()
        return bytes(found)

    async def _take(self, allowed: bytes) -> bytes:
        if not (found := await self._peek()) or found not in allowed:
            raise self._malformed()
        self._at += 1
        return found

    def _advance(self, pattern: re.Pattern[bytes]) -> bool:
        start = self._at
        if match := pattern.match(self._data, start, start + _WINDOW_BYTES):
            self._at = match.end()
        return self._at > start

    def _step(self) -> bool:
        """Count a step, and return whether it is time to pause."""
        self._steps_left -= 1
        if self._steps_left < 0:
            raise ChatError(413, "The request is too complex. Send only the last message.")
        return perf_counter() > self._slice_end

    async def _rest(self) -> None:
        await self._pause()
        self._slice_end = perf_counter() + _SLICE_S

    def _malformed(self) -> ChatError:
        return _invalid(f"unexpected JSON at byte {self._at}")


def _invalid(why: str) -> ChatError:
    return ChatError(400, f"Invalid request: {why}.")


def _scalar(source: memoryview) -> Any:
    try:
        value = json.loads(str(source, "utf-8"))
    except ValueError as error:
        raise _invalid(str(error)) from None
    return well_formed(value) if isinstance(value, str) else value
