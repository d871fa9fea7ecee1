"""What one run of a handler has charged (`ctx.charge`), as running totals.

A step runs only if the journal has no outcome for it, so a charge inside a step is always new. Code
outside steps runs again whenever the handler restarts, so the cluster counts those charges once for
each attempt."""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Mapping
from contextvars import ContextVar
from typing import Final

from agentnode.base.model_calls import Call, PendingCalls
from agentnode.base.ports import Charges, ClaimedTask

BUDGET: Final = "/budget"
"""The end of the name of a limit that holds the budget of a workflow."""

CHARGES_LEVEL: Final = 8
"""From this feature level on, the cluster takes charges at any time, not only with an outcome."""

# The cluster's bounds. It takes 32 names, which leaves 8 for the budgets of enclosing workflows.
MAX_NAMES: Final = 24
_MAX_NAME_BYTES: Final = 256
_MAX_AMOUNT: Final = (1 << 53) - 1

knows_its_step: ContextVar[bool] = ContextVar("knows_its_step", default=False)
"""True in a handler and in whatever inherits its context variables. A thread pool does not."""


class Spending:
    """The totals of one lease. Any thread may use them. `version` rises with each change, and
    `reported` is the version that the cluster or, in a handler process, the worker has."""

    def __init__(self, claim: ClaimedTask) -> None:
        self.version = self.reported = 0
        self.closed = False  # the task is suspended, so its handler is only unwinding
        self.warned: set[str] = set()
        self._claim = claim
        self._lock = threading.Lock()
        self._new: dict[str, int] = {}
        self._replayed: dict[str, int] = {}
        self._pending: PendingCalls | None = None

    @property
    def is_reportable(self) -> bool:
        """True if the cluster takes reports."""
        return self._claim.feature_level >= CHARGES_LEVEL

    @property
    def is_unreported(self) -> bool:
        """True while the totals have changed since the last report, or model calls are pending."""
        return self.version > self.reported or bool(self._pending and self._pending.calls)

    @property
    def has_unsent_calls(self) -> bool:
        """True if a model call is not on its way to the cluster yet."""
        return self._pending is not None and self._pending.has_unsent

    def add(self, limit: str, amount: int, *, in_step: bool) -> bool:
        """Add a charge. Return False if the cluster could not take one of this name."""
        totals = self._new if in_step or self._continues_from_checkpoint else self._replayed
        with self._lock:
            names = self._new.keys() | self._replayed.keys()
            if not _is_name(limit) or (limit not in names and len(names) >= MAX_NAMES):
                return False
            if not self.closed:
                totals[limit] = min(totals.get(limit, 0) + amount, _MAX_AMOUNT)
                self.version += 1
        return True

    def add_call(self, call: Call, *, in_step: bool) -> bool:
        """Add a model call. Return False if too many are waiting to be reported."""
        if self.closed or not self.is_reportable:
            return True
        replayed = not (in_step or self._continues_from_checkpoint)
        with self._lock:
            self._pending = self._pending or PendingCalls()
            return self._pending.add({**call, "replayed": replayed})

    def acknowledge(self, report: Charges) -> None:
        """Leave the model calls of this report out of further ones."""
        if self._pending is not None:
            with self._lock:
                self._pending.acknowledge(report.calls)

    def own(self) -> Charges:
        """Return the totals under the names that the handler has used."""
        with self._lock:
            calls = () if self._pending is None else self._pending.next_report()
            return Charges(dict(self._new), dict(self._replayed), calls)

    def adopt(self, totals: Charges) -> None:
        """Take over the totals of the process that runs the handler."""
        with self._lock:
            if not self.closed:
                self._new, self._replayed = dict(totals.new), dict(totals.replayed)
                self.version += 1
        for call in totals.calls:
            self.add_call(call, in_step=not call["replayed"])

    def report(self) -> Charges:
        """Return the totals for the cluster."""
        own = self.own()
        named = own.new.keys() | own.replayed.keys()
        new, replayed = self._with_outer(own.new, named), self._with_outer(own.replayed, named)
        return Charges(new, replayed, own.calls)

    def with_outcome(self) -> dict[str, int] | None:
        """Return the charges that go with the outcome, for a cluster that takes no reports."""
        if self.is_reportable or not self.version:
            return None
        report = self.report()
        totals = Counter(report.new)
        totals.update(report.replayed)
        return dict(totals)

    @property
    def _continues_from_checkpoint(self) -> bool:
        """True for a handler that skips earlier work instead of replaying it."""
        left = self._claim.handover
        return bool(self._claim.checkpoint) and (left is None or not left.journal_length)

    def _with_outer(self, totals: Mapping[str, int], named: set[str]) -> dict[str, int]:
        """Charge the workflows around the task's own for what it has spent of that one's budget,
        unless the handler has charged them by name."""
        place = self._claim.workflow
        outer = [] if place is None else [*place.limits_around]
        spent = [totals[name] for name in totals if name.endswith(BUDGET) and name not in outer]
        shared = [name for name in outer if spent and name not in named]
        return {**totals, **dict.fromkeys(shared, min(sum(spent), _MAX_AMOUNT))}


def _is_name(limit: object) -> bool:
    is_text = isinstance(limit, str) and limit.isprintable()
    return is_text and 0 < len(str(limit).encode()) <= _MAX_NAME_BYTES
