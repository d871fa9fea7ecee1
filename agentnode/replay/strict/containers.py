"""Classes of the standard library that hold plain data, unlike a client or an open file."""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import lru_cache
from typing import Any, Final


def _of_buffer(buffer: Any) -> object:
    return None if buffer.closed else buffer.getvalue()


def _of_generator(generator: random.Random) -> object:
    """The one behind `random.choice` is outside the run, as is the system's."""
    is_outside = generator is vars(random)["_inst"] or isinstance(generator, random.SystemRandom)
    return None if is_outside else generator.getstate()[1]


# By name, so that their modules need not be imported.
_READERS: Final[dict[str, Callable[[Any], object]]] = {
    "_io.BytesIO": _of_buffer,
    "_io.StringIO": _of_buffer,
    "argparse.Namespace": lambda one: dict(vars(one)),
    "array.array": lambda one: one.tolist(),
    "collections.ChainMap": dict,
    "collections.UserDict": dict,
    "collections.UserList": list,
    "collections.UserString": str,
    # A multipart message draws its boundary when it is sent, so that is no part of its data.
    "email.message.Message": lambda one: [
        [(name, str(value)) for name, value in one.items() if name.lower() != "content-type"],
        one.get_payload(),
    ],
    "random.Random": _of_generator,
    "xml.etree.ElementTree.Element": lambda one: [one.tag, one.items(), one.text, one.tail, *one],
}


@lru_cache(1_024)
def _reader_of(kind: type) -> Callable[[Any], object] | None:
    names = (f"{base.__module__}.{base.__qualname__}" for base in kind.__mro__)
    return next((_READERS[name] for name in names if name in _READERS), None)


def has_content(kind: type) -> bool:
    """Return whether a class is one of these."""
    return _reader_of(kind) is not None


def content_of(value: object) -> object:
    """Return a shallow copy of the data in such an object, or None for any other."""
    kind: type = type(value)
    reader = _reader_of(kind)
    return None if reader is None else reader(value)
