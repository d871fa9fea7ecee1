"""The choice of the earlier input that a new one builds on.

A run may interleave many conversations through one function, so the choice follows the content."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from coord.client.runs.inputs import Base

_MAX_BASES: Final = 128
_MIN_BASES: Final = 4  # whatever their size
_MAX_BYTES: Final = 8 << 20
_MIN_SHARED_BYTES: Final = 100
_SEARCHED: Final = 8
_SAMPLES: Final = 8
_SAMPLE_BYTES: Final = 48


class Bases:
    """Recent inputs that the journal is known to have, oldest first."""

    def __init__(self) -> None:
        self._bases: list[Base] = []

    def restore(self, newest_first: Iterable[Base]) -> None:
        """Add the inputs of earlier runs, as far as they fit."""
        size = 0
        for one in newest_first:
            self._bases.insert(0, one)
            size += len(one.text)
            if len(self._bases) >= (_MAX_BASES if size < _MAX_BYTES else _MIN_BASES):
                return

    def closest(self, text: bytes) -> Base | None:
        """Return the input that seems to have the most in common with a text."""
        best, shared = None, _MIN_SHARED_BYTES
        for one in reversed(self._bases):
            if len(one.text) > shared and text.startswith(memoryview(one.text)[: shared + 1]):
                best, shared = one, _common_prefix(one.text, text)
        if 2 * shared < len(text):  # it may begin with the time, or have lost its oldest messages
            largest = sorted(self._bases[:-_SEARCHED], key=_size)[-_SEARCHED:]
            for one in reversed(largest + self._bases[-_SEARCHED:]):
                if len(one.text) > shared and (found := _sampled(one.text, text)) > shared:
                    best, shared = one, found
        return best

    def add(self, new: Base, built_on: Base | None = None) -> None:
        """Add an input. It replaces one that it merely extends."""
        if built_on is not None:
            old = built_on.text
            if new.text.endswith(old[_common_prefix(old, new.text) :]):
                self._bases = [one for one in self._bases if one is not built_on]
        bases = self._bases
        bases.append(new)
        if len(bases) > _MAX_BASES:  # many tool calls must not displace their conversation
            bases.remove(min(bases[: _MAX_BASES // 2], key=_size))
        while len(bases) > _MIN_BASES and sum(map(_size, bases)) > _MAX_BYTES:
            del bases[0]


def _size(base: Base) -> int:
    return len(base.text)


def _common_prefix(old: bytes, new: bytes) -> int:
    low, high, view = 0, min(len(old), len(new)), memoryview(old)
    while low < high:
        middle = (low + high + 1) // 2
        low, high = (middle, high) if new.startswith(view[low:middle], low) else (low, middle - 1)
    return low


def _sampled(old: bytes, new: bytes) -> int:
    """Estimate how many bytes of `old` occur in `new`."""
    step = len(old) // _SAMPLES
    starts = range(step // 2, _SAMPLES * step, step)
    return step * sum([old[at : at + _SAMPLE_BYTES] in new for at in starts])
