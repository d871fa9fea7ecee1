"""Sets of names, as sorted intervals that do not touch."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from typing import Final

from coord.core.base.access import ALL_NAMES, Span


class Intervals:
    """A set of names. It never changes."""

    __slots__ = ("_firsts", "is_all", "spans")

    def __init__(self, spans: Iterable[Span], *, are_merged: bool = False) -> None:
        """`are_merged`: the spans are in order, and neither touch nor are empty."""
        self.spans = list(spans) if are_merged else _merged(spans)
        self._firsts = [span.first for span in self.spans]
        self.is_all = self.spans == [ALL_NAMES]

    def covers(self, span: Span) -> bool:
        """Return whether all names of an interval are in the set."""
        first, end = span
        if end is not None and end <= first:
            return True
        at = bisect_right(self._firsts, first)
        if not at:
            return False
        last = self.spans[at - 1].end
        return last is None or (end is not None and end <= last)

    def first_missing(self, span: Span) -> bytes | None:
        """Return the first name of an interval that is not in the set, or None."""
        if self.covers(span):
            return None
        at = bisect_right(self._firsts, span.first)
        return max(span.first, self.spans[at - 1].end or b"") if at else span.first

    def complement(self) -> Intervals:
        """Return the names that are not in the set."""
        firsts = [b"", *[span.end for span in self.spans]]
        gaps = zip(firsts, [*self._firsts, None], strict=True)
        return Intervals([Span(first, end) for first, end in gaps if first is not None])

    def common(self, other: Intervals) -> Intervals:
        """Return the names that are in both sets."""
        if self.is_all:
            return other
        if other.is_all:
            return self
        found = []
        ours, theirs = self.spans, other.spans
        i = j = 0
        while i < len(ours) and j < len(theirs):
            first = max(ours[i].first, theirs[j].first)
            end = _earlier(ours[i].end, theirs[j].end)
            if end is None or first < end:
                found.append(Span(first, end))
            if ours[i].end == end:
                i += 1
            else:
                j += 1
        return Intervals(found, are_merged=True)

    def below(self, prefix: bytes) -> Intervals:
        """Return these names with a prefix before each. `prefix` must end with a byte under 255."""
        last = prefix[:-1] + bytes([prefix[-1] + 1])
        return Intervals(
            [
                Span(prefix + first, last if end is None else prefix + end)
                for first, end in self.spans
            ],
            are_merged=True,
        )


def _merged(spans: Iterable[Span]) -> list[Span]:
    merged: list[Span] = []
    for span in sorted(spans, key=_first_of):
        if span.end is not None and span.end <= span.first:
            continue
        last = merged[-1] if merged else None
        if last is None or (last.end is not None and last.end < span.first):
            merged.append(span)
        elif last.end is not None and (span.end is None or last.end < span.end):
            merged[-1] = Span(last.first, span.end)
    return merged


def _first_of(span: Span) -> bytes:
    return span.first


def _earlier(one: bytes | None, other: bytes | None) -> bytes | None:
    if one is None or other is None:
        return other if one is None else one
    return min(one, other)


EVERYTHING: Final = Intervals([ALL_NAMES])
