"""What a deploy would do with one unfinished run."""

from __future__ import annotations

from typing import Any, Literal, NamedTuple

from agentnode.base.outcome import Failed, Unhandled
from agentnode.handler.registry import Registry
from agentnode.offline.attempt import Attempt, attempt
from agentnode.offline.workspaces import conflict_in
from agentnode.replay.execution.dry_run import DryRun
from agentnode.replay.journal.call import Kind
from agentnode.replay.journal.lease_paths import portable
from agentnode.replay.strict.dry_run import StrictDryRun
from coord.client import Client
from coord.client.runs.locks import open_blocks
from coord.client.runs.recordings import Recording

Verdict = Literal["continue", "behind", "parked", "failed", "unhandled", "undecided", "skipped"]


class Preview(NamedTuple):
    """A verdict, and its cause unless the run continues. `note` is what a worker would record if it
    parked the run for a change of its calls. `doubt` is why even unchanged code may park it.
    """

    verdict: Verdict
    cause: str = ""
    note: dict[str, Any] | None = None
    doubt: str = ""


async def preview(
    registry: Registry, recording: Recording, client: Client | None, timeout_s: float | None = None
) -> Preview:
    """Return what a worker with this code would do when it next gets the run."""
    claim = recording.claim
    handler = registry.find(claim.type, claim.queue)
    if handler is None:
        return Preview("unhandled", no_handler(claim.type))
    made = await attempt(handler, recording, client, previews=True, timeout_s=timeout_s)
    found, run, doubt = _judged(made), made.run, _lost_lock(recording)
    if found.verdict in ("continue", "undecided") and (conflict := await conflict_in(run, client)):
        run.note_change(str(conflict), conflict.entry)
        return Preview("parked", str(conflict), run.note_of(), doubt)
    if found.verdict == "continue" and doubt:
        return Preview("undecided", doubt)
    return found._replace(doubt=doubt)


def _lost_lock(recording: Recording) -> str:
    """Only the next claim decides whether a run gets such a lock back."""
    left = recording.claim.handover
    held = dict(left.locks) if left else {}
    blocks = open_blocks(recording.journal)
    name = next((name for block, name in blocks.items() if block not in held), "")
    return name and (
        f"it no longer holds lock {name!r}, and is parked if another holder has had it since"
    )


def no_handler(task_type: str) -> str:
    """Return the cause for a task that the code cannot run."""
    return f"no handler has the name or alias {task_type!r}"


def _judged(made: Attempt) -> Preview:
    run, outcome = made.run, made.outcome
    if made.obstacle:
        return Preview("undecided", made.obstacle)
    if isinstance(outcome, Unhandled) and outcome.delay_ms:  # a worker would replay it again
        return Preview("undecided", outcome.reason)
    if isinstance(outcome, Unhandled):
        return Preview("parked", outcome.reason, run.note_of())
    if run.may_park or (run.unrecorded and not run.is_suspended):
        return Preview("undecided", _why_undecided(run))
    if isinstance(outcome, Failed):
        return Preview("failed", portable(outcome.error).partition("\n")[0])
    doubt = next(filter(None, (why() for why in run.doubts)), "")
    return Preview("undecided" if doubt else "continue", doubt)


def _why_undecided(run: DryRun) -> str:
    if isinstance(run, StrictDryRun):
        if (one := next(filter(run.encloses_records, run.unrecorded), None)) is not None:
            return f"{one} has not finished, and only running it shows whether it repeats its calls"
        return f"{next(run.unreached(), 'a record')} is unreached while an unrecorded call is open"
    for one in run.unrecorded:
        if one.visit is not None and one.visit.rivals:
            return (
                f"{one} has other arguments in unchanged code. It will run again, and the run is"
                " parked if its outcome differs"
            )
    first = min(run.unrecorded, key=lambda one: one.call.kind is Kind.WAIT)
    text = f"{first} is not recorded, and comes before the run's last commitment"
    if first.visit is not None and first.visit.has_skipped():
        text += f". The run is parked if step {first.visit.skipped[-1].function!r} does not follow"
    return text
