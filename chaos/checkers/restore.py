"""The promises of a restore, checked against what the clients of the lost cluster were told."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from chaos.checkers.result import CheckResult, judged


@dataclass(slots=True)
class Ledger:
    """What a cluster has acknowledged. `leases` and `locks` are (name, fencing token), and `issued`
    has every revision, token and id."""

    keys: dict[str, bytes] = field(default_factory=dict)
    payloads: dict[str, bytes] = field(default_factory=dict)
    results: dict[str, bytes] = field(default_factory=dict)
    leases: list[tuple[str, int]] = field(default_factory=list)
    locks: list[tuple[str, int]] = field(default_factory=list)
    issued: list[int] = field(default_factory=list)

    def data(self) -> Ledger:
        """Return a copy of what has to survive."""
        return Ledger(dict(self.keys), dict(self.payloads), dict(self.results))


@dataclass(slots=True)
class Observed:
    """What a restored cluster showed. `found` has its keys, its results, the payloads of its
    unfinished tasks, and what it issued."""

    found: Ledger = field(default_factory=Ledger)
    accepted_tokens: list[tuple[str, int]] = field(default_factory=list)
    claimed_on_hold: list[str] = field(default_factory=list)
    used_attempts: list[str] = field(default_factory=list)


def check_restore(promised: Ledger, old: Ledger, seen: Observed) -> CheckResult:
    """`promised` was acknowledged before the backup began, and `old` before the clusters were
    destroyed."""
    facts = {
        "keys": len(promised.keys),
        "tasks": len(promised.payloads),
        "results": len(promised.results),
        "old_tokens": len(old.leases) + len(old.locks),
    }
    return judged(list(_anomalies(promised, old, seen)), facts, enough=all(facts.values()))


def _anomalies(promised: Ledger, old: Ledger, seen: Observed) -> Iterator[str]:
    """Yield one line for each kind of broken promise, with its first case."""
    found, highest = seen.found, max(old.issued, default=0)
    unfinished = {k: v for k, v in promised.payloads.items() if k not in found.results}
    cases: dict[str, list[object]] = {
        "keys lost or changed": _differing(promised.keys, found.keys),
        "tasks lost or changed": _differing(unfinished, found.payloads),
        "results lost or changed": _differing(promised.results, found.results),
        "old fencing tokens accepted": [*seen.accepted_tokens],
        f"numbers issued that are not above {highest}": [n for n in found.issued if n <= highest],
        "tasks assigned on hold": [*seen.claimed_on_hold],
        "tasks that used up an attempt": [*seen.used_attempts],
    }
    for what, broken in cases.items():
        if broken:
            yield f"{what}: {len(broken)}, the first is {broken[0]}"


def _differing(promised: dict[str, bytes], found: dict[str, bytes]) -> list[object]:
    return [name for name, value in promised.items() if found.get(name) != value]
