"""Classes of libraries that hold plain data, unlike a client or an open file.

Their *content* is part of a call's identity. A queue or an event has a *state* instead. That varies
with timing, so it identifies nothing, but a step may not change it either."""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import lru_cache
from typing import Any, Final

from agentnode.interpreter.tasks import unfinished_items

_GLOBAL_GENERATOR: Final = getattr(random.getstate, "__self__", None)


def _of_buffer(buffer: Any) -> object:
    return None if buffer.closed else buffer.getvalue()


def _of_generator(generator: random.Random) -> object:
    """The one behind `random.choice` is outside the run, as is the system's."""
    is_outside = generator is _GLOBAL_GENERATOR or isinstance(generator, random.SystemRandom)
    return None if is_outside else generator.getstate()[1]


def _of_digest(one: Any) -> object:
    return None if one.name.startswith("shake") else one.hexdigest()


def _of_getter(getter: Any) -> object:
    return getter.__reduce__()


# By name, so that their modules need not be imported.
_READERS: Final[dict[str, Callable[[Any], object]]] = {
    "_blake2.blake2b": _of_digest,
    "_blake2.blake2s": _of_digest,
    "_hashlib.HASH": _of_digest,
    "_io.BytesIO": _of_buffer,
    "_io.StringIO": _of_buffer,
    "argparse.Namespace": lambda one: dict(vars(one)),
    "array.array": lambda one: one.tolist(),
    "builtins.bytearray": bytes,
    "builtins.slice": lambda one: [one.start, one.stop, one.step],
    "collections.ChainMap": dict,
    "collections.UserDict": dict,
    "collections.UserList": list,
    "collections.UserString": str,
    "datetime.timezone": str,
    # A multipart message draws its boundary when it is sent, so that is no part of its data.
    "email.message.Message": lambda one: [
        [(name, str(value)) for name, value in one.items() if name.lower() != "content-type"],
        one.get_payload(),
    ],
    "ipaddress.IPv4Network": str,
    "ipaddress.IPv6Network": str,
    "operator.attrgetter": _of_getter,
    "operator.itemgetter": _of_getter,
    "operator.methodcaller": _of_getter,
    "random.Random": _of_generator,
    "string.Template": lambda one: one.template,
    "xml.etree.ElementTree.Element": lambda one: [one.tag, one.items(), one.text, one.tail, *one],
    "zoneinfo.ZoneInfo": str,
}
# The count of unfinished items shows one that a consumer has already taken.
_STATES: Final[dict[str, Callable[[Any], object]]] = {
    "_queue.SimpleQueue": lambda one: one.qsize(),
    "asyncio.locks.Event": lambda one: one.is_set(),
    "asyncio.queues.Queue": lambda one: (one.qsize(), unfinished_items(one)),
    "queue.Queue": lambda one: (one.qsize(), one.unfinished_tasks),
    "threading.Event": lambda one: one.is_set(),
}


@lru_cache(1_024)
def _readers_of(kind: type) -> list[Callable[[Any], object] | None]:
    names = [f"{base.__module__}.{base.__qualname__}" for base in kind.__mro__]
    return [next(filter(None, map(table.get, names)), None) for table in (_READERS, _STATES)]


def is_container(kind: type) -> bool:
    """Return whether a class has content or a state."""
    return any(_readers_of(kind))


def content_of(value: object) -> object:
    """Return a shallow copy of the data in such an object, or None for any other."""
    kind: type = type(value)
    reader = _readers_of(kind)[0]
    return None if reader is None else reader(value)


def state_of(value: object) -> object:
    """Return the state of a queue or an event, or None for any other object."""
    kind: type = type(value)
    reader = _readers_of(kind)[1]
    return None if reader is None else reader(value)
