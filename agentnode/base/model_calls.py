"""The model calls of one lease that the cluster has not yet acknowledged."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, Final

CALLS_AT_ONCE: Final = 100  # the cluster's bound for one report
_MAX_PENDING: Final = 100_000

Call = Mapping[str, Any]
"""The fields of a coord.v1.ModelCall."""

# The values of coord.v1.ModelCall.Kind.
BILLED: Final = 0
REJECTED: Final = 1
UNKNOWN: Final = 2
STARTED: Final = 3
WITHDRAWN: Final = 4


def billed_charges(call: Call) -> Mapping[str, int]:
    """Return what a call adds to the running totals of its lease."""
    return call.get("charges", {}) if call.get("kind", BILLED) == BILLED else {}


class PendingCalls:
    """Every report starts with the oldest pending call, so the cluster can recognize repeats by the
    highest number that it has seen. The caller holds a lock."""

    __slots__ = ("_charges", "_counts", "calls", "has_unsent", "has_unsent_start")

    def __init__(self) -> None:
        self.calls: list[Call] = []
        self.has_unsent = False  # a call has not been in any report
        self.has_unsent_start = False
        # By `replayed`: the calls so far, and the `billed_charges` of the pending ones.
        self._counts = [0, 0]
        self._charges = [Counter[str](), Counter[str]()]

    def add(self, call: Call) -> bool:
        """Number a call. Return False if too many are pending."""
        if len(self.calls) >= _MAX_PENDING:
            return False
        self._counts[call["replayed"]] += 1
        self.calls.append({**call, "number": self._counts[call["replayed"]]})
        self._charges[call["replayed"]].update(billed_charges(call))
        self.has_unsent = True
        self.has_unsent_start |= call.get("kind") == STARTED
        return True

    def next_report(self) -> tuple[Call, ...]:
        """Return the calls for one report."""
        self.has_unsent = len(self.calls) > CALLS_AT_ONCE
        self.has_unsent_start &= self.has_unsent
        return tuple(self.calls[:CALLS_AT_ONCE])

    def charges_after_report(self, *, replayed: bool) -> Mapping[str, int]:
        """Return the `billed_charges` of the calls that do not fit into the next report."""
        if len(self.calls) <= CALLS_AT_ONCE:
            return {}
        charges = self._charges[replayed].copy()
        for call in self.calls[:CALLS_AT_ONCE]:
            if call["replayed"] == replayed:
                charges.subtract(billed_charges(call))
        return charges

    def acknowledge(self, reported: Sequence[Call]) -> None:
        """Remove the calls of a report, which may overlap an earlier one."""
        done, oldest = set(map(_identity, reported)), slice(len(reported))
        for call in self.calls[oldest]:
            if _identity(call) in done:
                self._charges[call["replayed"]].subtract(billed_charges(call))
        self.calls[oldest] = [call for call in self.calls[oldest] if _identity(call) not in done]


def _identity(call: Call) -> tuple[bool, int]:
    return call["replayed"], call["number"]
