"""What a deploy would do with one unfinished run."""

from __future__ import annotations

from typing import Any, Literal, NamedTuple

from agentnode.base.outcome import Failed, Unhandled
from agentnode.handler.registry import Registry
from agentnode.offline.attempt import Attempt, attempt
from agentnode.offline.workspaces import conflict_in
from agentnode.replay.journal.lease_paths import portable
from agentnode.replay.reader.rules import ReaderRules
from coord.client import Client
from coord.client.runs.locks import open_blocks
from coord.client.runs.recordings import Recording

Verdict = Literal["continue", "behind", "parked", "failed", "unhandled", "undecided", "skipped"]


class Preview(NamedTuple):
    """A verdict, and its cause unless the run continues. `note` is what a worker would record if it
    parked the run for a change of its calls. `doubt` is why even unchanged code may park it.
    `shared_keys` are those under which several steps of an old run got one outcome."""

    verdict: Verdict
    cause: str = ""
    note: dict[str, Any] | None = None
    doubt: str = ""
    shared_keys: frozenset[str] = frozenset()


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
        run.rules.parking.note_change(str(conflict), conflict.entry)
        return Preview("parked", str(conflict), run.rules.parking.note_of(), doubt)
    keys = frozenset(run.rules.keys.reused if isinstance(run.rules, ReaderRules) else ())
    if found.verdict == "continue" and doubt:
        return Preview("undecided", doubt, shared_keys=keys)
    return found._replace(doubt=doubt, shared_keys=keys)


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
        return Preview("parked", outcome.reason, run.rules.parking.note_of())
    if run.may_park or (run.unrecorded and not run.is_suspended):
        return Preview("undecided", run.why_undecided())
    if isinstance(outcome, Failed):
        return Preview("failed", portable(outcome.error).partition("\n")[0])
    doubt = next(filter(None, (why() for why in run.doubts)), "")
    return Preview("undecided" if doubt else "continue", doubt)
