"""The results of `replay` and `check`, as lines of text and as JSON."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator, Sequence
from dataclasses import asdict
from typing import Any, Final, get_args

from agentnode.base.ports import JournalEntry, JournalState
from agentnode.offline.check import PINNED, Group, Report, Runs
from agentnode.offline.compare import Replayed
from agentnode.offline.preview import Verdict
from agentnode.offline.workspaces import Restored
from coord.client import CoordError
from coord.client.journal_types import summary_of
from coord.client.runs.recordings import Recording
from coord.client.tasks.parked import change_json, errors_json, preview_lines
from coord.common.advice import command_line
from coord.common.escapes import escape_line
from coord.common.journal_keys import CANCELLED_HINT, FAILED_HINT, RESTART_HINT
from coord.common.terminal.text import counted

_SHOWN_CALLS: Final = 30
_SHOWN_IDS: Final = 5
_SHOWN_CHARS: Final = 60
_WORDS: Final[dict[Verdict, str]] = {
    "continue": "would continue",
    "behind": "would stay on an earlier release, if workers pin releases",
    "parked": "would be parked",
    "failed": "would fail",
    "unhandled": "would have no handler",
    "undecided": "undecided",
    "skipped": "skipped",
}


def replay_text(recording: Recording, found: Replayed, files: Sequence[Restored] = ()) -> str:
    """Return the last calls of a replay, how it has ended, and where its files are."""
    return "\n".join(map(escape_line, [*_replay_lines(recording, found), *map(_files_line, files)]))


def _files_line(one: Restored) -> str:
    subject = f"Files of workspace {one.workspace!r}" if one.workspace else "Files"
    if not one.path:
        return f"{subject} not restored: {one.note}"
    point = f"before entry {one.before}" if one.before else "where the journal ends"
    return f"{subject} {point}: {one.path}" + (f" ({one.note})" if one.note else "")


def _replay_lines(recording: Recording, found: Replayed) -> Iterator[str]:
    claim, calls = recording.claim, found.calls
    yield f"{claim.task_id} ({claim.type or claim.queue}, {recording.state})"
    if len(calls) > _SHOWN_CALLS:
        yield f"   ... {counted(len(calls) - _SHOWN_CALLS, 'earlier call')}"
    for call, entry in calls[-_SHOWN_CALLS:]:
        yield f"{entry.number:>5}  {call}  {_outcome(entry)}".rstrip()
    if found.difference is not None:
        yield from f"Difference: {found.difference.reason}".split("\n")
        yield from (f"  {line}" for line in found.difference.diff)
        return
    yield from f"Match: the code replays {counted(len(calls), 'call')} and {found.ending}".split(
        "\n"
    )
    is_turn = any(one.hint == RESTART_HINT for one in recording.journal[:1])
    if is_turn and recording.state != "restarted":
        yield "This is only the latest turn. For the one before it, pass --turns-back 1."


def _outcome(entry: JournalEntry) -> str:
    text = entry.outcome[: 4 * _SHOWN_CHARS].decode(errors="replace").removeprefix("\0")
    if entry.hint.startswith(FAILED_HINT):
        with contextlib.suppress(ValueError, LookupError, TypeError, AttributeError):
            text = f"raised {summary_of(json.loads(entry.outcome))}"
    elif entry.hint.startswith(CANCELLED_HINT):
        text = "cancelled"
    elif entry.state is JournalState.TIMED_OUT:
        text = "timed out"
    return text if len(text) <= _SHOWN_CHARS else f"{text[:_SHOWN_CHARS]}..."


def replay_json(
    recording: Recording, found: Replayed, files: Sequence[Restored] = ()
) -> dict[str, Any]:
    """Return the result of a replay for programs."""
    return {
        "task_id": recording.claim.task_id,
        "type": recording.claim.type,
        "state": recording.state,
        "matches": found.difference is None,
        "calls": [{"entry": entry.number, "call": call} for call, entry in found.calls],
        "difference": found.difference and found.difference._asdict(),
        "ending": found.ending,
        "not_called": [],  # scripts may read it; a call that is left out is a difference
        **({"files": [one._asdict() for one in files]} if files else {}),
    }


def check_text(report: Report, queues: Sequence[str], module: str) -> str:
    """Return the counts of a check, each with its causes."""
    lines = [f"Checked {_checked(report, 'run')} in {', '.join(queues)}."]
    has_only_skipped = 0 < report.counts["skipped"] == report.counts.total()
    lines += _verdict_lines(report, always=() if has_only_skipped else ("continue", "parked"))
    lines += [
        f"Fitting this code: {counts['continue']:,} of {counted(counts.total(), 'run')} of {name}."
        for name, counts in report.moved.items()
    ]
    if report.dead.counts:
        lines.append(f"Also checked {_checked(report.dead, 'dead run')}. After a retry:")
        lines += _verdict_lines(report.dead)
    groups = [*_sorted(report), *_sorted(report.dead)]
    lines += [f"Error: {one}" for one in (*report.held_back, *report.errors)]
    lines += [f"Warning: {one}" for one in report.warnings]
    replayed = (one for one in groups if one.verdict not in ("skipped", "unhandled"))
    if first := next((one for one in replayed if not one.cause.startswith(PINNED)), None):
        replay = command_line("agentnode replay", module, first.task_ids[0])
        lines.append(f"To see a difference, run: {replay}")
    return "\n".join(map(escape_line, lines))


def _checked(runs: Runs, noun: str) -> str:
    total, skipped = runs.counts.total(), runs.counts["skipped"]
    return f"{total - skipped:,} of {counted(total, noun)}" if skipped else counted(total, noun)


def _verdict_lines(runs: Runs, always: Sequence[Verdict] = ()) -> Iterator[str]:
    groups = _sorted(runs)
    for verdict, words in _WORDS.items():
        if runs.counts[verdict] or verdict in always:
            yield f"{runs.counts[verdict]} {words}"
        for one in (one for one in groups if one.verdict == verdict):
            yield f"  {len(one.task_ids)} x {one.type}: {' '.join(one.cause.split())}"
            yield f"      {_some(one.task_ids)}"


def _runs_json(runs: Runs) -> dict[str, Any]:
    return {
        "checked": runs.counts.total(),
        **{
            verdict: runs.counts[verdict]
            for verdict in get_args(Verdict)
            if verdict != "behind" or runs.counts[verdict]
        },
        "causes": [asdict(one) for one in _sorted(runs)],
    }


def check_json(report: Report, queues: Sequence[str]) -> dict[str, Any]:
    """Return the result of a check for programs."""
    return {
        "queues": list(queues),
        **_runs_json(report),
        "dead": _runs_json(report.dead),
        **({"moved": report.moved} if report.moved else {}),
        "held_back": report.held_back,
        "errors": report.errors,
        "warnings": report.warnings,
    }


def keep_preview(report: Report) -> str:
    """Return what --keep would do, as `coord task resolve` shows it."""
    changes = [change for plan in report.plans.values() for change in plan.changes]
    lines = preview_lines(changes, rerun=False)
    if report.excluded:
        task_id, why = next(iter(report.excluded.items()))
        lines.append(
            f"{counted(len(report.excluded), 'task')} excluded; for example, {task_id}: {why}"
        )
    lines.append(f"{counted(len(report.plans), 'task')} to resolve")
    return "\n".join(map(escape_line, lines))


def keep_text(report: Report, failed: dict[str, CoordError], *, dry_run: bool) -> str:
    """Return how the decisions have ended."""
    if dry_run:
        return "dry run: nothing was changed"
    done = f"{counted(len(report.plans) - len(failed), 'task')} resolved"
    return "\n".join(map(escape_line, [*map(str, failed.values()), done]))


def keep_json(report: Report, failed: dict[str, CoordError], *, dry_run: bool) -> dict[str, Any]:
    """Return the preview and the result for programs, in the form of `coord task resolve`."""
    return {
        "action": "keep",
        "dry_run": dry_run,
        "count": len(report.plans),
        "tasks": [change_json(one) for plan in report.plans.values() for one in plan.changes],
        "excluded": [
            {"id": task_id, "reason": "TASK_NOT_RESOLVABLE", "message": why}
            for task_id, why in report.excluded.items()
        ],
        "changed": 0 if dry_run else len(report.plans) - len(failed),
        "failures": errors_json(failed),
    }


def _sorted(runs: Runs) -> list[Group]:
    order = list(_WORDS)
    return sorted(runs.groups.values(), key=lambda o: (order.index(o.verdict), -len(o.task_ids)))


def _some(names: Sequence[str]) -> str:
    more = len(names) - _SHOWN_IDS
    return ", ".join(names[:_SHOWN_IDS]) + (f" and {more} more" if more > 0 else "")
