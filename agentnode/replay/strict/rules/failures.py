"""The part of a strict run that records failures and cancellations, and prepares the retry."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from typing import Any, Final

from agentnode.base.outcome import Failed, Outcome, bounded
from agentnode.interpreter.patches import future_of
from agentnode.interpreter.timers import Timer
from agentnode.replay.execution import timeouts
from agentnode.replay.execution.branches import Branches
from agentnode.replay.execution.escaping import child_in
from agentnode.replay.execution.rules import Expired, Failures
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import current_step
from agentnode.replay.journal.call import Kind
from agentnode.replay.journal.history import failure_id
from agentnode.replay.journal.marks import scope_in
from agentnode.replay.journal.slots import Slot
from agentnode.replay.strict.answers import Answers, Failure
from agentnode.replay.strict.effects import EffectKeys
from agentnode.replay.strict.gate import Visit
from agentnode.replay.strict.reasons import Change
from agentnode.replay.strict.records import name_and_data
from agentnode.replay.strict.rules.parking import StrictParking
from coord.common.advice import cited

_OUTLAST_S: Final = 300  # how long a failed attempt waits for its running steps
_FINAL: Final = (
    "The failure of {call} is final, because the handler made another durable call or released"
    " a lock after it, so a retry would only replay it. To try the step again before the handler"
    " sees a failure, put it in"
    " `with ctx.retrying(Retry(...)):`. To run it again now, undo any compensation, and use"
    " {retry}."
)
_FINAL_CHILD: Final = (
    "The failure of child {child} is final, because the handler made another durable call or"
    " released a lock after it, so a retry would only replay it. To run the child again, undo any"
    " compensation, and submit a new task."
)
_OTHER_BRANCH: Final = (
    "a branch that the timeout around {call} had cancelled finishes before it in a replay, because"
    " its steps are replayed at once. Move what branches await after their last step into a step,"
    " for new runs. --keep continues this run with the branches that have finished now"
)


class StrictFailures(Failures):
    def __init__(
        self,
        run: Run,
        branches: Branches,
        parking: StrictParking,
        answers: Answers,
        visits: Mapping[Slot, Visit],
    ) -> None:
        self._run, self._branches, self._parking, self._gate = run, branches, parking, parking.gate
        self._answers, self._visits = answers, visits
        self._cancellations: dict[Slot, dict[str, Any]] = {}
        self.last_observed: dict[str, Slot] = {}  # by scope: see `describe_cancellation`
        self.cut_short: set[Slot] = set()  # steps whose inner calls the end of the run has stopped

    @cached_property
    def effect_keys(self) -> EffectKeys:
        return EffectKeys(self._gate.past)

    def refuses_late_call(self) -> bool:
        """After a failed attempt, a branch that it has left behind could answer a failure that the
        retry repeats."""
        if not self._parking.has_result and (step := current_step()) is not None:
            self.cut_short.add(step.slot)
        return not self._parking.has_result

    def raising(self, slot: Slot, error: BaseException) -> None:
        if (visit := self._visits.get(slot)) is not None:
            with self._run.lock:
                self._failure_of(visit).error = error
            if visit.call.kind is Kind.EFFECT:
                self.effect_keys.ended(visit.call, error)

    def make_final(self, slots: Sequence[Slot]) -> None:
        with self._run.lock:
            for slot in slots:
                if (failure := self._answers.unanswered.get(slot)) is not None:
                    self._answers.settle(failure)

    def _failure_of(self, visit: Visit) -> Failure:
        inside = "" if visit.call.kind is Kind.WAIT else visit.origin.inside
        task = visit.task or (future_of(visit.caller.work) if self._run.in_threads else None)
        failure = Failure(visit.slot, inside, visit.caller, task, self._branches.events + 1)
        failure = self._answers.add(failure, visit.call.identity)
        if (
            visit.slot.failure
            and visit.slot.failure.position < self._parking.revocations.final_before
        ):
            self._answers.settle(failure)
        return failure

    def causes_of(self, slot: Slot, error: BaseException | None) -> list[str]:
        """The failures inside a step are repeated with it, unless it has answered them."""
        with self._run.lock:
            inner = self._repeatable(self._answers.leave(slot.scope))
        return [failure_id(key) for key in inner]

    def _repeatable(self, slots: Sequence[Slot]) -> list[str]:
        """Return the keys of these failures, unless an unreached record may answer them."""
        keys = []
        for slot in slots:
            judge = self._gate.judge_of(scope_in(slot.address.hints))
            if slot.failure and not (judge and any(one.is_answer for one in judge.unreached())):
                keys.append(slot.failure.entry.stored_key)
        return keys

    async def admit_cancellation(self, visit: Visit, expired: Expired) -> None:
        """A cancellation is an outcome too. A timeout that fires while earlier outcomes remain
        shows that this replay is slower than the run was."""
        last = self.last_observed.get(visit.scope)
        after, began_after = "" if last is None else last.scope, visit.began_after is last
        self._cancellations[visit.slot] = {"after": after, "began_after": began_after}
        if finished := self._branches.finished:
            checksum = self._branches.finished_checksum
            self._cancellations[visit.slot] |= {"finished": finished, "checksum": checksum}
        self._branches.events += 1
        self._failure_of(visit).event = self._branches.events
        if (judge := visit.judge) is None or not judge.is_behind:
            return
        head = judge.next or judge.awaited()
        if head is not None and not head.is_cancellation and await expired():
            self._parking.stalls(head)
        self._gate.cancel(visit)
        while self._run.is_recording and not self._gate.is_open_for(visit):
            with contextlib.suppress(asyncio.CancelledError):
                await self._gate.hold(visit)
                break
        if self._run.is_suspended:
            raise self._run.suspension()

    def describe_cancellation(
        self, slot: Slot, timers: Sequence[str], expired: Sequence[str]
    ) -> dict[str, Any]:
        """`after` is the last call that the handler had observed, and `began_after` says whether
        the cancelled call began after that. For `finished` and `checksum`, see `Branches`. Timeouts
        are numbered from the outermost, because their names depend on the version of Python."""
        order = timeouts.outermost_first({*timers, *expired})
        return {
            **self._cancellations.pop(slot),
            "expired": sorted({order.index(one) for one in expired}),
            "caused_by": self.causes_of(slot, None),
        }

    def fire_timeouts(self, visit: Visit, waited_s: float = 0.0) -> None:
        """Fire the timeouts that had cancelled a call. A branch that had finished before may still
        be working after its last durable call, and its result would be lost."""
        if visit.turn is None or visit.slot.failure is None:
            return  # the handler has already cancelled it
        branches, content = self._branches, json.loads(visit.slot.failure.entry.outcome)
        timers, finished = self._expired_timers(visit, content)
        if timers and branches.finished < finished:  # at the latest, they fire by themselves
            pause_s = min(max(waited_s / 16, 0.01), 1.0)
            again = functools.partial(self.fire_timeouts, visit, waited_s + pause_s)
            if self._gate.wait_for_branch(pause_s, again):
                return
        elif waited_s and branches.finished_checksum != content["checksum"]:
            reason = _OTHER_BRANCH.format(call=visit.call)
            if not self._parking.is_kept(reason):
                self._parking.halt(Change(reason))
                return
        for timer in timers:
            if not timer.expired():
                timer.reschedule(asyncio.get_running_loop().time())

    def _expired_timers(self, visit: Visit, content: Any) -> tuple[list[Timer], float]:
        """Return the timeouts that a cancellation names, and how many branches had finished."""
        timers = timeouts.enclosing(visit.caller)
        order = timeouts.outermost_first(timers)
        expired = [timers[order[at]] for at in content["expired"] if at < len(order)]
        return expired, content.get("finished", 0)

    async def _outlast_steps(self) -> None:
        """`gather` leaves its other steps running when one fails. Wait until their outcomes are
        recorded, or the next attempt would run them again, possibly at the same time."""
        waited_s = 0.0
        while self._visits and self._run.held.cancel_reason is None and waited_s < _OUTLAST_S:
            await asyncio.sleep(pause_s := min(max(waited_s / 4, 0.001), 1))
            waited_s += pause_s
        for visit in [*self._visits.values()]:
            self.cut_short.add(visit.slot)
            if visit.task is not None:
                visit.task.cancel()

    async def prepare_retry(self, outcome: Outcome) -> Outcome:
        await self._outlast_steps()
        if not self._answers.has_failures or self._run.raised.escaped is None:
            return outcome
        if self._run.held.cancel_reason is not None:  # as after a crash, every failure replays
            return outcome
        await (
            self._run.journal.drained()
        )  # the handler may have cancelled a call without awaiting it
        if keys := self._repeatable(list(self._answers.unanswered)):
            answered = (one.failure for one in self._run.history.failures.values())
            children = (child_in(one.entry.stored_key) for one in answered if one is not None)
            self._run.raised.acted_on = set(filter(None, children)).difference(map(child_in, keys))
            return await self._run.raised.retry(keys, outcome)
        final = next(self._answers.final_causes(self._run.raised.escaped), None)
        if final is None or final.slot.failure is None or not isinstance(outcome, Failed):
            return outcome
        return replace(outcome, error=self._final(outcome.error, final.slot), retryable=False)

    def _final(self, error: str, slot: Slot) -> str:
        assert slot.failure is not None
        if child := child_in(slot.failure.entry.stored_key):
            return f"{bounded(error, 7_000)}\n{_FINAL_CHILD.format(child=child)}"
        name, _ = name_and_data(slot.address)
        call, task_id = f"{slot.address.kind} {name!r}", self._run.held.claim.task_id
        text = _FINAL.format(
            call=call, retry=cited("coord task retry", task_id, ("--from", "STEP"))
        )
        return f"{bounded(error, 7_000)}\n{text}"
