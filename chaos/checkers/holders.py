"""The checks of long-lived clients: their own ledger against the store.

The clients' code writes the ledger from what its calls return or raise. It never looks at the
state of the client library.

Verified: in the end, the store has exactly the grants and the number of waiters that the ledger
has, for locks, semaphores, elections, barriers and groups. No call gets a final rejection, such as
LEVEL_TOO_LOW, because the clients make only valid calls.

Not verified: how soon a leftover is removed, and a leftover that expires by itself before the end.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from chaos.checkers.result import CheckResult, judged
from coord.client import CoordError, LockInfo, ResourceExhaustedError
from coord.common.terminal.text import counted

_FAILURES_SHOWN = 3


class Resource(NamedTuple):
    """A lock, semaphore, election, barrier or group."""

    kind: str
    name: str

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"


@dataclass(slots=True)
class Ledger:
    """What the clients' code holds and waits for, and how its calls have ended."""

    tokens: dict[Resource, int] = field(default_factory=dict)
    waiting: Counter[Resource] = field(default_factory=Counter)
    failures: dict[Resource, list[str]] = field(default_factory=lambda: defaultdict(list))
    rejections: list[str] = field(default_factory=list)
    calls: int = 0
    failed: int = 0
    cancelled: int = 0

    def note_error(self, resource: Resource, call: str, at_s: float, error: CoordError) -> None:
        self.failed += 1
        line = f"{call} failed with {error.reason} at {at_s:.1f} s"
        self.failures[resource].append(line)
        if not _faults_explain(error):
            self.rejections.append(f"{resource}: {line}: {error.message}")

    def note_cancellation(self, resource: Resource, call: str, at_s: float) -> None:
        self.cancelled += 1
        self.failures[resource].append(f"{call} was cancelled at {at_s:.1f} s")


def _faults_explain(error: CoordError) -> bool:
    """Return whether an outage or a full disk can cause this error in a valid call."""
    return error.retryable or not error.definite or isinstance(error, ResourceExhaustedError)


def check_holders(ledger: Ledger, listed: Iterable[LockInfo]) -> CheckResult:
    """Compare the ledger with everything that the store lists for the clients' names."""
    stored = {Resource(one.kind, one.name): one for one in listed}
    lines = []
    for resource in sorted({*stored, *ledger.tokens, *ledger.waiting}):
        failures = ", ".join(ledger.failures.get(resource, [])[-_FAILURES_SHOWN:])
        after = f" ({failures})" if failures else ""
        differences = _differences(ledger, resource, stored.get(resource))
        lines += [f"{resource}: {difference}{after}" for difference in differences]
    facts = {
        "held": len(ledger.tokens),
        "waiting": ledger.waiting.total(),
        "differences": len(lines),
    }
    return judged(lines, facts)


def _differences(ledger: Ledger, resource: Resource, stored: LockInfo | None) -> Iterator[str]:
    token = ledger.tokens.get(resource)
    holders = stored.holders if stored else ()
    for one in holders:
        if one.fencing_token != token:
            yield f"the store has a grant for {one.holder}, whose code does not hold it"
    if token is not None and all(one.fencing_token != token for one in holders):
        yield f"a client holds token {token}, but the store has no such grant"
    queued = stored.waiter_count if stored else 0
    if queued != (waiting := ledger.waiting[resource]):
        yield f"the store has {counted(queued, 'waiter')}, but the clients have {waiting}"


def check_rejections(ledger: Ledger) -> CheckResult:
    facts = {"calls": ledger.calls, "failed": ledger.failed, "cancelled": ledger.cancelled}
    return judged(ledger.rejections, facts)
