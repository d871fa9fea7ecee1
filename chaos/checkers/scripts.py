"""The checker for runs that execute shell scripts under their locks.

The evidence is the ledger, a file outside of the cluster with the scripts' lines and the
interruptions in one order. Verified, in addition to what `agents` verifies:

- No script adds a line once a later holder's script has begun, unless its worker was frozen while
  it held the lock.
- Each kind of interruption has hit a running script, and a run with frozen workers has had a stale
  token rejected. Otherwise the verdict is "unknown".

Not verified: an overlap that is shorter than the 100 ms between two lines of a script.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from chaos.checkers.agents import check_agents
from chaos.checkers.result import CheckBounds, CheckResult, judged
from chaos.histories.history import HistoryEvent, calls

Entry = Mapping[str, Any]
PLANNED = ("cancel", "step-timeout", "attempt-timeout")  # by the workload, in every run
STOPPING = (*PLANNED, "drain", "worker-kill")


@dataclass(slots=True)
class Script:
    """One execution. `first` and `last` are the positions of its lines in the ledger."""

    entry: Entry
    first: int
    last: int = 0
    has_exited: bool = False  # by itself, rather than by a signal
    interruptions: list[tuple[int, str]] = field(default_factory=list)

    def hits(self) -> set[str]:
        """Return the interruptions that it outlived, and the one that has killed it."""
        outlived = {kind for position, kind in self.interruptions if position < self.last}
        stops = [kind for _, kind in self.interruptions if kind in STOPPING]
        return outlived if self.has_exited else outlived.union(stops[:1])

    def held_until(self) -> int:
        """Return the earliest position at which its lock may have passed on. The next holder's
        worker can be frozen between that grant and the start of its script."""
        freezes = [position for position, kind in self.interruptions if kind == "freeze"]
        return min([self.last, *freezes])

    def __str__(self) -> str:
        return "{task} ({way} on {worker}, token {token})".format_map(self.entry)


def check_scripts(events: Sequence[HistoryEvent], bounds: CheckBounds) -> CheckResult:
    tasks = check_agents(events, bounds)
    read = next((one for one in calls(events) if one.invoke.f == "look-outside" and one.ok), None)
    if read is None:
        return judged(tasks.anomalies, tasks.facts, enough=False)
    ledger = check_ledger(read.result)
    facts = {**tasks.facts, **ledger.facts}
    if False in (ledger.valid, tasks.valid):
        overlaps = ledger.anomalies if ledger.valid is False else ()
        return judged([*overlaps, *tasks.anomalies], facts)
    return replace(ledger, valid=ledger.valid if tasks.valid is True else "unknown", facts=facts)


def check_ledger(ledger: Sequence[Entry]) -> CheckResult:
    """Judge a ledger, which may still be growing."""
    overlaps, excused, events = [], 0, Counter(entry["event"] for entry in ledger)
    hits = {kind: Counter[str]() for kind in PLANNED}
    hits |= {kind: Counter() for kind in (*STOPPING, "leader-kill", "freeze") if events[kind]}
    for lock, scripts in _scripts_by_lock(ledger).items():
        for place, script in enumerate(scripts):
            for kind in script.hits():
                hits[kind][script.entry["way"]] += 1
            later = min(scripts[place + 1 :], key=lambda one: one.first, default=None)
            if later is None or script.last < later.first:
                continue
            since = min(script.first, scripts[place - 1].held_until() if place else 0)
            # Of two attempts that use one token, either may be the stale one.
            stale = [script, later] if script.entry["token"] == later.entry["token"] else [script]
            if any(_was_frozen(one.entry["worker"], ledger[: later.first], since) for one in stale):
                excused += 1
            else:
                after = ", ".join(sorted(script.hits())) or "no interruption"
                overlaps.append(f"{lock}: {script} still ran when {later} had begun, after {after}")
    facts = {
        "scripts": events["begin"],
        "overlaps": len(overlaps),
        "overlaps_of_frozen_holders": excused,
        "stale_tokens_rejected": events["rejected"],
        **{f"hit_by_{kind.replace('-', '_')}": dict(ways) for kind, ways in hits.items()},
    }
    gaps = [f"no {kind} hit a running script: raise --duration" for kind in hits if not hits[kind]]
    if events["freeze"] and not events["rejected"]:
        gaps.append("no stale token was rejected: freeze one worker at a time, with --hold 6:7")
    if gaps and not overlaps:
        return CheckResult("unknown", tuple(gaps), facts)
    return judged(overlaps, facts)


def _scripts_by_lock(ledger: Sequence[Entry]) -> dict[str, list[Script]]:
    """Return each lock's scripts in the order of their tokens."""
    scripts: dict[tuple[int, int], Script] = {}
    newest: dict[str, Script] = {}
    for position, entry in enumerate(ledger):
        if "lock" in entry:
            script = scripts.setdefault((entry["token"], entry["pid"]), Script(entry, position))
            script.last, script.has_exited = position, entry["event"] in {"end", "rejected"}
            if entry["event"] == "begin":
                newest[entry["lock"]] = script
        elif entry["event"] != "healed":
            for script in newest.values():
                if entry["target"] in ("", script.entry["task"], script.entry["worker"]):
                    script.interruptions.append((position, entry["event"]))
    ordered = sorted(scripts.values(), key=lambda one: one.entry["token"])
    return {lock: [one for one in ordered if one.entry["lock"] == lock] for lock in newest}


def _was_frozen(worker: str, ledger: Sequence[Entry], since: int) -> bool:
    """Return whether the worker was frozen at any time after `since`, or still is."""
    for position in reversed(range(len(ledger))):
        if ledger[position] == {"event": "freeze", "target": worker}:
            return all(entry["event"] != "healed" for entry in ledger[position:since])
    return False
