"""The catalog of a node's history: how far it has got, its segments and its gaps. The newest
segment stores it, in the same transaction as its records."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import astuple, field
from enum import StrEnum
from typing import Final

import msgpack

from coord.common.records import NamedTuple, dataclass
from coord.node.history.records import sealed, unsealed

_MAX_GAPS: Final = 100
_JOINED_MS: Final = 2_000  # gaps of one reason that are closer than this become one


class GapReason(StrEnum):
    """Why runs may be missing."""

    SNAPSHOT = "snapshot"  # the node did not apply their entries
    DISABLED = "disabled"
    EVICTED = "evicted"
    THINNED = "thinned"  # only the largest consumers were evicted; users see EVICTED
    OVERLOAD = "overload"
    DAMAGED = "damaged"
    WRITE_FAILED = "write_failed"
    ERASURE = "erasure"  # the node has missed erasures that are no longer listed


_EVICTIONS: Final = (GapReason.EVICTED, GapReason.THINNED)
_INHERITED: Final = (GapReason.DISABLED, GapReason.THINNED)  # other members lack the same runs

FILLABLE: Final = frozenset(GapReason) - {GapReason.DISABLED, *_EVICTIONS}
"""The reasons of the gaps that a node fills from its peers."""


class Gap(NamedTuple):
    """A period in Unix time, including both ends. A gap from the capture has the `revision` at its
    end, because the store may have these runs from before a restart."""

    from_ms: int
    to_ms: int
    reason: str
    revision: int = 0


def as_reported(gaps: Sequence[Gap]) -> list[Gap]:
    """Return gaps as users see them: all evictions make up one."""
    evicted = [gap for gap in gaps if gap.reason in _EVICTIONS]
    rest = [gap for gap in gaps if gap.reason not in _EVICTIONS]
    if evicted:
        period = min([gap.from_ms for gap in evicted]), max([gap.to_ms for gap in evicted])
        rest.append(Gap(*period, str(GapReason.EVICTED)))
    return sorted(rest)


def outside(gaps: Iterable[Gap], periods: Iterable[Gap]) -> list[Gap]:
    """Return the parts of gaps that are in none of the periods."""
    rest = list(gaps)
    for period in periods:
        before = [gap._replace(to_ms=min(gap.to_ms, period.from_ms - 1)) for gap in rest]
        after = [gap._replace(from_ms=max(gap.from_ms, period.to_ms + 1)) for gap in rest]
        rest = [gap for gap in before + after if gap.from_ms <= gap.to_ms]
    return sorted(rest)


@dataclass(slots=True)
class Extent:
    """What a segment contains. The bounds include their ends, and are 0 while it is empty."""

    number: int
    records: int = 0
    value_bytes: int = 0  # of all its references, whether or not the state has them too
    first_ms: int = 0
    last_ms: int = 0
    first_serial: int = 0
    last_serial: int = 0


@dataclass(slots=True)
class Catalog:
    """`epoch` is `HistorySettings.began_wall_ms`, which tells the files of another cluster apart.
    Records are complete up to `revision`, except in gaps, and erasures up to `erased`."""

    epoch: int = 0
    revision: int = 0
    wall_ms: int = 0
    erased: int = 0
    extents: list[Extent] = field(default_factory=list)  # oldest first
    gaps: list[Gap] = field(default_factory=list)
    losses: int = field(default=0, compare=False)  # fillable gaps added since it was loaded

    def add_gap(self, from_ms: int, to_ms: int, reason: str) -> None:
        """Record a gap, or widen one that is near it."""
        self.losses += reason in FILLABLE
        for old in [gap for gap in self.gaps if gap.reason == reason]:
            is_near = from_ms - _JOINED_MS <= old.to_ms and old.from_ms <= to_ms + _JOINED_MS
            if is_near or reason in _EVICTIONS:
                self.gaps.remove(old)
                from_ms, to_ms = min(from_ms, old.from_ms), max(to_ms, old.to_ms)
        self.gaps = sorted([*self.gaps, Gap(from_ms, to_ms, str(reason))])
        if len(self.gaps) > _MAX_GAPS:
            first, second = self.gaps[:2]
            self.gaps[:2] = [first._replace(to_ms=max(first.to_ms, second.to_ms))]

    def close_gap(self, period: Gap, lacking: list[Gap]) -> None:
        """Record that a period was copied from a store that has the gaps `lacking`."""
        pauses = [gap for gap in lacking if gap.reason in _INHERITED]
        filled = outside([period], [gap for gap in lacking if gap not in pauses])
        rest = outside([gap for gap in self.gaps if gap.reason in FILLABLE], filled)
        self.gaps = sorted(rest + [gap for gap in self.gaps if gap.reason not in FILLABLE])
        for pause in pauses:
            self.add_gap(pause.from_ms, pause.to_ms, pause.reason)

    def encode(self) -> bytes:
        """Return the stored form."""
        extents = [astuple(extent) for extent in self.extents]
        fields = (self.epoch, self.revision, self.wall_ms, self.erased, extents, self.gaps)
        return sealed(msgpack.packb(fields))

    @staticmethod
    def decode(stored: bytes) -> Catalog:
        """Return the catalog in a stored form. Raises DamagedError."""
        epoch, revision, wall_ms, erased, extents, gaps = unsealed(stored)
        segments = [Extent(*extent) for extent in extents]
        return Catalog(epoch, revision, wall_ms, erased, segments, [Gap(*gap) for gap in gaps])
