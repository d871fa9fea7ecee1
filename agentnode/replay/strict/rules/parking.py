"""The part of a strict run that stops a replay which does not reach its records."""

from __future__ import annotations

import contextlib
import json
import random
from collections.abc import Callable
from typing import Any, Final

from agentnode.base.outcome import (
    Done,
    Failed,
    Outcome,
    Restarted,
    Unhandled,
    bounded,
)
from agentnode.base.ports import JournalEntry, JournalState, JournalWrite
from agentnode.errors import PermanentError, TaskCancelledError, TaskSuspended
from agentnode.replay.execution.run import PARKED
from agentnode.replay.strict import parking
from agentnode.replay.strict.judge import Difference, Record
from agentnode.replay.strict.model_requests import check_request
from agentnode.replay.strict.parking import Change
from agentnode.replay.strict.records import (
    Remark,
    Stored,
    is_follow_up,
)
from agentnode.replay.strict.rules.state import RunState
from coord.client.journal_types import PARKED_KEY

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


class ParkingRules(RunState):
    @property
    def parks_on_change(self) -> bool:
        return any(self.gate.past.records.values())

    @property
    def is_parked(self) -> bool:
        return self.change is not None or self._stalled is not None

    def is_kept(self, reason: str) -> bool:
        return reason in self.gate.past.kept_reasons

    def was_parked(self, reason: str) -> bool:
        return (self.gate.past.parked or {}).get("reason") == reason

    def note_change(self, reason: str, entry: JournalEntry | None = None) -> None:
        records = (one for scope in self.gate.past.records.values() for one in scope)
        first = next((one for one in records if entry and one.number == entry.number), None)
        self.change = self.change or Change(reason, first)

    def differs(self, difference: Difference) -> None:
        self._halt(parking.change_of(self, difference, is_retry=bool(self._repeating)))

    def before_request(self, request: Any) -> None:
        reason = check_request(self, request, self._identities.application.package)
        if reason and not self.is_kept(reason):
            with self._lock:
                judge = self.gate.judge_of("")
                later = judge and (judge.next or judge.awaited())
            if isinstance(later, Stored):
                self._halt(Change(reason, later))
                raise self.suspension()

    def stalls(self, record: Record) -> None:
        assert isinstance(record, Stored)
        if self.gate.past.stalls[record.id] < _MAX_STALLS:
            self._stalled = self._stalled or record
            self._halt(None)
            return
        reason = (
            f"{_MAX_STALLS + 1} replays have not reached {record}, {_STALL}."
            " --keep lets the handler observe the recorded outcomes in another order"
        )
        self._halt(Change(reason, record, is_about_order=True))

    def _halt(self, change: Change | None) -> None:
        if not self.is_suspended:
            self.change, self._suspended_for = self.change or change, PARKED
            self.services.loop.call_soon_threadsafe(self._unwind_soon)

    def _stop(self, error: Callable[[], BaseException]) -> None:
        super()._stop(error)
        self.gate.close(None if self._has_result and not self.is_parked else error)

    async def _before_closing(self, outcome: Outcome) -> None:
        if not self.is_recording:
            return
        if isinstance(outcome, Done | Restarted):
            self._unwind = lambda: None
            with contextlib.suppress(TaskSuspended, TaskCancelledError, PermanentError):
                await self.gate.finish()
                self._has_result = True
        elif isinstance(outcome, Failed):
            self._check_failure(outcome)

    def _check_failure(self, outcome: Failed) -> None:
        """An exception that is not recorded may pass. But the task must not die on a path that the
        run did not take."""
        claim, judge = self.held.claim, self.gate.judge_of("")
        unreached = [] if judge is None else list(judge.unreached())
        is_last = claim.attempt - claim.lost_leases >= claim.max_attempts or not outcome.retryable
        if self._escaped is not None and not self._answers.unanswered:
            is_last |= any(self._answers.final_causes(self._escaped))
        is_recorded = self._escaped is not None and bool(self.raised.keys_in(self._escaped))
        for record in unreached:
            if (record.is_answer and is_recorded) or is_last:
                assert isinstance(record, Stored)
                raised = outcome.error.partition("\n")[0][:300]
                reason = f"the handler raises {raised}, but the run had continued to {record}"
                self.change = Change(f"{reason}. Roll back, or fix the code", record)
                return

    def note_of(self) -> dict[str, Any] | None:
        return self.change and parking.note_of(self.change, self.gate.past, self.source)

    def _revocation(self) -> list[object] | None:
        """A replayed failure would hide a difference inside its step, and cannot take back the
        retry of a failed child."""
        past = self.gate.past
        if self.change is None or self.gate.has_continued or self.services.hold is not None:
            return None
        first = self.change.first
        if self.change.difference is None and first is not None and first.call is not None:
            return None  # the record was reached
        has_children = any(is_follow_up(one.address.identity) for one in past.repeats)
        is_at_top = self.change.first in past.records.get("", ())
        may_begin = bool(self._repeating) and is_at_top and not has_children
        return self._revocations.in_place_of_parking(past, may_begin=may_begin)

    def _prefer_lost_lock(self) -> None:
        """Report a lost lock in place of a difference inside its block. Resolving the difference
        would only park the run again, whereas a rerun of the block resolves both. A skipped
        decision is reported too, because the rerun could otherwise pass a rejection unnoticed."""
        change = self.change
        if self.locks is None or change is None or change.first is None:
            return
        lost = self.locks.lost_before(change.first.number or change.first.position)
        if lost is None:
            return
        reason, request = lost
        if change.skips_decision:
            reason += _ALSO_SKIPS.format(change.first)
        self.change = None
        self.note_change(reason, request)

    async def _parking(self, outcome: Outcome) -> Unhandled | None:
        if (trial := self._revocation()) is not None:
            await self._write(self.gate.remark(Remark.REVOKED, trial))
            return Unhandled("the retry does not reach the run's records", delay_ms=1)
        self._prefer_lost_lock()
        if (note := self.note_of()) is not None:
            key = f"{PARKED_KEY}{self.held.claim.fencing_token}"
            claim = self.held.claim  # with a usable release, the run does not park yet
            if note != self.gate.past.parked and (claim.release_problem or not claim.release):
                await self._write(JournalWrite(JournalState.STEP, key, json.dumps(note).encode()))
            return Unhandled(bounded(note["reason"]), changed=True)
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
            await self.journal.write_in_order(item)
