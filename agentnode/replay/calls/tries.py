"""The tries of a step, which is run again before the handler sees how a try has ended.

There are three reasons for another try: the policy of `ctx.retrying`, an outage of an integrated
service, and an integration that postpones the step. Only the first uses up the policy's attempts.

All tries are one call, so they share its idempotency key, and the rules of replay see only its last
outcome. Each failed try leaves an aside with the time of the next one. A long backoff is a wait
under a key that no rule reads, so the task can suspend during it. After a try that has emitted
output, the task must suspend, because only a new run of the handler can replace those chunks."""

from __future__ import annotations

import asyncio
import json
import math
import random
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import cached_property
from typing import Final, NoReturn, Protocol

from agentnode.base.limits import enclosing_uses, report_failure
from agentnode.base.logs import get_logger
from agentnode.base.outage import outage_delay_ms, outage_pause_ms
from agentnode.base.outcome import Failed, from_exception
from agentnode.base.ports import JournalState, JournalWrite
from agentnode.replay.calls.retry_policy import Policy
from agentnode.replay.calls.try_timeouts import TryTimeout
from agentnode.replay.execution.order import Turn
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import Scope
from agentnode.replay.execution.waits import Pending
from agentnode.replay.journal.call import Kind
from agentnode.replay.journal.history import BACKOFF_KEY, aside_key
from agentnode.replay.journal.marks import Hints, digest
from agentnode.replay.journal.slots import Address, Slot
from coord.client.shielding import shielded
from coord.common import clock
from coord.common.journal_keys import RESOLVED_KEY

_SHORT_MS: Final = 1_500  # a shorter backoff is cheaper than the replay after a suspension
_KEEPS_FILES_MS: Final = 75_000  # a minute and its jitter
_OTHER_STEPS_S: Final = 600  # they may depend on the step that waits for them to end
_POLL_S: Final = 0.1
_MAX_ERROR_CHARS: Final = 500
_NOT_RETRIED: Final = (
    "ctx.retrying did not try this step again, because it had made durable calls of its own. Move"
    " the part that can fail into an inner step"
)
_OUTPUT_STAYS: Final = (
    "a step inside ctx.once is retried after it has emitted output, so readers would get those"
    " chunks twice. Make the step outside the effect. The run stops in the middle of the"
    " effect, so check what it has done. If it may run again, also pass repeatable=True, retry the"
    " task, and use `coord task resolve --keep` each time it parks"
)


class Suspend(Protocol):
    """Waits for one of the signals or for the timeout, and suspends the task if it can."""

    async def __call__(self, signals: Sequence[str], timeout_ms: float | None) -> None: ...


OwnWait = Callable[[Suspend], Awaitable[None]]
"""Takes the place of a backoff, on the event loop. After a suspension the step runs immediately,
without another call of this function."""


class StepPostponed(BaseException):
    """Unwinds a step that is going to run again. `except Exception` does not catch this."""


def waits_out_outages(run: Run, policy: Policy | None) -> bool:
    """Return whether a call under this policy is retried during an outage."""
    is_allowed = policy is None or policy.max_attempts > 1
    return is_allowed and run.held.claim.task_id != "local"


class Tries:
    """The tries of one step. They count from zero in each attempt of the task, and after an
    operator's decision. `scope` is that of the latest one."""

    scope: Scope | None = None
    timeout: TryTimeout | None = None  # of the latest try
    count = 0  # the tries that have ended without an outcome
    is_postponed = False
    _failures = 0  # those that count against the policy
    _outage_since_ms: float | None = None
    _due_ms = _pause_ms = 0.0
    _reason = ""
    _own_wait: OwnWait | None = None
    _is_fault = False  # it counts for circuit breakers
    _uses: Sequence[int] = ()
    _outer: Scope | None = None
    _has_emitted = False  # the last try, in this run

    def __init__(self, run: Run, slot: Slot, policy: Policy | None) -> None:
        self._run, self._slot, self._policy = run, slot, policy
        asides = run.history.asides
        while run.has_tries and (found := asides.get(self._key(self.count + 1))):
            last = json.loads(found.outcome)
            self.count, self._due_ms = self.count + 1, last["next_at_ms"]
            self._failures, self._outage_since_ms = last["failures"], last["outage_since_ms"]

    @property
    def _name(self) -> str:
        return f"{self._slot.address.kind} {self._slot.address.label}"

    @cached_property
    def _subject(self) -> str:
        history = self._run.history
        decided = (one.number for one in history.notes if one.stored_key.startswith(RESOLVED_KEY))
        return f"{self._name} after entry {max(history.last_failed_attempt, *decided, 0)}"

    def _key(self, number: int) -> str:
        return aside_key(self._subject, "try", number)

    # ---- during a try, in any thread

    @property
    def timeout_ms(self) -> float:
        """The limit of each try, or 0. A direct call may have no event loop to enforce one."""
        has_limit = self._run.services.loop is not None
        return self._policy.timeout_ms if self._policy and has_limit else 0

    def begin(self, scope: Scope) -> TryTimeout | None:
        """Open a try, and return its timeout. A transaction has none, as it may still commit."""
        scope.tries, self.scope = self, scope
        if self.timeout_ms and scope.call.perform is None:
            self.timeout = TryTimeout(self._run, scope, self.timeout_ms)
        return self.timeout

    @property
    def can_start_over(self) -> bool:
        """True if running the step again would repeat no durable call and no payment."""
        scope = self.scope
        if scope is None or self._run.held.claim.task_id == "local":
            return False
        return self._run.is_recording and not (scope.has_nested or scope.is_paid or scope.requests)

    def postpone(self, reason: str, after_ms: float = 0, wait: OwnWait | None = None) -> NoReturn:
        """End a try that `can_start_over`. Its outcome is discarded, even if it catches this."""
        self.is_postponed, self._outage_since_ms = True, None
        self._plan(Failed(reason), after_ms, wait)
        raise StepPostponed(reason)

    def postpone_for_outage(self, error: Exception) -> None:
        """Do the same if this error is an outage that the step still waits out, or else return."""
        meaning = from_exception(error, ())
        if isinstance(meaning, Failed) and self._plan_for_outage(error, meaning):
            self.is_postponed = True
            raise StepPostponed(self._reason)

    # ---- after a try

    def allow(self, error: BaseException) -> bool:
        """Return whether the step is tried again after this error."""
        run, scope = self._run, self.scope
        if not (run.is_recording and isinstance(error, Exception)):
            return False
        if self._policy is None and outage_delay_ms(error) is None:
            return False
        meaning = from_exception(error, run.permanent)
        if not (isinstance(meaning, Failed) and meaning.retryable):
            return False
        if self._plan_for_outage(error, meaning):
            return True
        if (policy := self._policy) is None or self._failures + 1 >= policy.max_attempts:
            return False
        if scope is not None and scope.has_nested:  # another try would make those calls again
            if error not in run.raised:
                error.add_note(_NOT_RETRIED)
            return False
        self._failures += 1
        if outage_delay_ms(error) is None:
            self._outage_since_ms = None
        after_ms = meaning.retry_after_ms
        pause_ms = policy.backoff_ms(self._failures) if after_ms is None else after_ms
        self._plan(meaning, pause_ms * (1 + random.random() * policy.jitter_permille / 1_000))
        return True

    def _plan_for_outage(self, error: Exception, meaning: Failed) -> bool:
        run, delay_ms = self._run, outage_delay_ms(error)
        if delay_ms is None or not (waits_out_outages(run, self._policy) and self.can_start_over):
            return False
        now_ms = run.waits.now_ms()
        if self._outage_since_ms is None:
            self._outage_since_ms = now_ms
        if (pause_ms := outage_pause_ms(now_ms - self._outage_since_ms, delay_ms)) is not None:
            self._plan(meaning, pause_ms)
        return pause_ms is not None

    def _plan(self, failure: Failed, pause_ms: float, wait: OwnWait | None = None) -> None:
        self._reason = failure.error.partition("\n")[0][:_MAX_ERROR_CHARS]
        self._pause_ms, self._own_wait, self._is_fault = pause_ms, wait, failure.fault
        if self.scope is not None:
            self.scope.is_discarded = True

    def end(self) -> None:
        """Close a try that another one follows, in the step's own thread."""
        scope, self.scope, self.is_postponed = self.scope, None, False
        self._run.check()
        if not self._run.has_legacy_journal and scope is not None and scope.given is not None:
            scope.given.changes(scope.slot)
        self.count, self._uses = self.count + 1, enclosing_uses(self._run.held)
        self._has_emitted = scope is not None and scope.has_emitted
        self._outer = None if scope is None else scope.outer

    async def record(self) -> None:
        """Record the try that has just ended, and wait for work that must not overlap the next."""
        run = self._run
        if run.held.claim.task_id == "local":  # a direct call does not wait
            return
        self._due_ms = 0 if self._own_wait else math.ceil(run.waits.now_ms() + self._pause_ms)
        get_logger("agentnode.task").info(
            "step failed, and will be tried again",
            **run.held.log_fields,
            step=self._name,
            tries=self.count,
            after_ms=round(self._pause_ms),
            error=self._reason,
        )
        content = {
            "error": self._reason,
            "next_at_ms": self._due_ms,
            "after_ms": math.ceil(self._pause_ms),
            "failures": self._failures,
            "outage_since_ms": self._outage_since_ms,
        }
        item = JournalWrite(JournalState.STEP, self._key(self.count), json.dumps(content).encode())
        with self._hidden_from_handler():
            await run.journal.write_in_order(item)
        if self._is_fault:
            await report_failure(run.services.limits, run.held, self._uses)
        if self.timeout is not None:
            await self.timeout.wait_until_stopped()

    @contextmanager
    def _hidden_from_handler(self) -> Iterator[None]:
        """A transaction may have committed just before its outage. So an error of the journal must
        fail the attempt, and not pass for a failure of the step."""
        try:
            yield
        except Exception as error:
            if self._outage_since_ms is not None and self._run.is_recording:
                self._run.break_with(error)
            raise

    async def pause(self, has_timeout: Callable[[], bool]) -> None:
        """Return when the next try is due. Raises the run's suspension if it suspends meanwhile."""
        run, waits = self._run, 0
        key = f"{BACKOFF_KEY}{digest(self._subject, 12)};{self.count}"

        async def suspend(signals: Sequence[str], timeout_ms: float | None) -> None:
            nonlocal waits
            waits += 1
            due_ms = None if timeout_ms is None else math.ceil(run.waits.now_ms() + timeout_ms)
            await self._wait(f"{key};{waits}", signals, due_ms, has_timeout)

        if self._own_wait is not None:
            await self._own_wait(suspend)
        elif not self._due_ms:
            return
        elif (left_ms := self._due_ms - run.waits.now_ms()) <= _SHORT_MS:
            await asyncio.sleep(max(0, left_ms) / 1_000)
        else:
            await self._wait(key, (), self._due_ms, has_timeout)
        run.check()
        if self._has_emitted:
            await self._restart_handler(f"{key};output")

    def _keeps_files(self, pause_ms: float) -> bool:
        """Return whether to wait on this worker, which saves the restore of a workspace. Unlike a
        suspension, that counts toward the task's timeouts, so it may use only a part of them."""
        run, claim = self._run, self._run.held.claim
        if run.files is None or not run.files.has_directory or self._has_emitted:
            return False
        limits_ms = filter(None, (claim.attempt_timeout_ms, claim.progress_timeout_ms))
        has_time = all(run.elapsed_ms + pause_ms < one / 4 for one in limits_ms)
        return pause_ms <= _KEEPS_FILES_MS and has_time

    async def _restart_handler(self, key: str) -> None:
        """Suspend as soon as the other steps have ended. Those around this one run again."""
        run, slots, outer = self._run, [self._slot], self._outer
        while outer is not None and outer.owner is run and outer.running:
            if outer.call.kind is Kind.EFFECT:
                run.doubt("retried output", _OUTPUT_STAYS)
                return
            slots.append(outer.slot)
            outer = outer.outer
        run.calls.idle_steps += slots
        try:
            due_s = clock.now_s() + _OTHER_STEPS_S
            while run.is_recording:
                idle = len(set(run.calls.idle_steps)) + run.waits.count
                is_early, is_busy = clock.now_s() < due_s, run.held.activity.delays_suspension
                if run.calls.hold_unless_busy(idle if is_early else None, is_busy):
                    await shielded(run.journal.start(run.waits.interrupt(key)))
                    break
                await asyncio.sleep(_POLL_S)
        finally:
            for one in slots:
                run.calls.idle_steps.remove(one)
        run.check()

    async def _wait(
        self,
        key: str,
        signals: Sequence[str],
        due_ms: float | None,
        has_timeout: Callable[[], bool],
    ) -> None:
        run, turn = self._run, Turn()
        slot = Slot(Address(Kind.WAIT, False, "backoff", (1,), Hints()), key)
        slot.deadline_ms = None if due_ms is None else int(due_ms)

        def on_end(result: object) -> None:
            turn.finish(result if isinstance(result, BaseException) else None)

        # The handler does not expect to wait here, so no other task may take its concurrency key.
        run.waiting_begins()
        is_backoff = self._own_wait is None  # the wait for a budget has no known end
        left_ms = math.inf if due_ms is None else due_ms - run.waits.now_ms()
        keeps_files = is_backoff and self._keeps_files(left_ms)

        def stays() -> bool:  # no timer resumes a task that waits for a budget
            return keeps_files or (not is_backoff and run.waits.has_timer)

        run.waits.add(wait := Pending(slot, signals, due_ms, True, on_end, has_timeout, stays))
        try:
            with self._hidden_from_handler():
                await turn.wait()
        finally:
            run.waits.withdraw(wait)
