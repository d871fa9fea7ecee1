"""The data of a call: the plain values among its arguments, its function's captured variables and
the attributes of its bound object. Only a digest is stored.

Runs in flight depend on these digests, so they must never change, and must be the same in every
process and version of Python."""

from __future__ import annotations

import dataclasses
import hashlib
import inspect
import io
import json
import re
import sys
import sysconfig
import zlib
from collections import deque
from collections.abc import Callable, ItemsView, Iterator, KeysView, Mapping, Sequence, ValuesView
from contextlib import suppress
from enum import Enum
from fractions import Fraction
from functools import lru_cache, partial
from ipaddress import IPv4Address, IPv6Address
from json.encoder import encode_basestring_ascii
from types import (
    BuiltinMethodType,
    FunctionType,
    MappingProxyType,
    MemberDescriptorType,
    MethodType,
    ModuleType,
    SimpleNamespace,
)
from typing import Any, Final, NamedTuple

import pydantic

from agentnode.base.outcome import text_of
from agentnode.replay.failures import type_name
from agentnode.replay.marks import SCALARS
from agentnode.replay.strict.containers import content_of
from coord.client import Fence
from coord.client.serializer.plain import SECRETS

CAPTURED: Final = "captured "  # begins the name of a captured variable
OWNER: Final = "bound object"
ATTRIBUTE: Final = "attribute "  # begins the name of an attribute of the application's bound object
FUNCTION: Final = "#0"  # the name of an effect's function

_OWN_PACKAGES: Final = ("agentnode", "coord")
_STANDARD_LIBRARY: Final = sysconfig.get_path("stdlib")
_BY_TEXT: Final = (*SCALARS, complex, range, Fraction, IPv4Address, IPv6Address, pydantic.AnyUrl)
_CONTAINERS: Final = (list, dict, set, deque)
_ADDING: Final = ("add", "append", "appendleft", "extend", "insert", "update", "__setitem__")
# A replayed exception has other frames, so a traceback is left out, up to the end of its string.
_TRACEBACK: Final = "Traceback (most recent call last):"
_TRACEBACKS: Final = re.compile(re.escape(_TRACEBACK) + r'(?:[^"\\]++|\\.)*+')
# A digest has 16 hexadecimal digits, as clients and sealed journals expect. The last six hold a few
# bits for each value, so that a message can name the one that differs.
_WHOLE_DIGITS: Final = 10
_PART_BITS: Final = 24
_NAMED_PARTS: Final = 12


class UnusableError(Exception):
    """A value cannot identify a call. The message completes "the call's data includes"."""


class OpaqueError(Exception):
    """A reader that must be complete has met a library's object."""


class Data(NamedTuple):
    """`values` are by number, keyword or variable, and `checksums` has one for each of them."""

    digest: str
    values: dict[str, Any]
    checksums: list[int]
    is_mutable: bool

    def changed_since(self, digest: str) -> list[str]:
        """Return the names of the values that differ from those behind another digest. The list
        may be incomplete, and means nothing if the number of values has changed."""
        names = list(self.values)[:_NAMED_PARTS]
        bits = _PART_BITS // max(1, len(names))
        changed = int(self.digest[_WHOLE_DIGITS:], 16) ^ int(digest[_WHOLE_DIGITS:], 16)
        return [one for at, one in enumerate(names) if changed >> at * bits & (1 << bits) - 1]


def within(scope: str, digest: str) -> str:
    """Return the digest of the same data inside a step."""
    whole = hashlib.sha256(f"{scope}{digest}".encode(errors="replace")).hexdigest()
    return whole[:_WHOLE_DIGITS] + digest[_WHOLE_DIGITS:]


@lru_cache(4_096)
def is_library(module: str, application: str) -> bool:
    """Return whether a module is part of a library. The package of the handler never is, although
    it may be installed like one."""
    package = module.partition(".")[0]
    if package in _OWN_PACKAGES or package in sys.builtin_module_names:
        return True
    file = getattr(sys.modules.get(module), "__file__", None) or ""
    return package != application and (file.startswith(_STANDARD_LIBRARY) or "-packages" in file)


class Reader:
    """Reads the data of one call. `check_generated` gets each field that a model has filled in by
    itself. With `is_complete`, a library's object is an error, since the caller serializes it."""

    __slots__ = ("_application", "_check_generated", "_has_gap", "_is_complete", "_texts")

    def __init__(
        self,
        application: str,
        check_generated: Callable[[Any, str], None] | None = None,
        *,
        is_complete: bool = False,
    ) -> None:
        self._application, self._check_generated = application, check_generated
        self._is_complete = is_complete
        self._has_gap = False  # an object was left out
        self._texts: dict[int, tuple[object, Any]] = {}  # by ID, which the object keeps in use

    def values_of(
        self,
        function: Any,
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        *,
        is_callback: bool = False,
    ) -> dict[str, Any]:
        """Return what a call is given, by name."""
        while isinstance(function, partial):
            args, kwargs = (*function.args, *args), {**function.keywords, **kwargs}
            function = function.func
        found = {f"#{number}": value for number, value in enumerate(args, 1)}
        if kwargs:
            found.update(sorted(kwargs.items()))
        if type(function) is FunctionType:
            if "<" in function.__code__.co_qualname and not _is_global(function):
                found.update(self._captured(function))
        elif type(function) is MethodType:
            found.update(self._bound(function.__self__))
        elif type(function) is BuiltinMethodType:
            # The list behind `ctx.once(log.append, ...)` is outside the run.
            is_output = isinstance(function.__self__, _CONTAINERS) and function.__name__ in _ADDING
            if not ((is_output and not is_callback) or isinstance(function.__self__, ModuleType)):
                found[OWNER] = function.__self__
        elif function is not None and not self.is_library(type(function)):
            found.update(self._bound(function))
        return found

    def _bound(self, owner: Any) -> dict[str, Any]:
        kind: type = type(owner)
        if _is_value(kind) or self.is_library(kind):
            return {OWNER: owner}
        attributes = sorted(self._attributes(owner).items())
        return {OWNER: type(owner).__name__} | {ATTRIBUTE + name: one for name, one in attributes}

    def _captured(self, function: FunctionType) -> dict[str, Any]:
        if is_library(str(function.__globals__.get("__name__")), self._application):
            wrapped = getattr(function, "__wrapped__", None)  # a decorator's state is its own
            return {} if wrapped is None else self.values_of(wrapped, (), {})
        code = function.__code__
        names = reversed(code.co_varnames[: code.co_argcount])
        found = dict(zip(names, reversed(function.__defaults__ or ()), strict=False))
        found.update(function.__kwdefaults__ or {})
        for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
            with suppress(ValueError):  # it is not assigned yet
                found[name] = cell.cell_contents
        return {CAPTURED + name: found[name] for name in sorted(found)}

    def read(self, values: dict[str, Any]) -> Data:
        """Return the digest of some values. Raises UnusableError."""
        texts, kept, is_mutable = [], {}, False
        for name, value in values.items():
            kind = type(value)
            if kind is str:
                text = encode_basestring_ascii(value)
            elif kind is int:
                text = hex(value)
            elif kind is float or kind is bool:
                text = repr(value)
            elif value is None:
                text = "null"
            else:
                text, is_mutable = self._text(value), True
            if _TRACEBACK in text and "agentnode" in text:
                text = _TRACEBACKS.sub("", text)
            if text != "null" or name[0] == "#":
                texts.append(f"{name}={text}".encode())
                kept[name] = value
        checksums = list(map(zlib.crc32, texts))
        parts, bits = 0, _PART_BITS // (min(len(texts), _NAMED_PARTS) or 1)
        for checksum in checksums[_NAMED_PARTS - 1 :: -1]:
            parts = parts << bits | checksum & (1 << bits) - 1
        whole = hashlib.blake2b(b"\0".join(texts), digest_size=_WHOLE_DIGITS // 2).hexdigest()
        return Data(f"{whole}{parts:06x}", kept, checksums, is_mutable)

    def is_library(self, kind: type) -> bool:
        return is_library(str(kind.__module__), self._application)

    def _text(self, value: Any) -> str:
        if type(value) is str:
            return encode_basestring_ascii(value)
        encoder = json.JSONEncoder(sort_keys=True, default=self._stand_in, separators=(",", ":"))
        try:
            try:
                return encoder.encode(value)
            except (TypeError, ValueError):  # keys that JSON lacks or cannot sort, or a cycle
                return encoder.encode(self._as_pairs(value, ()))
        except RecursionError:
            raise UnusableError("objects that are nested too deeply: pass less of them") from None

    def _as_pairs(self, value: Any, path: tuple[int, ...]) -> Any:
        if id(value) in path:
            return "cycle"
        path = (*path, id(value))
        if isinstance(value, dict):
            pairs = [(self._text(key), self._as_pairs(one, path)) for key, one in value.items()]
            return {"pairs": sorted(pairs, key=lambda pair: pair[0])}
        if isinstance(value, list | tuple):
            return [self._as_pairs(one, path) for one in value]
        return hex(value) if type(value) is int else value

    def _stand_in(self, value: Any) -> Any:
        """Return JSON data for any other value, or None if the value is left out."""
        if isinstance(value, _BY_TEXT):
            return [str(value), value.value] if isinstance(value, Enum) else [str(value)]
        if isinstance(value, bytes | bytearray | memoryview):
            return [hashlib.sha256(value).hexdigest()]
        if isinstance(value, SECRETS) or (type(value) is Fence and value.task_id):
            return None
        if id(value) not in self._texts:
            self._texts[id(value)] = value, "cycle"
            self._texts[id(value)] = value, self._described(value)
        found = self._texts[id(value)][1]
        self._has_gap |= found is None
        return found

    def _described(self, value: Any) -> Any:
        if isinstance(value, set | frozenset):
            return sorted(map(self._text, value))
        if isinstance(value, deque | KeysView | ValuesView | ItemsView):
            return list(value)
        if isinstance(value, MappingProxyType):
            return dict(value)
        if isinstance(value, BaseException):  # a replayed one has these two exactly
            return [type_name(value), text_of(value)]
        if isinstance(value, re.Pattern):
            return [value.pattern]
        if isinstance(value, type | ModuleType):
            return [value.__name__]
        if isinstance(value, FunctionType | MethodType | BuiltinMethodType | partial):
            return self._of_function(value)
        if not self.is_library(type(value)) or type(value) is SimpleNamespace:
            return self._of_attributes(value)
        return self._of_library_object(value)

    def _of_function(self, function: Any) -> Any:
        name = getattr(getattr(function, "func", function), "__name__", "")
        is_complete, self._is_complete = self._is_complete, False
        try:
            return [name, self.read(self.values_of(function, (), {}, is_callback=True)).digest]
        finally:
            self._is_complete = is_complete

    def _attributes(self, value: Any) -> dict[str, Any]:
        if isinstance(value, pydantic.BaseModel) and self._check_generated is not None:
            for name in type(value).model_fields.keys() - value.model_fields_set:
                self._check_generated(value, name)
        return _attributes_of(value)

    def _of_attributes(self, value: Any) -> Any:
        # None stands for a client too, so one that is created on first use changes nothing.
        texts = ((name, self._text(one)) for name, one in self._attributes(value).items())
        listed = sorted(f"{name}={text}" for name, text in texts if text != "null")
        return {type(value).__name__: hashlib.sha256("\0".join(listed).encode()).hexdigest()}

    def _of_library_object(self, value: Any) -> Any:
        """A library's record, such as a chat message, is data unless it holds a client."""
        kind = type(value)
        if (content := content_of(value)) is not None:
            return [kind.__name__, content]
        if isinstance(value, pydantic.BaseModel) or dataclasses.is_dataclass(value):
            had_gap, self._has_gap = self._has_gap, False
            found = self._of_attributes(value)
            if not self._has_gap:
                self._has_gap = had_gap
                return found
        elif isinstance(value, Iterator) and not isinstance(value, io.IOBase):
            if kind.__module__ in ("builtins", "itertools"):
                raise UnusableError("an iterator, which reading would use up: pass a list")
        elif hasattr(kind, "__array__"):
            with suppress(TypeError, RuntimeError):  # it is not in main memory, for example
                array = value.__array__()
                return [array.shape, array.tolist() if array.dtype.hasobject else array.tobytes()]
        elif hasattr(kind, "SerializeToString"):
            return [value.SerializeToString(deterministic=True)]
        elif callable(value) and isinstance(name := getattr(value, "__name__", None), str):
            return [name]
        if self._is_complete:
            raise OpaqueError(kind.__name__)
        return None


def _is_global(function: FunctionType) -> bool:
    """Return whether a nested function is a decorator's wrapper that has replaced a global one."""
    found: Any = sys.modules.get(function.__module__)
    for name in function.__qualname__.split("."):
        found = getattr(found, name, None)
    with suppress(ValueError):  # the wrappers form a cycle
        return inspect.unwrap(found, stop=lambda one: one is function) is function
    return False


@lru_cache(1_024)
def _is_value(kind: type) -> bool:
    """Return whether an object counts as a whole, and not by its attributes."""
    return issubclass(kind, (type, *_BY_TEXT, *_CONTAINERS))


def _attributes_of(value: Any) -> dict[str, Any]:
    """Return the attributes that an object stores, without running any of its code."""
    if isinstance(value, pydantic.BaseModel):
        return {**vars(value), **(value.model_extra or {}), **(value.__pydantic_private__ or {})}
    found: dict[str, Any] = {}
    kind: type = type(value)
    if kind.__dictoffset__:
        found.update(object.__getattribute__(value, "__dict__"))
    for name, slot in _slots_of(kind):
        with suppress(AttributeError):
            found[name] = slot.__get__(value)
    found.pop("__orig_class__", None)
    return found


@lru_cache(1_024)
def _slots_of(kind: type) -> list[tuple[str, MemberDescriptorType]]:
    members = (pair for base in kind.__mro__ for pair in vars(base).items())
    return [
        (name, one)
        for name, one in members
        if type(one) is MemberDescriptorType and not name.startswith("__")
    ]
