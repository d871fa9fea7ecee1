"""Stale reads, which any node can serve from its local state, even without a leader."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field

from coord.client.transport.channel import Metadata
from coord.common.durations import Duration, to_ms
from coord.common.records import dataclass

_ASK_KEY = "coord-max-stale-ms"
_AGE_KEY = "coord-age-ms"
_APPLIED_KEY = "coord-applied-index"


@dataclass(slots=True)
class Stale:
    """Allow a read to return stale data. Pass an instance as `stale=`.

    The first endpoint that can guarantee data at most `max_ms` old serves the read from its local
    state; None accepts any age. If no node can, the call raises TooStaleError.

    The read sets the other fields. The response includes every write acknowledged more than
    `age_ms` before the call; None means that the age is unknown. `applied_index` is the log index
    that the response reflects. After a paged read, both describe the oldest page.
    """

    max_ms: Duration | None = None
    age_ms: int | None = field(default=None, init=False)
    applied_index: int = field(default=0, init=False)
    _answered: bool = field(default=False, init=False, repr=False)

    def begin(self) -> None:
        """Reset the result fields at the start of a read."""
        self.age_ms, self.applied_index, self._answered = None, 0, False

    def metadata(self) -> Metadata:
        """The gRPC metadata to send with the call."""
        return ((_ASK_KEY, "any" if self.max_ms is None else str(to_ms(self.max_ms))),)

    def note(self, trailing: Iterable[tuple[str, str | bytes]]) -> None:
        """Record the age and index from a response's trailing metadata."""
        told = dict(trailing)
        age_ms = _number(told.get(_AGE_KEY))
        applied_index = _number(told.get(_APPLIED_KEY)) or 0
        if self._answered:
            known = age_ms is not None and self.age_ms is not None
            age_ms = max(age_ms or 0, self.age_ms or 0) if known else None
            applied_index = min(applied_index, self.applied_index)
        self.age_ms, self.applied_index, self._answered = age_ms, applied_index, True


def _number(text: str | bytes | None) -> int | None:
    return int(text) if isinstance(text, str) and text.isdecimal() else None
