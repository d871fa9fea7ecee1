"""The check that a restarted handler observes what it observed before."""

from __future__ import annotations

import json
import zlib
from collections import Counter
from dataclasses import dataclass, field

from agentnode.base.outcome import Done, Failed, Outcome, Restarted, Unhandled
from agentnode.base.ports import ClaimedTask
from agentnode.base.services import Observation
from agentnode.replay.journal.lease_paths import portable_bytes
from coord.common.journal_keys import DROP_KEY

_SHOWN_BYTES = 60
_ADVICE = (
    "The handler is not deterministic: read the time, random numbers and outside data in steps"
)


@dataclass(slots=True)
class HandlerRun:
    """What one run of a handler has observed. `outcome` is None if its worker crashed."""

    attempt: int
    has_checkpoint: bool
    follows_failure: bool = False
    seen: list[Observation] = field(default_factory=list)
    read: set[str] = field(default_factory=set)  # calls whose outcomes came from the journal
    outcome: Outcome | None = None

    def observe(self, one: Observation) -> None:
        """Note the outcome of a call. Of a long value, only its start and a checksum are kept."""
        if one.is_read:
            self.read.add(one.call)
            return
        if isinstance(one.outcome, bytes):
            value = portable_bytes(one.outcome)  # each execution has its workspaces elsewhere
            if len(value) > _SHOWN_BYTES:
                value = b"%b... (%08x)" % (value[:_SHOWN_BYTES], zlib.crc32(value))
            one = one._replace(outcome=value)
        self.seen.append(one)


class Replays:
    """The runs of all handlers in a cluster."""

    def __init__(self) -> None:
        self._runs: dict[str, list[HandlerRun]] = {}

    def begin(self, claim: ClaimedTask) -> HandlerRun:
        """Return the record of a run that starts."""
        run = HandlerRun(claim.attempt - claim.lost_leases, bool(claim.checkpoint))
        run.follows_failure = _follows_failure(claim)
        self._runs.setdefault(f"{claim.task_id} ({claim.type})", []).append(run)
        return run

    def parked(self) -> str:
        """Describe a task whose last run was parked because its replay differs, or return ""."""
        for task, (*_, last) in self._runs.items():
            if isinstance(last.outcome, Unhandled) and last.outcome.changed:
                return f"Task {task} was parked: {last.outcome.reason}"
        return ""

    def check(self) -> None:
        """Raise AssertionError if a run has observed something else than those before it."""
        for task, runs in self._runs.items():
            expected: list[Observation] = []
            for before, run in zip([runs[0], *runs], runs, strict=False):
                if run.has_checkpoint:
                    expected = []  # the handler may skip what its checkpoint covers
                elif isinstance(before.outcome, Restarted) and before is not run:
                    expected = []
                elif (
                    run.attempt != before.attempt
                    or run.follows_failure
                    or isinstance(before.outcome, Failed)
                ):
                    expected = _before_any_failure(expected)
                expected = [one for one in expected if one.call not in run.read]
                if problem := _difference(expected, run):
                    raise AssertionError(f"after a restart, task {task} {problem}. {_ADVICE}")
                expected = max(run.seen, expected, key=len)


def _follows_failure(claim: ClaimedTask) -> bool:
    """Return whether the journal ends with a failed attempt. Its worker may have crashed before it
    reported the failure, so the number of the attempt does not show this."""
    entries = claim.handover.journal if claim.handover else ()
    last = next((entry for entry in reversed(entries) if entry.fencing_token), None)
    if last is None or not last.stored_key.startswith(DROP_KEY):
        return False
    return bool(json.loads(last.outcome)["attempt_failed"])


def _before_any_failure(seen: list[Observation]) -> list[Observation]:
    """Return the part that a retry is certain to observe again."""
    ends = (at for at, one in enumerate(seen) if isinstance(one.outcome, str) or one.cleanup)
    return seen[: next(ends, len(seen))]


def _difference(expected: list[Observation], run: HandlerRun) -> str:
    """Compare the handler's own calls in order. Other branches may await things that are not
    durable, so their calls only have to be there in the end."""
    before, now = ([_text(one) for one in seen if not one.branch] for seen in (expected, run.seen))
    for old, new in zip(before, now, strict=False):
        if old != new:
            return f"observed {new} in place of {old}"
    missing = Counter(map(_text, expected)) - Counter(map(_text, run.seen))
    if missing and isinstance(run.outcome, Done):
        return f"returned without observing {next(iter(missing))} again"
    return ""


def _text(one: Observation) -> str:
    if isinstance(one.outcome, str):
        return f"{one.outcome} from {one.call}"
    return f"{one.outcome.decode('utf-8', 'backslashreplace') or 'the end'} from {one.call}"
