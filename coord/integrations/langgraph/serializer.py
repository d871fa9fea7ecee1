"""LangGraph's serializer, restricted to classes that only hold data.

By default, that serializer imports and calls whatever the stored bytes name. In its strict mode, it
turns the application's own classes into dictionaries without raising. In either mode, it does that
to a class that has changed. This one checks the classes first, and raises if it may not or cannot
rebuild one."""

from __future__ import annotations

import dataclasses
import enum
import importlib
import inspect
import sys
import weakref
from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final, NamedTuple

import msgpack
import ormsgpack
from langgraph._internal._serde import build_serde_allowlist
from langgraph.checkpoint.serde import jsonplus
from langgraph.checkpoint.serde._msgpack import SAFE_MSGPACK_TYPES
from pydantic import BaseModel

from agentnode.handler.adapters import current_module

Name = tuple[str, ...]  # a module and a class

_PLAIN_FORMATS: Final = ("null", "bytes", "bytearray")
_NAMING_CODES: Final = (
    jsonplus.EXT_CONSTRUCTOR_SINGLE_ARG,
    jsonplus.EXT_CONSTRUCTOR_POS_ARGS,
    jsonplus.EXT_CONSTRUCTOR_KW_ARGS,
    jsonplus.EXT_METHOD_SINGLE_ARG,
    jsonplus.EXT_PYDANTIC_V1,
    jsonplus.EXT_PYDANTIC_V2,
)
# The constructors in these modules only rearrange their arguments. That is not so for all of
# LangChain's serializable classes, which include models and prompt templates.
_DATA_MODULES: Final = tuple(
    f"langchain_core.{name}"
    for name in ("agents", "documents", "messages", "outputs", "prompt_values")
)
_signature_of: Final = lru_cache(maxsize=256)(inspect.signature)
# By the ID of each living message: a cheap, exact copy of its fields, and its serialized form.
_messages: Final[dict[int, tuple[bytes, bytes]]] = {}


class _Call(NamedTuple):
    """A class that serialized data names, with its keyword arguments or the value of its member."""

    name: Name
    keywords: tuple[str, ...] | None = None
    value: str | int | None = None


class SafeSerializer(jsonplus.JsonPlusSerializer):
    """A serializer that never unpickles, and never imports a module that stored data chooses.

    It rebuilds LangGraph's own safe types, such as messages, and the classes in `types`. It also
    rebuilds enums, named tuples, data classes and pydantic models that the process has already
    imported, unless they have their own `__init__` or a hook after it. Any other class raises
    TypeError, both when it is written and when it is read."""

    def __init__(self, types: Iterable[type | Name] = ()) -> None:
        super().__init__(allowed_msgpack_modules=None)
        self._listed = frozenset(map(_name_of, types))

    def with_msgpack_allowlist(self, extra_allowlist: Iterable[type | Name]) -> SafeSerializer:
        return SafeSerializer([*self._listed, *extra_allowlist])

    def dumps_typed(self, obj: Any) -> tuple[str, bytes]:
        if type(obj) is list and all(map(_is_message, set(map(type, obj)))):
            packer = msgpack.Packer(strict_types=True)
            with suppress(TypeError, ValueError, OverflowError):  # one has more than built-in data
                parts = [self._dump_message(one, packer) for one in obj]
                return "msgpack", b"".join([packer.pack_array_header(len(parts)), *parts])
        form, data = super().dumps_typed(obj)
        if form == "msgpack":
            self._checked_names(_calls_in(data))
        return form, data

    def _dump_message(self, message: Any, packer: Any) -> bytes:
        """Every checkpoint has all earlier messages, so serialize one only if it has changed."""
        fields = packer.pack([type(message).__name__, vars(message), message.__pydantic_extra__])
        if (known := _messages.get(id(message))) is None:
            weakref.finalize(message, _messages.pop, id(message), None)
        if known is None or known[0] != fields:
            known = _messages[id(message)] = fields, super().dumps_typed(message)[1]
        return known[1]

    def loads_typed(self, data: tuple[str, bytes]) -> Any:
        if data[0] in _PLAIN_FORMATS:
            return super().loads_typed(data)
        if data[0] != "msgpack":
            raise TypeError(
                f"the checkpoint has a value in the format {data[0]!r}, which is not accepted:"
                " read it with the serializer that wrote it"
            )
        calls = _calls_in(data[1])
        if any(current_module(*call.name) != call.name[0] for call in calls):
            data = data[0], _with_current_modules(data[1])
            calls = _calls_in(data[1])
        return _serializer_for(self._checked_names(calls)).loads_typed(data)

    def _checked_names(self, calls: set[_Call]) -> frozenset[Name]:
        for call in calls:
            if call.name in self._listed:
                kind = getattr(importlib.import_module(call.name[0]), call.name[1], None)
            else:
                # Not getattr: a module's __getattr__ may import others.
                kind = getattr(sys.modules.get(call.name[0]), "__dict__", {}).get(call.name[1])
            if kind is None or not (call.name in self._listed or _only_holds_data(kind)):
                raise TypeError(
                    f"a checkpoint cannot contain {'.'.join(call.name)!r}, which is not a plain"
                    " data class of an imported module: if you trust it, define it at the top level"
                    " of a module and list it in CoordSaver(types=[...])"
                )
            _check_arguments(kind, call)
        return frozenset(call.name for call in calls)


class DeclaredSerializer(SafeSerializer):
    """Reads an exported run. Even a data class has validators and default factories, so this
    rebuilds only messages and the classes that the graph's state or its saver declares."""

    def __init__(self, graph: Any) -> None:
        listed = getattr(graph.checkpointer.serde, "_listed", ())
        super().__init__([*listed, *build_serde_allowlist(channels=graph.channels)])

    def _checked_names(self, calls: set[_Call]) -> frozenset[Name]:
        for name in {call.name for call in calls} - self._listed:
            if not name[0].startswith(_DATA_MODULES):
                raise TypeError(
                    f"the exported run contains {'.'.join(name)!r}, which the graph's state does"
                    " not declare: if you trust it, list it in CoordSaver(types=[...])"
                )
        return super()._checked_names(calls)


def _is_message(kind: type) -> bool:
    is_safe = _name_of(kind) in SAFE_MSGPACK_TYPES  # so it needs no check
    return is_safe and kind.__module__.startswith("langchain_core.messages.")


def _check_arguments(kind: Any, call: _Call) -> None:
    try:
        if call.keywords is not None:
            _signature_of(kind).bind(**dict.fromkeys(call.keywords))
        elif call.value is not None and isinstance(kind, enum.EnumType):
            kind(call.value)
    except (TypeError, ValueError) as error:
        raise TypeError(
            f"{'.'.join(call.name)} cannot be rebuilt from a checkpoint ({error}): the class must"
            " accept every saved field and value, so keep old ones, give new fields a default, and"
            " do not use init=False"
        ) from None


@lru_cache(maxsize=256)
def _serializer_for(names: frozenset[Name]) -> Any:
    return jsonplus.JsonPlusSerializer(allowed_msgpack_modules=names or None)


def _name_of(kind: type | Name) -> Name:
    if isinstance(kind, type):
        return kind.__module__, kind.__name__
    if not isinstance(kind, tuple):
        raise TypeError(f"types must contain classes, not {kind!r}")
    return kind


def _calls_in(data: bytes) -> set[_Call]:
    """Return the classes that serialized data names, at any depth, without rebuilding any. Those
    that LangGraph knows to be safe are left out."""
    calls: set[_Call] = set()

    def visit(code: int, inner: bytes) -> object:
        value = ormsgpack.unpackb(inner, ext_hook=visit, option=ormsgpack.OPT_NON_STR_KEYS)
        if code not in _NAMING_CODES:
            return None
        name, argument = (str(value[0]), str(value[1])), value[2]
        if name in SAFE_MSGPACK_TYPES:
            return None
        if code == jsonplus.EXT_CONSTRUCTOR_KW_ARGS and isinstance(argument, dict):
            calls.add(_Call(name, keywords=tuple(argument)))
        else:
            calls.add(_Call(name, value=argument if isinstance(argument, str | int) else None))
        return None

    ormsgpack.unpackb(data, ext_hook=visit, option=ormsgpack.OPT_NON_STR_KEYS)
    return calls


def _with_current_modules(data: bytes, code: int | None = None) -> bytes:
    """Rename the modules in data that a script wrote and a worker reads, or the reverse. `code` is
    the type of the extension that holds the data."""

    def visit(inner_code: int, inner: bytes) -> object:
        return ormsgpack.Ext(inner_code, _with_current_modules(inner, inner_code))

    value = ormsgpack.unpackb(data, ext_hook=visit, option=ormsgpack.OPT_NON_STR_KEYS)
    if code in _NAMING_CODES:
        value[0] = current_module(str(value[0]), str(value[1]))
    return ormsgpack.packb(value, option=ormsgpack.OPT_NON_STR_KEYS)


def _only_holds_data(kind: Any) -> bool:
    if not isinstance(kind, type) or hasattr(kind, "__del__"):
        return False
    if issubclass(kind, enum.Enum):
        return True
    if issubclass(kind, BaseModel):
        is_known = any(one.__module__.startswith(_DATA_MODULES) for one in (kind, kind.__init__))
        has_plain_init = is_known or not kind.__pydantic_custom_init__
        return has_plain_init and kind.__pydantic_post_init__ is None
    if issubclass(kind, tuple):
        return "_fields" in vars(kind) and kind.__bases__ == (tuple,)
    code = getattr(getattr(kind, "__init__", None), "__code__", None)
    is_generated = code is not None and code.co_filename.startswith("<")
    return dataclasses.is_dataclass(kind) and is_generated and not hasattr(kind, "__post_init__")
