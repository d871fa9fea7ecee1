"""The verdicts on the user's application.

A wrong outcome is invalid. A run that tested nothing, or whose load did not complete, is unknown.
"""

from __future__ import annotations

import itertools
from collections.abc import Sequence

from chaos.checkers.result import MAX_ANOMALIES, CheckResult
from chaos.histories.verdicts import Verdict
from chaos.nemeses.agents import AgentKill
from chaos.run.application import ApplicationRecord, CommandResult
from chaos.run.runner import RunRecord
from chaos.run.schedule import OUTLAST_A_LEASE
from chaos.run.survey import Activity
from chaos.testbed.commands import with_last_line

PROGRESS_WITHIN_NS = 5_000_000_000
NOT_STARTED = (126, 127)  # the shell's exit codes for a command that it cannot run or find
NO_TASK = (
    "no task completed: check that --load submits to a queue that the workers serve, and that both "
    "use COORD_ENDPOINTS and the default namespace"
)
NO_FAULT = "no fault began while a task was unfinished: make --load or --duration last longer"
NO_LEASE_LOST = (
    "no fault took a task from a worker, so no recovery was tested: keep all workers busy with "
    "--load, and if their leases are longer than the default, raise --hold"
)


def application_checks(record: RunRecord, found: ApplicationRecord) -> dict[str, CheckResult]:
    """Return the checks that ran, by name."""
    checks = {}
    if found.check is not None:
        limit = f"--check-seconds ({record.options.check_s:g} s)"
        checks["check command"] = _command("--check", found.check, False, limit, record)
    if found.load is not None:
        limit = f"--drain ({record.options.drain_s:g} s) after --duration"
        checks["load command"] = _command("--load", found.load, "unknown", limit, record)
    if record.interrupted:
        checks["run completed"] = _result("unknown", ["the run was interrupted"])
    last = found.activity[-1] if found.activity else Activity(0, 0, 0, 0, 0)
    lines = [] if last.completed else [NO_TASK]
    checks["tasks ran"] = _result("unknown", lines, completed=last.completed)
    if record.options.specs:
        hits = _faults_during_work(record, found.activity)
        lines = [] if hits else [NO_FAULT]
        if hits and not last.lost_leases and _should_cost_a_lease(record):
            lines = [NO_LEASE_LOST]
        checks["faults hit work"] = _result(
            "unknown", lines, faults=hits, lost_leases=last.lost_leases
        )
    exits = [
        with_last_line(f"{one.name} exited by itself with code {one.code}", one.last_lines)
        for one in found.exits
    ]
    checks["no worker exited"] = _result(False, exits)
    return checks | _leftovers(record, found)


def _command(
    option: str, result: CommandResult, on_error: Verdict, limit: str, record: RunRecord
) -> CheckResult:
    if result.exit_code == 0:
        return CheckResult(True)
    if result.exit_code is not None:
        line = f"{option} exited with code {result.exit_code}"
        verdict = "unknown" if result.exit_code in NOT_STARTED else on_error
        return _result(verdict, [with_last_line(line, result.last_lines)])
    why = "was interrupted" if record.interrupted else f"did not exit within {limit}"
    return _result("unknown", [with_last_line(f"{option} {why}", result.last_lines)])


def _faults_during_work(record: RunRecord, activity: Sequence[Activity]) -> int:
    """Count the faults that overlap an interval between two samples in which there was work."""
    busy = [
        (before.at_ns, after.at_ns)
        for before, after in itertools.pairwise(activity)
        if before.unfinished or after.unfinished or after.completed > before.completed
    ]
    return sum(
        any(start <= fault.end_ns and fault.start_ns <= end for start, end in busy)
        for fault in record.faults
    )


def _should_cost_a_lease(record: RunRecord) -> bool:
    """Return whether the faults were meant to move tasks. `--hold` may be shorter than a lease on
    purpose, to check that a worker survives a brief freeze or partition."""
    meant = {AgentKill.name, *(() if record.options.hold_s else OUTLAST_A_LEASE)}
    return any(name in meant for spec in record.options.specs for name, _ in spec.parts)


def _leftovers(record: RunRecord, found: ApplicationRecord) -> dict[str, CheckResult]:
    left = found.leftovers
    if left is None:
        return {"no run stuck": _result("unknown", ["the cluster did not list the runs in time"])}
    checks = {
        "no run parked": _result(False, left.parked, parked=len(left.parked)),
        "no run dead": CheckResult(
            not left.dead,
            (*left.dead, *(f"inside another run, {one}" for one in left.dead_parts))[
                :MAX_ANOMALIES
            ],
            {"dead": len(left.dead), "dead_inside_other_runs": len(left.dead_parts)},
        ),
    }
    count = len(left.unfinished)
    was_cut_short = found.load is not None and found.load.exit_code is None
    if found.is_drained and count and _was_progressing(found.activity):
        line = f"tasks were still completing after --drain ({record.options.drain_s:g} s): raise it"
        checks["no run stuck"] = _result("unknown", [line], unfinished=count)
    elif found.is_drained:
        checks["no run stuck"] = _result(False, left.unfinished, unfinished=count)
    elif count and was_cut_short and not record.interrupted:  # they may be why the load hung
        checks["no run stuck"] = _result("unknown", left.unfinished, unfinished=count)
    return checks


def _was_progressing(activity: Sequence[Activity]) -> bool:
    last = activity[-1]
    recent = (one for one in activity if one.at_ns >= last.at_ns - PROGRESS_WITHIN_NS)
    return next(recent).completed < last.completed


def _result(otherwise: Verdict, lines: Sequence[str], **facts: int) -> CheckResult:
    """Return a result that is valid if there are no `lines`."""
    return CheckResult(otherwise if lines else True, tuple(lines[:MAX_ANOMALIES]), facts)
