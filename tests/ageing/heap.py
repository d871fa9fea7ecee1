"""Counts what a process holds, so that two counts show what has grown between them."""

from __future__ import annotations

import asyncio
import gc
import os
import sys
import threading
import weakref
from collections import Counter, deque
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from types import FrameType, MemberDescriptorType

_PRODUCT = ("coord.", "agentnode")
_CONTAINERS = (dict, list, set, deque)
# These count as the items of the attribute that holds them.
_COLLECTIONS = {"ShardedDict", "SortedKeys", "WeakKeyDictionary", "WeakSet", "WeakValueDictionary"}
_DEPTH = 3  # of nested containers


def census() -> Counter[str]:
    """Return the number of objects of each class, of rows in each table, and of items in each
    attribute of the product's objects, classes and modules. Frozen objects are left out."""
    gc.collect()
    found: Counter[str] = Counter()
    for one in gc.get_objects():
        kind = type(one)
        if kind is weakref.ref:
            found[f"weak references to {_name(type(one()))}"] += 1
        elif _is_counted(kind) and not _is_cancelled_timer(one):
            found[f"objects of {_name(kind)}"] += 1
        if _name(kind) == "coord.core.base.table.Table":
            found[f"rows of {one.name}"] += len(one)
        elif _is_product(kind) and kind.__name__ not in _COLLECTIONS:
            for attribute, value in _attributes(one):
                found[f"items in {_name(kind)}.{attribute}"] += _items(value)
    for name, value in _globals():
        found[f"items in {name}"] += _items(value)
    return +found


def resources() -> Counter[str]:
    """Return the number of open file descriptors and of Python's threads."""
    return Counter(descriptors=len(os.listdir("/dev/fd")), threads=threading.active_count())


@cache
def _name(kind: type) -> str:
    return f"{kind.__module__}.{kind.__qualname__}"


@cache
def _is_product(kind: type) -> bool:
    return str(kind.__module__).startswith(_PRODUCT)


@cache
def _is_counted(kind: type) -> bool:
    """Whether the collector tracks a tuple or a dict varies, so containers count by their items."""
    return kind.__module__ != "builtins" or issubclass(kind, (BaseException, FrameType))


def _is_cancelled_timer(one: object) -> bool:
    """The event loop purges these once they are half of its timers."""
    return type(one) is asyncio.TimerHandle and one.cancelled()


@cache
def _slots(kind: type) -> list[MemberDescriptorType]:
    members = [one for base in kind.__mro__ for one in vars(base).values()]
    return [one for one in members if type(one) is MemberDescriptorType]


def _attributes(one: object) -> Iterator[tuple[str, object]]:
    """Yield the stored attributes, without running any code of the object."""
    kind = type(one)
    if issubclass(kind, _CONTAINERS):
        yield "self", one
    with suppress(AttributeError):
        yield from list(object.__getattribute__(one, "__dict__").items())
    for slot in _slots(kind):
        with suppress(AttributeError):
            yield slot.__name__, slot.__get__(one)


def _globals() -> Iterator[tuple[str, object]]:
    for module_name, module in list(sys.modules.items()):
        if module_name.startswith(_PRODUCT):
            for name, value in list(vars(module).items()):
                if name.startswith("__"):
                    continue
                yield f"{module_name}.{name}", value
                if issubclass(type(value), type) and value.__module__ == module_name:
                    yield from ((f"{_name(value)}.{k}", v) for k, v in list(vars(value).items()))


def _items(value: object, depth: int = _DEPTH) -> int:
    kind = type(value)
    if issubclass(kind, _CONTAINERS):
        inner = list(dict.values(value) if issubclass(kind, dict) else value)
        return len(inner) + (sum(_items(one, depth - 1) for one in inner) if depth > 1 else 0)
    if kind.__name__ == "_lru_cache_wrapper":
        info = value.cache_info()
        return info.currsize if info.maxsize is None else 0
    if kind.__name__ in _COLLECTIONS:
        return len(value)
    return 0
