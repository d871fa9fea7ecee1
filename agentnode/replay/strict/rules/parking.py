"""The part of a strict run that stops a replay which does not reach its records."""

from __future__ import annotations

import contextlib
import json
import random
import weakref
from collections.abc import Callable
from typing import Any, Final

from agentnode.base.outcome import Done, Failed, Outcome, Restarted, Unhandled, bounded
from agentnode.base.ports import JournalEntry, JournalState, JournalWrite
from agentnode.errors import PermanentError, TaskCancelledError, TaskSuspended
from agentnode.replay.execution.branches import Branches
from agentnode.replay.execution.rules import Parking
from agentnode.replay.execution.run import Run
from agentnode.replay.strict import reasons
from agentnode.replay.strict.answers import Answers
from agentnode.replay.strict.edits import Edits
from agentnode.replay.strict.gate import Gate
from agentnode.replay.strict.judge import Difference, Record
from agentnode.replay.strict.reasons import Change
from agentnode.replay.strict.records import Past, Remark, Stored, is_follow_up
from agentnode.replay.strict.revoking import Revocations
from coord.common.causes import ReturnCause
from coord.common.journal_keys import PARKED_KEY
from coord.common.released_messages import HANDLER_RAISES

_MAX_STALLS: Final = 6  # for one record, after which the run parks
_STALL: Final = (
    "because a branch kept awaiting something other than a durable call, or a timeout fired first."
    " If the code has changed, or allows less concurrency, roll back. Otherwise move that wait into"
    " a step"
)
_ALSO_SKIPS: Final = (
    ". The code also skips {}, and --rerun would discard that decision, even a rejection. If the"
    " run still needs it, roll back before the rerun"
)


class StrictParking(Parking):
    """Owns the gate, which calls `differs` or `stalls` when no branch can continue."""

    def __init__(self, run: Run, branches: Branches, past: Past, answers: Answers) -> None:
        self._run, self._answers = run, answers
        self.gate = Gate(run, branches, past, weakref.proxy(self))
        self.revocations = Revocations((), "")
        self.edits: Edits | None = None  # if the run's source is checked
        self.change: Change | None = None
        self._stalled: Record | None = None
        self.is_retry = False  # the handler has repeated a call that had failed
        self.has_result = False  # it has returned, and reached every record

    @property
    def has_records(self) -> bool:
        return any(self.gate.past.records.values())

    @property
    def is_parked(self) -> bool:
        return self.change is not None or self._stalled is not None

    def is_kept(self, reason: str) -> bool:
        return reason in self.gate.past.kept_reasons

    def was_parked(self, reason: str) -> bool:
        return (self.gate.past.parked or {}).get("reason") == reason

    def note_change(
        self,
        reason: str,
        entry: JournalEntry | None = None,
        cause: ReturnCause = ReturnCause.CHANGED_CODE,
    ) -> None:
        self.note(Change(reason, cause=cause), entry)

    def note(self, change: Change, entry: JournalEntry | None) -> None:
        """Do the same for a change that is already described."""
        records = (one for scope in self.gate.past.records.values() for one in scope)
        first = next((one for one in records if entry and one.number == entry.number), None)
        self.change = self.change or change._replace(first=first)

    def differs(self, difference: Difference) -> None:
        change = reasons.change_of(self._run, difference, is_retry=self.is_retry)
        if self.edits is not None:  # the difference shows the operator that the handler has changed
            change = change._replace(edits=tuple(self.edits.of_handler))
        self.halt(change)

    def edited(self) -> Change | None:
        """Return the change of the source that the replay has found so far, if any."""
        if self.edits is None or not self.edits.found:
            return None
        return Change(self.edits.reason(), edits=tuple(sorted(self.edits.found)))

    def stalls(self, record: Record) -> None:
        assert isinstance(record, Stored)
        if self.gate.past.stalls[record.id] < _MAX_STALLS:
            self._stalled = self._stalled or record
            self.halt(None)
            return
        reason = (
            f"{_MAX_STALLS + 1} replays have not reached {record}, {_STALL}."
            " --keep lets the handler observe the recorded outcomes in another order"
        )
        self.halt(Change(reason, record, is_about_order=True))

    def halt(self, change: Change | None) -> None:
        if not self._run.is_suspended:
            self.change = self.change or change
            self._run.park_soon()

    def stop(self, error: Callable[[], BaseException]) -> None:
        self.gate.close(None if self.has_result and not self.is_parked else error)

    async def check_outcome(self, outcome: Outcome) -> None:
        if not self._run.is_recording:
            return
        if isinstance(outcome, Done | Restarted):
            self._run.unwind = lambda: None
            with contextlib.suppress(TaskSuspended, TaskCancelledError, PermanentError):
                await self.gate.finish()
                self.has_result = True
        elif isinstance(outcome, Failed):
            self._check_failure(outcome)

    def _check_failure(self, outcome: Failed) -> None:
        """An exception that is not recorded may pass. But the task must not die on a path that the
        run did not take."""
        claim, judge = self._run.held.claim, self.gate.judge_of("")
        unreached = [] if judge is None else list(judge.unreached())
        is_last = claim.attempt - claim.lost_leases >= claim.max_attempts or not outcome.retryable
        if self._run.raised.escaped is not None and not self._answers.unanswered:
            is_last |= any(self._answers.final_causes(self._run.raised.escaped))
        is_recorded = self._run.raised.escaped is not None and bool(
            self._run.raised.keys_in(self._run.raised.escaped)
        )
        for record in unreached:
            if (record.is_answer and is_recorded) or is_last:
                assert isinstance(record, Stored)
                raised = outcome.error.partition("\n")[0][:300]
                reason = f"{HANDLER_RAISES} {raised}, but the run had continued to {record}"
                undo = "Restore any changed setting" if self._run.is_pinned else "Roll back"
                self.change = Change(
                    f"{reason}. {undo}, or fix the code",
                    record,
                    cause=ReturnCause.HANDLER_RAISES,
                )
                return

    def note_of(self) -> dict[str, Any] | None:
        return self.change and reasons.note_of(self.change, self.gate.past, self._run)

    def _revocation(self) -> list[object] | None:
        """A replayed failure would hide a difference inside its step, and cannot take back the
        retry of a failed child."""
        past = self.gate.past
        if self.change is None or self.gate.has_continued or self._run.services.hold is not None:
            return None
        first = self.change.first
        if self.change.difference is None and first is not None and first.call is not None:
            return None  # the record was reached
        has_children = any(is_follow_up(one.address.identity) for one in past.repeats)
        is_at_top = self.change.first in past.records.get("", ())
        may_begin = self.is_retry and is_at_top and not has_children
        return self.revocations.in_place_of_parking(past, may_begin=may_begin)

    def _prefer_lost_lock(self) -> None:
        """Report a lost lock in place of a difference inside its block. Resolving the difference
        would only park the run again, whereas a rerun of the block resolves both. A skipped
        decision is reported too, because the rerun could otherwise pass a rejection unnoticed."""
        change = self.change
        if self._run.locks is None or change is None or change.first is None:
            return
        lost = self._run.locks.lost_before(change.first.number or change.first.position)
        if lost is None:
            return
        reason, request = lost
        if change.cause is ReturnCause.SKIPPED_DECISION:
            reason += _ALSO_SKIPS.format(change.first)
        self.change = None
        self.note_change(reason, request, ReturnCause.LOST_LOCK)

    async def verdict(self, outcome: Outcome) -> Unhandled | None:
        if (trial := self._revocation()) is not None:
            await self._write(self.gate.remark(Remark.REVOKED, trial))
            return Unhandled("the retry does not reach the run's records", delay_ms=1)
        if self.edits is not None and not self.is_parked:
            self.change = self.edited()
        self._prefer_lost_lock()
        if (change := self.change) and (note := self.note_of()):
            key = f"{PARKED_KEY}{self._run.held.claim.fencing_token}"
            # On a release that is only on trial, the run does not park.
            if note != self.gate.past.parked and not self._run.held.claim.release:
                await self._write(JournalWrite(JournalState.STEP, key, json.dumps(note).encode()))
            return Unhandled(bounded(change.reason), cause=change.cause)
        if (record := self._stalled) is None:
            return None
        count = self.gate.past.stalls[record.id] + 1
        scope = next(at for at, records in self.gate.past.records.items() if record in records)
        text = (
            f"it has not reached {record}, {_STALL}. This was stall {count}; the run is parked at"
            f" stall {_MAX_STALLS + 1}"
        )
        await self._write(self.gate.remark(Remark.STALLED, [record.id, scope, text]))
        # Replays that hold each other's permits must not return together.
        delay_ms = random.randint(1_000, 5_000) * count
        reason = f"the replay has waited too long for a branch to reach {record}, and will restart"
        return Unhandled(reason, delay_ms=delay_ms)

    async def _write(self, item: JournalWrite) -> None:
        with contextlib.suppress(Exception):  # the run stops even if its journal is full
            await self._run.journal.write_in_order(item)
