"""A shortcut for the common steps: repeated calls of a function or a method with scalar arguments.
It gives a call the same data as `Reader` does, and leaves every other call to that."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from types import MethodType
from typing import Any, Final

from agentnode.replay.journal.lease_paths import may_have_paths
from agentnode.replay.strict.data import (
    TRACEBACK_BYTES,
    Data,
    Reader,
    data_of,
    image_of,
    packers,
)

_SCALARS: Final = frozenset({str, int, float, bool, type(None)})
_NUMBERS: Final = [f"#{number}" for number in range(1, 17)]


def image_of_owner(method: Any) -> bytes | None:
    """Return the `image_of` the object of a method that a `Callee` has read."""
    owner = method.__self__
    return image_of([type(owner).__name__, owner.__dict__])


class Callee:
    """What the calls of one function in one run have in common. The function captures nothing."""

    __slots__ = ("_bound", "_new_reader", "name", "returns")

    def __init__(self, name: str, returns: Any, new_reader: Callable[[], Reader]) -> None:
        self.name, self.returns, self._new_reader = name, returns, new_reader
        # The class of the method's last object, and its data if that is built-in data alone.
        self._bound: tuple[type | None, Data | None] = None, None

    def data_of(self, function: Any, args: Sequence[Any]) -> Data | None:
        """Return the data of a call, or None if it needs a `Reader`. Raises UnusableError."""
        if len(args) > len(_NUMBERS) or not _SCALARS.issuperset(map(type, args)):
            return None
        values = dict(zip(_NUMBERS, args))  # noqa: B905
        try:
            texts = [*map(packers.pair, values.items())]
        except OverflowError:
            return None
        if TRACEBACK_BYTES in (joined := b"".join(texts)) or may_have_paths(joined):
            return None
        if type(function) is not MethodType:
            return data_of(values, texts, {})
        kind, bound = self._bound
        if type(function.__self__) is not kind or (
            bound and image_of_owner(function) != bound.owner
        ):
            bound = self._read_owner(function)
        if bound is None:
            return None
        return data_of(values | bound.values, texts + bound.texts, bound.images, bound.owner)

    def _read_owner(self, method: Any) -> Data | None:
        kind, reader, found = type(method.__self__), self._new_reader(), None
        if reader.has_only_dict(kind) and (image := image_of_owner(method)) is not None:
            found = reader.read(reader.values_of(method, (), {}))._replace(owner=image)
        self._bound = kind, found
        return found
