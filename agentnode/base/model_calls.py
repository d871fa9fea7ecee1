"""The model calls of one lease that the cluster has not yet acknowledged."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

CALLS_AT_ONCE: Final = 100  # the cluster's bound for one report
_MAX_PENDING: Final = 100_000

Call = Mapping[str, Any]
"""The fields of a coord.v1.ModelCall."""


class PendingCalls:
    """Every report starts with the oldest pending call, so the cluster can recognize repeats by the
    highest number that it has seen. The caller holds a lock."""

    __slots__ = ("_counts", "calls", "has_unsent")

    def __init__(self) -> None:
        self.calls: list[Call] = []
        self.has_unsent = False  # a call has not been in any report
        self._counts = [0, 0]  # by `replayed`

    def add(self, call: Call) -> bool:
        """Number a call. Return False if too many are pending."""
        if len(self.calls) >= _MAX_PENDING:
            return False
        self._counts[call["replayed"]] += 1
        self.calls.append({**call, "number": self._counts[call["replayed"]]})
        self.has_unsent = True
        return True

    def next_report(self) -> tuple[Call, ...]:
        """Return the calls for one report."""
        self.has_unsent = len(self.calls) > CALLS_AT_ONCE
        return tuple(self.calls[:CALLS_AT_ONCE])

    def acknowledge(self, reported: Sequence[Call]) -> None:
        """Remove the calls of a report, which may overlap an earlier one."""
        done, oldest = set(map(id, reported)), slice(len(reported))
        self.calls[oldest] = [call for call in self.calls[oldest] if id(call) not in done]
