"""What the source shows of a value: whether it varies with the clock or a random source.

Every operation here errs toward "does not vary", because a finding stops a program."""

from __future__ import annotations

import ast
from collections.abc import Iterable, Mapping, Sequence
from enum import Enum, auto
from typing import Final, NamedTuple

from agentnode.handler.nondeterminism.names import Function

ORDER: Final = "sorted"
"""The `replacement` of a read that iterates over a set."""


class Strings(Enum):
    """The kinds of collection whose items are known to be strings."""

    LIST = auto()
    SET = auto()


class Read(NamedTuple):
    """One execution of a call such as `time.time()`. Reads are numbered in the order in which the
    scan meets them. `replacement` is the method of the context that records such a value."""

    number: int
    function: Function
    node: ast.expr
    replacement: str


class Value(NamedTuple):
    """`read` is the earliest one that the value depends on. A container has `parts`, by index, key
    or attribute, and may vary in only some of them. A value `decides` if its truth varies too, as
    that of a comparison does and that of a timestamp does not. It `is_data` if it is known not to
    be a client or a secret, which a replay does not compare. A parameter has the `constant` that
    its caller has passed, which may rule out a branch."""

    read: Read | None = None
    parts: Mapping[object, Value] | None = None
    decides: bool = False
    is_data: bool = False
    constant: ast.Constant | None = None
    strings: Strings | None = None

    @property
    def varies(self) -> bool:
        """True if the value itself varies, and not only one of its parts."""
        return self.read is not None and self.parts is None

    def part(self, key: object) -> Value:
        """Return an item or an attribute."""
        return (self.parts or {}).get(key, DATA if self.is_data else UNKNOWN)

    def element(self) -> Value:
        """Return what is true of every item of a container."""
        return either([*self.parts.values()]) if self.parts else self.part(None)

    def with_part(self, key: object, part: Value) -> Value:
        """Return the container after an assignment. Any other object stays unknown."""
        if self.parts is None and not self.is_data:
            return self
        return container({**({None: DATA} if self.parts is None else self.parts), key: part})


UNKNOWN: Final = Value()
DATA: Final = Value(is_data=True)


def earliest(values: Iterable[Value]) -> Read | None:
    """Return the first read that any of the values depends on."""
    return min((one.read for one in values if one.read), key=lambda one: one.number, default=None)


def container(parts: Mapping[object, Value]) -> Value:
    """Return a list, a dict or a record."""
    is_data = all(one.is_data for one in parts.values())
    return Value(earliest(parts.values()), parts, is_data=is_data)


def holding(values: Iterable[Value]) -> Value:
    """Return a value that includes all of these, in unknown places."""
    return container({None: UNKNOWN, object(): Value(earliest(values))})


def computed(operands: Sequence[Value]) -> Value:
    """Return the result of an operator, or of a function that depends only on its arguments."""
    if (read := earliest(one for one in operands if one.varies)) is not None:
        return Value(read, decides=any(one.decides for one in operands))
    return holding(operands) if earliest(operands) else UNKNOWN


def either(values: Sequence[Value]) -> Value:
    """Return what is true of a value that comes from one of several paths. It varies only if it
    does on all of them, so `given or uuid4()` does not."""
    if all(one is values[0] for one in values):
        return values[0] if values else UNKNOWN
    reads = [one.read for one in values if one.read]
    if len(reads) < len(values):
        return DATA if all(one.is_data for one in values) else UNKNOWN
    latest = Value(max(reads, key=lambda one: one.number))
    if all(one.varies for one in values):
        return latest._replace(decides=all(one.decides for one in values))
    return holding([latest])
