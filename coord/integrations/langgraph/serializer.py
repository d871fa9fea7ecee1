"""LangGraph's serializer, restricted to classes that only hold data.

By default, that serializer imports and calls whatever the stored bytes name. In its strict mode, it
turns the application's own classes into dictionaries without raising. This one checks the names
first, and raises if it may not rebuild one."""

from __future__ import annotations

import dataclasses
import enum
import sys
from collections.abc import Iterable
from functools import lru_cache
from typing import Any, Final

import ormsgpack
from langgraph.checkpoint.serde import jsonplus
from langgraph.checkpoint.serde._msgpack import SAFE_MSGPACK_TYPES
from pydantic import BaseModel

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
        form, data = super().dumps_typed(obj)
        if form == "msgpack":
            self._checked_names(data)
        return form, data

    def loads_typed(self, data: tuple[str, bytes]) -> Any:
        if data[0] in _PLAIN_FORMATS:
            return super().loads_typed(data)
        if data[0] != "msgpack":
            raise TypeError(
                f"the checkpoint has a value in the format {data[0]!r}, which is not accepted:"
                " read it with the serializer that wrote it"
            )
        return _serializer_for(self._checked_names(data[1])).loads_typed(data)

    def _checked_names(self, data: bytes) -> frozenset[Name]:
        names = _names_in(data) - SAFE_MSGPACK_TYPES
        for name in names - self._listed:
            module = sys.modules.get(name[0])
            # Not getattr: a module's __getattr__ may import others.
            if not _only_holds_data(getattr(module, "__dict__", {}).get(name[1])):
                raise TypeError(
                    f"a checkpoint cannot contain {'.'.join(name)!r}, which is not a plain data"
                    " class of an imported module: if you trust it, define it at the top level of"
                    " a module and list it in CoordSaver(types=[...])"
                )
        return frozenset(names)


@lru_cache(maxsize=256)
def _serializer_for(names: frozenset[Name]) -> Any:
    return jsonplus.JsonPlusSerializer(allowed_msgpack_modules=names or None)


def _name_of(kind: type | Name) -> Name:
    if isinstance(kind, type):
        return kind.__module__, kind.__name__
    if not isinstance(kind, tuple):
        raise TypeError(f"types must contain classes, not {kind!r}")
    return kind


def _names_in(data: bytes) -> set[Name]:
    """Return the classes that serialized data names, at any depth, without rebuilding any."""
    names: set[Name] = set()

    def visit(code: int, inner: bytes) -> object:
        value = ormsgpack.unpackb(inner, ext_hook=visit, option=ormsgpack.OPT_NON_STR_KEYS)
        if code in _NAMING_CODES:
            names.add((str(value[0]), str(value[1])))
        return None

    ormsgpack.unpackb(data, ext_hook=visit, option=ormsgpack.OPT_NON_STR_KEYS)
    return names


def _only_holds_data(kind: Any) -> bool:
    if not isinstance(kind, type) or hasattr(kind, "__del__"):
        return False
    if issubclass(kind, enum.Enum):
        return True
    if issubclass(kind, BaseModel):
        return not kind.__pydantic_custom_init__ and kind.__pydantic_post_init__ is None
    if issubclass(kind, tuple):
        return "_fields" in vars(kind) and kind.__bases__ == (tuple,)
    code = getattr(getattr(kind, "__init__", None), "__code__", None)
    is_generated = code is not None and code.co_filename.startswith("<")
    return dataclasses.is_dataclass(kind) and is_generated and not hasattr(kind, "__post_init__")
