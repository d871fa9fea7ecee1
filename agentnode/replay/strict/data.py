"""The data of a call: the plain values among its arguments, its function's captured variables and
the attributes of its bound object. Only a digest is stored.

Runs in flight depend on these digests, so they must never change, and must be the same in every
process and version of Python. For the values that were not, see `spellings`."""

from __future__ import annotations

import dataclasses
import hashlib
import inspect
import io
import itertools
import json
import re
import sys
import threading
from base64 import urlsafe_b64encode
from collections import OrderedDict, deque
from collections.abc import Callable, ItemsView, Iterator, KeysView, Mapping, Sequence, ValuesView
from contextlib import suppress
from datetime import datetime
from enum import Enum
from fractions import Fraction
from functools import lru_cache, partial
from ipaddress import IPv4Address, IPv6Address, IPv6Interface, IPv6Network
from json.encoder import encode_basestring_ascii
from operator import attrgetter, itemgetter
from types import (
    AsyncGeneratorType,
    BuiltinMethodType,
    CoroutineType,
    FunctionType,
    MappingProxyType,
    MemberDescriptorType,
    MethodType,
    MethodWrapperType,
    ModuleType,
    SimpleNamespace,
    UnionType,
)
from typing import Any, Final, NamedTuple

import msgpack
import pydantic

from agentnode.base.outcome import text_of
from agentnode.base.service_classes import is_service
from agentnode.interpreter.functions import captured_by, defaults_of, globals_of, is_nested
from agentnode.interpreter.gemini_chats import chat_classes
from agentnode.replay.journal.exceptions import type_name
from agentnode.replay.journal.generics import is_annotation
from agentnode.replay.journal.lease_paths import MARK, portable
from agentnode.replay.journal.marks import SCALARS
from agentnode.replay.strict.application import LEAVES, Application, is_library
from agentnode.replay.strict.containers import content_of, is_container, state_of
from agentnode.replay.strict.factories import may_have_generated_fields
from agentnode.replay.strict.lists import MIN_ITEMS, TRACEBACK, Block, Encoded
from agentnode.replay.strict.references import Getter, References
from coord.client import Fence
from coord.client.serializer.plain import DICTS, SECRETS
from coord.common.checksum import crc32

CAPTURED: Final = "captured "  # begins the name of a captured variable
OWNER: Final = "bound object"
ATTRIBUTE: Final = "attribute "  # begins the name of an attribute of the application's bound object
FUNCTION: Final = "#0"  # the name of an effect's function

_BY_TEXT: Final = (*SCALARS, complex, range, Fraction, IPv4Address, IPv6Address, pydantic.AnyUrl)
_CONTAINERS: Final = (list, dict, set, deque)
_BUILT_IN: Final = (*_CONTAINERS, DICTS, tuple, frozenset, str, bytes, int, float)
_ATOMS: Final = frozenset({str, float, bool, type(None)})  # JSON writes these as they are
_RESPELLED: Final = frozenset({UnionType, re.PatternError, IPv6Address, IPv6Interface, IPv6Network})
_BUILT_IN_METHODS: Final = (BuiltinMethodType, MethodWrapperType)
_CACHED_FUNCTION: Final = type(lru_cache(len))
FUNCTIONS: Final = (FunctionType, MethodType, partial, _CACHED_FUNCTION, *_BUILT_IN_METHODS)
_ITERATOR_MODULES: Final = ("builtins", "itertools", "collections", "_collections", "_csv")
_TYPING: Final = ("types", "typing", "collections.abc")
_ADDING: Final = ("add", "append", "appendleft", "extend", "insert", "update", "__setitem__")
# A replayed exception has other frames, so a traceback is left out, up to the end of its string.
_TRACEBACKS: Final = re.compile(re.escape(TRACEBACK) + r'(?>[^"\\]++|\\.)*+')
# A digest has 16 hexadecimal digits, as clients and sealed journals expect. The last six hold a few
# bits for each value, so that a message can name the one that differs.
_WHOLE_DIGITS: Final = 10
_PART_BITS: Final = 24
_NAMED_PARTS: Final = 12
_MIN_INT: Final = -(2**63)  # of MessagePack
_MAX_INT: Final = 2**64 - 1
_SHORT_ARRAY: Final = 16  # from this length on, two bytes follow the tag
_MODEL_GETTERS: Final = (vars, attrgetter("__pydantic_extra__"), attrgetter("__pydantic_private__"))
_tags: Final = itertools.count()
encode_plain: Final = json.JSONEncoder(
    sort_keys=True, separators=(",", ":"), check_circular=False
).encode


class UnusableError(Exception):
    """A value cannot identify a call. The message completes "the call's data includes".
    `culprit` is that value, or the object that has it in a `field`."""

    def __init__(self, text: str, culprit: object = None, field: str = "") -> None:
        super().__init__(text)
        self.culprit, self.field = culprit, field


class OpaqueError(Exception):
    """A reader that must be complete has met a library's object or a service."""


@dataclasses.dataclass(slots=True, eq=False)  # a library's `==` may raise
class State:
    """A library's object that identifies nothing, and its `state_of` when it was read."""

    holder: object
    state: object


class Data(NamedTuple):
    """`values` are by number, keyword or variable, and `texts` has an encoding of each of them.

    `images` has an entry for each value that may be mutable, with what a step could change although
    it identifies nothing: the order of keys, and a `State` for each object left out. For
    built-in data, that is a list of its `image_of` alone.

    `objects` has each object whose attributes count, by its ID and after those inside it, with a
    `NAME=TEXT` for each attribute. `long_lists` has the image of each value that is a long list.
    For that and `shortcut`, see `agentnode.replay.strict.lists`."""

    digest: str
    values: dict[str, Any]
    texts: Sequence[bytes]
    images: dict[str, Any]
    objects: dict[int, tuple[object, list[str]]]
    shortcut: str = ""
    long_lists: Mapping[str, tuple[bytes, ...]] = MappingProxyType({})

    def left_out(self) -> list[object]:
        """Return the libraries' objects among the values that identify nothing, such as clients."""
        return [one.holder for image in self.images.values() for one in image if type(one) is State]

    def chats(self) -> list[object]:
        """Return the Gemini chats among the values."""
        classes = chat_classes()
        return [one for one in self.left_out() if issubclass(type(one), classes)] if classes else []

    def changed_since(self, digest: str) -> list[str]:
        """Return the names of the values that differ from those behind another digest. The list
        may be incomplete, and means nothing if the number of values has changed."""
        names = list(self.values)[:_NAMED_PARTS]
        bits = _PART_BITS // max(1, len(names))
        changed = int(self.digest[_WHOLE_DIGITS:], 16) ^ int(digest[_WHOLE_DIGITS:], 16)
        return [one for at, one in enumerate(names) if changed >> at * bits & (1 << bits) - 1]


def _digest_of(texts: list[bytes]) -> str:
    named = texts[_NAMED_PARTS - 1 :: -1]
    parts, bits = 0, _PART_BITS // (len(named) or 1)
    mask = (1 << bits) - 1
    for checksum in map(crc32, named):
        parts = parts << bits | checksum & mask
    whole = hashlib.blake2b(b"".join(texts)).digest()[: _WHOLE_DIGITS // 2]
    return (whole + parts.to_bytes(_PART_BITS // 8)).hex()


class _Texts(Sequence[bytes]):
    """Texts among which those of large lists, by name, are built only when they are read."""

    def __init__(self, parts: list[bytes | tuple[str, Encoded]]) -> None:
        self._parts = parts

    def __len__(self) -> int:
        return len(self._parts)

    def __getitem__(self, index: Any) -> Any:
        part = self._parts[index]
        return part if isinstance(part, bytes) else _packers.pair((part[0], [part[1].text]))

    def shortcut(self) -> str:
        """Return a hash that only equal texts share."""
        parts = [
            one if isinstance(one, bytes) else (one[0], one[1].hashed.digest())
            for one in self._parts
        ]
        return urlsafe_b64encode(hashlib.blake2b(_packers.pair(parts)).digest()[:9]).decode()


def within(scope: str, digest: str) -> str:
    """Return the digest of the same data inside a step."""
    whole = hashlib.sha256(f"{scope}{digest}".encode(errors="replace")).hexdigest()
    return whole[:_WHOLE_DIGITS] + digest[_WHOLE_DIGITS:]


class _Packers(threading.local):
    def __init__(self) -> None:
        self.pack = msgpack.Packer(strict_types=True).pack
        self.pair = msgpack.Packer(unicode_errors="surrogatepass").pack  # for a name and its value


_packers: Final = _Packers()


def image_of(value: object) -> bytes | None:
    """Return an exact copy of built-in data to compare, which is much cheaper than a digest. Return
    None if the value holds anything else, even a tuple or a subclass."""
    try:
        image: bytes = _packers.pack(value)
    except TypeError, ValueError, OverflowError:
        return None
    return image


def filled_by(function: object) -> object:
    """Return the container to which a method such as `log.append` adds, or None for any other
    function. It is no part of the data, so it must be outside the run."""
    if isinstance(function, _BUILT_IN_METHODS) and function.__name__ in _ADDING:
        owner, kind = function.__self__, type(function.__self__)
        return owner if isinstance(owner, _CONTAINERS) and not is_service(kind) else None
    return None


class Reader:
    """Reads the data of one call. `check_generated` gets each object whose attributes count.
    With `is_complete`, a library's object or a service is an error, since the caller serializes
    it."""

    __slots__ = (
        "_application",
        "_check_generated",
        "_has_gap",
        "_image",
        "_is_complete",
        "_objects",
        "_seen",
        "has_annotation",
    )

    def __init__(
        self,
        application: Application,
        check_generated: Callable[[Any], None] | None = None,
        *,
        is_complete: bool = False,
    ) -> None:
        self._application, self._check_generated = application, check_generated
        self._is_complete = is_complete
        self._has_gap = False  # an object was left out
        self.has_annotation = False  # it has read a value for which `annotations` has a digest
        self._image: list[object] = []  # see `Data.images`
        self._objects: dict[int, tuple[object, list[str]]] = {}  # see `Data.objects`
        self._seen: dict[int, tuple[object, Any]] = {}  # by ID, which the object keeps in use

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
            if is_nested(function) and not _is_global(function):
                found.update(self._captured(function))
        elif type(function) is MethodType:
            found.update(self._bound(function.__self__, function.__func__))
        elif isinstance(function, _BUILT_IN_METHODS):
            is_output = not is_callback and filled_by(function) is not None
            if not (is_output or isinstance(function.__self__, ModuleType)):
                found[OWNER] = function.__self__
        elif type(function) is _CACHED_FUNCTION:
            found.update(self.values_of(function.__wrapped__, (), {}))
        elif function is not None and not self.is_library(type(function)):
            found.update(self._bound(function, type(function).__call__))
        elif is_container(type(function)):
            found[OWNER] = function
        return found

    def _bound(self, owner: Any, method: object) -> dict[str, Any]:
        kind: type = type(owner)
        if self.is_library(kind):
            return {OWNER: owner}
        if is_service(kind):
            found = {OWNER: kind.__name__}
        elif _is_value(kind):
            found = {OWNER: owner}
        else:
            found, attributes = {OWNER: kind.__name__}, self._attributes(owner)
            for name in sorted(attributes):
                found[ATTRIBUTE + name] = attributes[name]
        if type(method) is FunctionType and self._application.is_defined_by_run(kind):
            found.update(self._captured(method))
        return found

    def _captured(self, function: FunctionType) -> dict[str, Any]:
        if is_library(str(globals_of(function).get("__name__")), self._application.package):
            wrapped = getattr(function, "__wrapped__", None)  # a decorator's state is its own
            return {} if wrapped is None else self.values_of(wrapped, (), {})
        found = defaults_of(function) | captured_by(function)
        return {CAPTURED + name: found[name] for name in sorted(found)}

    def read(self, values: dict[str, Any], shortcuts: Mapping[str, str] | None = None) -> Data:
        """Return the digest of some values. Raises UnusableError. With `shortcuts`, which are the
        recorded digests by their shortcuts, data with a large list gets a shortcut."""
        texts: list[Any] = []
        long_lists: dict[str, tuple[bytes, ...]] = {}
        kept, images, pair, has_large_list = {}, {}, _packers.pair, False
        for name, value in values.items():
            kind, shown = type(value), value
            if kind is str:
                if MARK in value or "/" in value:
                    shown = portable(value)
                if TRACEBACK in value and "agentnode" in value:
                    shown = [_TRACEBACKS.sub("", encode_basestring_ascii(shown))]
            elif kind is int:
                if not _MIN_INT <= value <= _MAX_INT:
                    shown = [hex(value)]
            elif kind not in _ATOMS:
                start = len(self._image)
                text = self._text_or_list(value)
                images[name] = self._image[start:]
                long_lists |= {} if isinstance(text, str) else {name: text.image}
                if not isinstance(text, str) and shortcuts is not None and text.needs_shortcut:
                    texts.append((name, text))
                    kept[name], has_large_list = value, True
                    continue
                text = text if isinstance(text, str) else text.text
                if TRACEBACK in text and "agentnode" in text:
                    text = _TRACEBACKS.sub("", text)
                # A string of another class, such as an enum's member, equals the plain one.
                shown = None if text == "null" else json.loads(text) if text[0] == '"' else [text]
            if shown is not None or name[0] == "#":
                texts.append(pair((name, shown)))
                kept[name] = value
        if has_large_list and shortcuts is not None:
            shortcut = (lazy := _Texts(texts)).shortcut()
            digest = shortcuts.get(shortcut) or _digest_of(list(lazy))
            return Data(digest, kept, lazy, images, self._objects, shortcut, long_lists)
        return Data(_digest_of(texts), kept, texts, images, self._objects, "", long_lists)

    def is_library(self, kind: type) -> bool:
        return is_library(str(kind.__module__), self._application.package)

    def _text(self, value: Any) -> str:
        if type(value) is str:
            return encode_basestring_ascii(portable(value))
        text = self._text_or_list(value)
        return text if isinstance(text, str) else text.text

    def _text_or_list(self, value: Any) -> str | Encoded:
        kind = type(value)
        try:
            if kind is list and len(value) >= MIN_ITEMS:
                with suppress(TypeError, ValueError, OverflowError):  # it has no image
                    return self._of_long_list(value[:])
            if (kind is list or kind is dict) and (image := image_of(value)) is not None:
                try:
                    text = encode_plain(value)
                except TypeError:  # it has bytes, or keys that cannot be sorted
                    text = encode_plain(Reader(self._application)._plain(value))
                self._image.append(image)
                return portable(text)
            plain = self._plain(value)
            return "null" if plain is None else portable(encode_plain(plain))
        except RecursionError:
            raise UnusableError("objects that are nested too deeply: pass less of them") from None

    def _of_long_list(self, items: list[Any]) -> Encoded:
        """Encode a list as `_text` would, but faster. See `agentnode.replay.strict.lists`."""

        def encode(added: list[Any], is_built_in: bool) -> tuple[str, list[object]]:
            reader, plain = Reader(self._application), []
            for item in () if is_built_in else added:
                plain.append(reader._plain(item))
                reader._seen.clear()  # an item's marks must not depend on which others are new
            text = portable(encode_plain(plain or added))
            if reader._has_gap:
                raise TypeError("the enclosing objects must learn of the gap")
            return text, reader._image

        lists = self._application.lists
        found = lists.encode(items, lists.blocks_of(items, self._new_block), encode)
        if self._check_generated is not None:
            for one in itertools.chain.from_iterable([block.to_check for block in found.blocks]):
                self._check_generated(one)
        self._image += [found.image] if found.is_built_in else found.marks
        return found

    def _new_block(self, items: list[Any], *, with_references: bool) -> Block:
        met: dict[int, object] = {}

        def expand(value: Any) -> list[Any]:
            kind: type = type(value)
            tag, parts_of = _imaging(kind)
            if parts_of is _attributes_of and id(value) in met:
                raise TypeError("an image would repeat a shared object, however large it is")
            met[id(value)] = value
            return [tag, parts_of(value)]

        references = None
        if with_references:  # first, so that they reveal a change by another thread meanwhile
            with suppress(TypeError, AttributeError):
                references = References(items, _getters_of)
        image = msgpack.packb(items, strict_types=True, default=expand)
        to_check, package = list(met.values()), self._application.package
        if references is not None:
            to_check = [one for one in to_check if may_have_generated_fields(one, package)]
        header = 1 if len(items) < _SHORT_ARRAY else 3
        return Block(items, image[header:], not met, to_check, references)

    def has_image(self, value: object, image: tuple[bytes, ...]) -> bool:
        """Return whether a value is a list with one of `Data.long_lists` as its image."""
        if type(value) is list:
            with suppress(TypeError, ValueError, OverflowError, RecursionError):
                blocks = self._application.lists.blocks_of(value[:], self._new_block)
                return tuple([one.image for one in blocks]) == image
        return False

    def _plain(self, value: Any) -> Any:
        """Return JSON data for a value, or None if the value is left out."""
        kind = type(value)
        if kind in _ATOMS:
            return value
        if kind is int:
            return value if value.bit_length() <= 64 else hex(value)
        if (known := self._seen.get(id(value))) is not None:
            found = known[1]
        elif isinstance(value, SECRETS) or (kind is Fence and value.task_id):
            return None
        else:
            if kind in _RESPELLED or value is re.PatternError:
                self._application.has_respelled = True
            self._seen[id(value)] = value, "cycle"
            self._seen[id(value)] = value, (found := self._of_object(value))
        self._has_gap |= found is None
        return found

    def _of_object(self, value: Any) -> Any:
        kind: type = type(value)
        if is_service(kind):
            if self._is_complete:
                raise OpaqueError(kind.__name__)
            return None
        if isinstance(value, list | tuple | deque):
            found: Any = list(map(self._plain, value))
        elif isinstance(value, (DICTS, MappingProxyType)):
            found = self._of_mapping(value)
        elif isinstance(value, set | frozenset):
            found = sorted(map(self._text, value))
        elif isinstance(value, str | int | float):
            found = value
        elif isinstance(value, bytes | bytearray | memoryview):
            found = [hashlib.sha256(value).hexdigest()]
        elif (content := content_of(value)) is not None:
            found = [kind.__name__, self._plain(content)]
        else:
            return self._described(value)
        if self.is_library(kind) or isinstance(value, Enum) or not _attributes_of(value):
            return found
        return [found, self._of_attributes(value)]

    def _of_mapping(self, mapping: Mapping[Any, Any]) -> Any:
        """The order of keys identifies only an OrderedDict, because that of a dict may stem from a
        set, and differ from one process to the next."""
        items, kinds = list(mapping.items()), set(map(type, mapping))
        is_ordered = isinstance(mapping, OrderedDict)
        is_json = kinds <= {str} and not is_ordered
        if not is_json:
            items = [(self._text(key), one) for key, one in items]
        self._image.append([key for key, _ in items])
        if not is_ordered:
            items.sort(key=itemgetter(0))
        pairs = [(key, self._plain(one)) for key, one in items]
        return dict(pairs) if is_json else {"pairs": pairs}

    def _described(self, value: Any) -> Any:
        if isinstance(value, _BY_TEXT):
            return (
                [str(value), self._plain(value.value)] if isinstance(value, Enum) else [str(value)]
            )
        if isinstance(value, KeysView | ValuesView | ItemsView):
            return list(map(self._plain, value))
        if isinstance(value, BaseException):  # a replayed one has these two exactly
            return [type_name(value), text_of(value)]
        if isinstance(value, re.Pattern):
            return self._plain([value.pattern, value.flags])
        if isinstance(value, type | ModuleType):
            return [value.__name__]
        if isinstance(value, FUNCTIONS):
            return self._of_function(value)
        if not self.is_library(type(value)) or type(value) is SimpleNamespace:
            return self._of_attributes(value)
        return self._of_library_object(value)

    def _of_function(self, function: Any) -> Any:
        name = getattr(getattr(function, "func", function), "__name__", "")
        name = name if isinstance(name, str) else ""  # as that of a mock is not
        is_complete, self._is_complete = self._is_complete, False
        try:
            return [name, self.read(self.values_of(function, (), {}, is_callback=True)).digest]
        finally:
            self._is_complete = is_complete

    def _attributes(self, value: Any) -> dict[str, Any]:
        if self._check_generated is not None:
            self._check_generated(value)
        return _attributes_of(value)

    def _of_attributes(self, value: Any) -> Any:
        # None stands for a client too, so one that is created on first use changes nothing.
        attributes = self._attributes(value)
        texts = ((name, self._text(attributes[name])) for name in sorted(attributes))
        listed = [f"{name}={text}" for name, text in texts if text != "null"]
        self._objects[id(value)] = value, listed
        return {type(value).__name__: hashlib.sha256("\0".join(listed).encode()).hexdigest()}

    def _of_library_object(self, value: Any) -> Any:
        """A library's record, such as a chat message, is data unless it holds a client."""
        kind = type(value)
        if kind.__module__ in _TYPING and is_annotation(value):
            self.has_annotation = True
        if (state := state_of(value)) is not None:
            pass  # a queue or an event
        elif isinstance(value, pydantic.BaseModel) or dataclasses.is_dataclass(value):
            had_gap, self._has_gap, start = self._has_gap, False, len(self._image)
            found = self._of_attributes(value)
            if not self._has_gap:
                self._has_gap = had_gap
                return found
            del self._image[start:]
        elif kind is CoroutineType:
            raise UnusableError(
                "a coroutine, whose arguments it cannot see: await it inside the step", value
            )
        elif isinstance(value, Iterator | AsyncGeneratorType) and not isinstance(value, io.IOBase):
            if kind.__module__ in _ITERATOR_MODULES:
                raise UnusableError("an iterator, which reading would use up: pass a list", value)
        elif hasattr(kind, "__array__"):
            with suppress(TypeError, RuntimeError):  # it is not in main memory, for example
                array = value.__array__()
                items = array.tolist() if array.dtype.hasobject else array.tobytes()
                return self._plain([array.shape, items])
        elif hasattr(kind, "SerializeToString"):
            return self._plain([value.SerializeToString(deterministic=True)])
        elif callable(value) and isinstance(name := getattr(value, "__name__", None), str):
            return [name]
        if self._is_complete:
            raise OpaqueError(kind.__name__)
        self._image.append(State(value, state))
        return None


@lru_cache(1_024)
def _imaging(kind: Any) -> tuple[object, Callable[[Any], object]]:
    """Return a unique tag for a class, and the function that returns all the data of an instance.
    Raises TypeError if there is none."""
    tag = msgpack.ExtType(0, b"%d" % next(_tags))
    if kind is tuple:
        return tag, list
    if kind is datetime or kind in SCALARS:
        return tag, str
    has_fields = issubclass(kind, pydantic.BaseModel) or dataclasses.is_dataclass(kind)
    if not has_fields or _is_value(kind) or is_service(kind) or issubclass(kind, BaseException):
        raise TypeError(kind)
    return tag, _attributes_of


@lru_cache(1_024)
def _getters_of(kind: Any) -> Sequence[Getter]:
    """Return the functions that read what `_imaging` copies of an instance, unless that is
    immutable. Raises TypeError if there are none."""
    if kind in LEAVES or _imaging(kind)[1] is str:
        return ()
    if kind.__getattribute__ is not object.__getattribute__:
        raise TypeError(kind)
    if issubclass(kind, pydantic.BaseModel):
        return type, *_MODEL_GETTERS
    slots = [slot.__get__ for _, slot in _slots_of(kind)]
    return (type, vars, *slots) if kind.__dictoffset__ else (type, *slots)


def _is_global(function: FunctionType) -> bool:
    """Return whether a nested function is a decorator's wrapper that has replaced a global one."""
    found: Any = sys.modules.get(function.__module__)
    for name in function.__qualname__.split("."):
        if (found := getattr(found, name, None)) is None:
            return False
    with suppress(ValueError):  # the wrappers form a cycle
        return inspect.unwrap(found, stop=lambda one: one is function) is function
    return False


@lru_cache(1_024)
def _is_value(kind: type) -> bool:
    """Return whether an object counts as a whole, and not by its attributes."""
    return issubclass(kind, (type, *_BY_TEXT, *_BUILT_IN)) or is_container(kind)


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
