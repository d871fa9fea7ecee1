"""What one run of a handler has charged (`ctx.charge`), as running totals.

A step runs only if the journal has no outcome for it, so a charge inside a step is always new. Code
outside steps runs again whenever the handler restarts, so the cluster counts those charges once for
each attempt.

The totals include the charges of billed model calls. A report has exactly those of its own and of
earlier calls, so the cluster can tell them from the handler's other charges."""

from __future__ import annotations

import threading
from collections.abc import Mapping
from contextvars import ContextVar
from typing import Final, Protocol

from agentnode.base.model_calls import Call, PendingCalls, billed_charges
from agentnode.base.ports import Charges, ClaimedTask

BUDGET: Final = "/budget"
"""The end of the name of a limit that holds the budget of a workflow."""


# The cluster's bounds. It takes 32 names, which leaves 8 for the budgets of enclosing workflows.
MAX_NAMES: Final = 24
_MAX_NAME_BYTES: Final = 256
_MAX_AMOUNT: Final = (1 << 53) - 1

knows_its_step: ContextVar[bool] = ContextVar("knows_its_step", default=False)
"""True in a handler and in whatever inherits its context variables. A thread pool does not."""

metered_budgets: Final[set[str]] = set()
"""The budgets of this process's metered clients, up to about `MAX_METERED_BUDGETS`."""
MAX_METERED_BUDGETS: Final = 1_024


class Block(Protocol):
    """An open `ctx.limit` block."""

    is_returning: bool  # a request that settles it is on its way to the cluster

    @property
    def is_paid(self) -> bool:
        """True if the block owes nothing, should its lease end now."""


class Spending:
    """The totals of one lease. Any thread may use them. `version` rises with each change, and
    `reported` is the version that the cluster or, in a handler process, the worker has."""

    def __init__(self, claim: ClaimedTask) -> None:
        self.version = self.reported = 0
        self.closed = False  # the task is suspended, so its handler is only unwinding
        self.warned: set[str] = set()
        self.checked: set[str] = set()  # names of which the cluster has said whether they count
        self._claim = claim
        self._lock = threading.RLock()
        self._new: dict[str, int] = {}
        self._replayed: dict[str, int] = {}
        self._pending: PendingCalls | None = None
        self._requests = 0
        # ---- see `coord.core.tasks.attempts.itemized`
        self._blocks: dict[int, Block] = {}
        self._paid: set[int] = set()
        self._paid_version = 0

    @property
    def is_unreported(self) -> bool:
        """True while the totals have changed since the last report, or model calls are pending."""
        if self._blocks:
            self._review_blocks()
        return self.version > self.reported or bool(self._pending and self._pending.calls)

    @property
    def has_unsent_calls(self) -> bool:
        """True if a model call is not on its way to the cluster yet."""
        return self._pending is not None and self._pending.has_unsent

    @property
    def has_unsent_start(self) -> bool:
        """True if the start of a model request is not on its way to the cluster yet."""
        return self._pending is not None and self._pending.has_unsent_start

    @property
    def has_called_a_model(self) -> bool:
        """True if a model request has been sent under this lease, or a call has been recorded."""
        return self._pending is not None

    def open_block(self, number: int, block: Block) -> None:
        """Have reports say whether a block has paid, until `close_block`."""
        with self._lock:
            self._blocks[number] = block

    def close_block(self, number: int) -> None:
        """Leave a block that the cluster has settled out of further reports."""
        with self._lock:
            self._blocks.pop(number, None)
            self._paid.discard(number)

    def is_listed_as_paid(self, number: int) -> bool:
        """Return whether the cluster may have been told that a block has paid."""
        return number in self._paid

    def _review_blocks(self, *, is_reporting: bool = False) -> None:
        """Update the list of paid blocks. One that is being returned is not worth a report."""
        with self._lock:
            paid = {number for number, block in self._blocks.items() if block.is_paid}
            changed = [self._blocks[number] for number in paid ^ self._paid]
            is_due = not all(block.is_returning for block in changed)
            if not self.closed and (is_due or (changed and is_reporting)):
                self._paid, self._paid_version = paid, self._paid_version + 1
                self.version += is_due

    def new_request(self) -> int:
        """Return the number for a model request."""
        with self._lock:
            self._requests += 1
            return self._requests

    def add(self, limit: str, amount: int, *, in_step: bool) -> bool:
        """Add a charge. Return False if the cluster could not take one of this name."""
        with self._lock:
            if not self.acceptable({limit: amount}):
                return False
            if not self.closed:
                self._raise_totals({limit: amount}, replayed=self._is_replayed(in_step=in_step))
        return True

    def acceptable(self, charges: Mapping[str, int]) -> dict[str, int]:
        """Return those of these charges that the cluster could take, within its bounds."""
        with self._lock:
            names = self._new.keys() | self._replayed.keys()
        accepted = {}
        for name, amount in charges.items():
            if _is_name(name) and (name in names or len(names) < MAX_NAMES):
                names.add(name)
                accepted[name] = max(0, min(amount, _MAX_AMOUNT))
        return accepted

    def add_call(self, call: Call, *, in_step: bool) -> bool:
        """Add a model call, with its charges. Return False if too many are waiting to be reported.
        A `request` was really sent, so it counts even while the handler is unwinding."""
        if self.closed and not call.get("request"):
            return True
        replayed = self._is_replayed(in_step=in_step)
        with self._lock:
            self._raise_totals(self.acceptable(billed_charges(call)), replayed=replayed)
            return self._queue({**call, "replayed": replayed})

    def _is_replayed(self, *, in_step: bool) -> bool:
        return not (in_step or self._continues_from_checkpoint)

    def _raise_totals(self, charges: Mapping[str, int], *, replayed: bool) -> None:
        totals = self._replayed if replayed else self._new
        for name, amount in charges.items():
            totals[name] = min(totals.get(name, 0) + amount, _MAX_AMOUNT)
            self.version += 1

    def _queue(self, call: Call) -> bool:
        if self._claim.task_id == "local":  # a direct call reports nothing
            return True
        self._pending = self._pending or PendingCalls()
        return self._pending.add(call)

    def acknowledge(self, report: Charges) -> None:
        """Leave the model calls of this report out of further ones."""
        if self._pending is not None:
            with self._lock:
                self._pending.acknowledge(report.calls)

    def own(self) -> Charges:
        """Return the totals under the names that the handler has used."""
        with self._lock:
            if self._blocks:
                self._review_blocks(is_reporting=True)
            paid = sorted(self._paid), self._paid_version
            if (pending := self._pending) is None:
                return Charges(dict(self._new), dict(self._replayed), (), *paid)
            return Charges(
                _without(self._new, pending.charges_after_report(replayed=False)),
                _without(self._replayed, pending.charges_after_report(replayed=True)),
                pending.next_report(),
                *paid,
            )

    def adopt(self, totals: Charges) -> None:
        """Take over the totals of the process that runs the handler."""
        with self._lock:
            if self.closed:
                for call in totals.calls:
                    self.add_call(call, in_step=not call["replayed"])
                return
            self._new, self._replayed = dict(totals.new), dict(totals.replayed)
            self._paid, self._paid_version = set(totals.paid_uses), totals.paid_uses_version
            self.version += 1
            for call in totals.calls:
                self._queue(call)

    def report(self) -> Charges:
        """Return the totals for the cluster."""
        own = self.own()
        named = own.new.keys() | own.replayed.keys()
        new, replayed = self._with_outer(own.new, named), self._with_outer(own.replayed, named)
        calls = [
            {**call, "charges": self._with_outer(charges, named | charges.keys())}
            if (charges := call.get("charges"))
            else call
            for call in own.calls
        ]
        return Charges(new, replayed, calls, own.paid_uses, own.paid_uses_version)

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


def _without(totals: Mapping[str, int], later: Mapping[str, int]) -> dict[str, int]:
    return {name: max(0, total - later.get(name, 0)) for name, total in totals.items()}


def _is_name(limit: object) -> bool:
    is_text = isinstance(limit, str) and limit.isprintable()
    return is_text and 0 < len(str(limit).encode()) <= _MAX_NAME_BYTES
