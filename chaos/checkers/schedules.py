"""The checker of schedules: each due time starts exactly one run, and none starts early.

A due time may lack a run only if it was outside the catch-up window. The next run then shows this,
because it started almost that late. All times are those of the leaders' wall clocks, so the check
also holds while these jump."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from chaos.checkers.result import CheckBounds, CheckResult, judged
from chaos.histories.history import HistoryEvent, calls

LOOK: Final = "look"
RUNS: Final = "runs"


class Look(NamedTuple):
    """A schedule at one moment. `handled` counts the due times before `next_ms`."""

    every_ms: int
    catch_up_ms: int
    next_ms: int
    handled: int

    @property
    def first_ms(self) -> int:
        return self.next_ms - self.handled * self.every_ms


class Run(NamedTuple):
    due_ms: int
    started_ms: int


def anomalies_of(name: str, looks: Sequence[Look], runs: Sequence[Run]) -> Iterator[str]:
    """Judge one interval schedule by its runs, which were listed after all looks."""
    every_ms, catch_up_ms, first_ms = looks[0].every_ms, looks[0].catch_up_ms, looks[0].first_ms
    for due_ms, count in Counter(run.due_ms for run in runs).items():
        if count > 1:
            yield f"{name}: the due time {due_ms} started {count} runs"
    expected_ms, end_ms = first_ms, max(look.next_ms for look in looks)
    for due_ms, started_ms in sorted(runs):
        if due_ms % every_ms or due_ms < first_ms:
            yield f"{name}: a run started for {due_ms}, which is no due time"
        elif started_ms < due_ms:
            yield f"{name}: the run of {due_ms} started {due_ms - started_ms} ms early"
        elif due_ms > expected_ms and started_ms - (due_ms - every_ms) <= catch_up_ms:
            yield f"{name}: the due time {due_ms - every_ms} started no run"
        expected_ms = max(expected_ms, due_ms + every_ms)
    if expected_ms < end_ms:
        yield f"{name}: the due time {end_ms - every_ms} started no run"
    if len({look.first_ms for look in looks}) > 1:
        yield f"{name}: its counters and its position do not add up"


def check_schedules(events: Sequence[HistoryEvent], bounds: CheckBounds) -> CheckResult:
    """Check a history of the workload `schedules`."""
    looks: defaultdict[str, list[Look]] = defaultdict(list)
    final: Mapping[str, Any] | None = None
    for call in calls(events):
        if call.ok and call.invoke.f == LOOK:
            looks[str(call.invoke.key)].append(Look(*call.result))
        elif call.ok and call.invoke.f == RUNS:
            final = call.result
    if final is None:
        return judged([], {"schedules": len(looks)}, enough=False)
    anomalies = [f"{name}: it has not caught up in the end" for name in final["behind"]]
    for name, seen in looks.items():
        anomalies += anomalies_of(name, seen, [Run(*one) for one in final["runs"].get(name, ())])
    runs = sum(map(len, final["runs"].values()))
    return judged(anomalies, {"schedules": len(looks), "runs": runs}, enough=runs > 0)
