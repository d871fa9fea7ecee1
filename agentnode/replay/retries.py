"""`ctx.retrying`: a step that is tried again before the handler sees its failure.

All tries are one call, so they share its idempotency key, and the rules of replay see only its last
outcome. Each failed try leaves an aside with the time of the next one. A long backoff is a wait
under a key that no rule reads, so the task can suspend during it. So is any backoff after a try
that has emitted output, because only a new run of the handler can replace those chunks."""

from __future__ import annotations

import asyncio
import json
import math
import random
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import KW_ONLY
from typing import Final, Literal, NamedTuple

from agentnode.base.durations import Duration, Share
from agentnode.base.logs import get_logger
from agentnode.base.outcome import Failed, from_exception
from agentnode.base.ports import JournalState, JournalWrite
from agentnode.errors import PermanentError
from agentnode.replay.calls import Kind
from agentnode.replay.history import BACKOFF_KEY, aside_key
from agentnode.replay.marks import Hints, digest
from agentnode.replay.order import Turn
from agentnode.replay.run import Run
from agentnode.replay.scope import Given, Scope
from agentnode.replay.slots import Address, Slot
from agentnode.replay.waits import Pending
from coord.client import OnExhausted
from coord.client.durations import option_value
from coord.client.journal_types import RESOLVED_KEY
from coord.common.records import dataclass
from coord.common.task_options.table import OPTIONS

RETRYING_LEVEL: Final = 11
_SHORT_MS: Final = 1_500  # a shorter backoff is cheaper than the replay after a suspension
_AFTER_OUTPUT_MS: Final = 1_000  # the least backoff, since a wait that is due does not suspend
_FIELDS: Final = (
    *("max_attempts", "backoff_initial_ms", "backoff_multiplier_permille"),
    *("backoff_max_ms", "retry_jitter_permille"),
)
_JITTER_PERMILLE: Final = 200
_MAX_ERROR_CHARS: Final = 500
_NOT_RETRIED: Final = (
    "ctx.retrying did not try this step again, because it had made durable calls of its own. Move"
    " the part that can fail into an inner step"
)


@dataclass(frozen=True, slots=True)
class Retry:
    """A retry policy: the number of attempts and the backoff between them. 0 selects the cluster's
    default. See docs/guides/agents.md."""

    max_attempts: int = 0
    _: KW_ONLY
    backoff_initial_ms: Duration = 0
    backoff_multiplier_permille: int = 0
    backoff_max_ms: Duration = 0
    retry_jitter_permille: Share = 0
    max_lost_leases: int = 0
    on_exhausted: OnExhausted | Literal["dead", "pause", "ask"] = OnExhausted.DEAD


class Policy(NamedTuple):
    """The values of a `Retry`, with its defaults filled in."""

    max_attempts: int
    initial_ms: int
    multiplier_permille: int
    max_ms: int
    jitter_permille: int

    def backoff_ms(self, failures: int) -> float:
        """Return the pause after this many failed tries, without jitter."""
        doublings = (failures - 1) * math.log2(self.multiplier_permille / 1_000)
        return min(self.initial_ms * 2 ** min(doublings, 64), self.max_ms)


def policy_of(retry: Retry) -> Policy:
    """Return the policy for steps. Raises TypeError or ValueError for an invalid value."""
    if not isinstance(retry, Retry):
        raise TypeError(f"ctx.retrying takes a Retry, such as Retry(5), not {retry!r}")
    if retry.max_lost_leases or retry.on_exhausted not in (OnExhausted.DEAD, "dead"):
        raise ValueError(
            "max_lost_leases and on_exhausted apply to tasks, not to ctx.retrying: set them in"
            " @agent.task(retry=...)"
        )
    values = []
    for name in _FIELDS:
        option = next(one for one in OPTIONS if one.name == name)
        value = option_value(name, getattr(retry, name))
        if type(value) is not int or not (value == 0 or (option.min or 1) <= value <= option.max):
            raise ValueError(
                f"{name} must be 0 for the default, or from {option.min or 1} to {option.max}, not"
                f" {value!r}"
            )
        values.append(value or option.default or _JITTER_PERMILLE)
    policy = Policy(*values)
    if not retry.backoff_max_ms:  # as for tasks, the default maximum yields to the first delay
        return policy._replace(max_ms=max(policy.max_ms, policy.initial_ms))
    return policy


_current: ContextVar[tuple[Run, Policy] | None] = ContextVar("retrying", default=None)


@contextmanager
def retrying(run: Run, policy: Policy) -> Iterator[None]:
    """Apply a policy to the steps that the block makes."""
    claim = run.held.claim
    if claim.feature_level < RETRYING_LEVEL and claim.task_id != "local":
        raise PermanentError(
            f"ctx.retrying needs feature level {RETRYING_LEVEL}, and the cluster is below it:"
            " upgrade every node, run `coord cluster level raise`, and retry the task"
        )
    outer, of_handler = _current.get(), run.retrying
    _current.set((run, policy))  # not reset by token, since a coroutine may be closed elsewhere
    is_handler = threading.get_ident() == run.branches.thread
    if is_handler:
        run.retrying = policy
    try:
        yield
    finally:
        _current.set(outer)
        if is_handler:
            run.retrying = of_handler


def current_policy(run: Run) -> Policy | None:
    """Return the policy for a step that is made here. The threads of a pool do not inherit context
    variables, so they follow the block that the handler's own thread is in."""
    found = _current.get()
    return found[1] if found is not None and found[0] is run else run.retrying


class Tries:
    """The failed tries of one step. They count anew in each attempt of the task, and after an
    operator's decision."""

    def __init__(self, run: Run, slot: Slot, policy: Policy) -> None:
        self._run, self._policy, history = run, policy, run.history
        decided = (one.number for one in history.notes if one.stored_key.startswith(RESOLVED_KEY))
        since = max(history.last_failed_attempt, *decided, 0)
        self._name = f"{slot.address.kind} {slot.address.label}"
        self._subject = f"{self._name} after entry {since}"
        self.count, self._due_ms, self._pause_ms, self._error = 0, 0.0, 0.0, ""
        self._has_emitted = False  # the last try, in this run
        while found := history.asides.get(aside_key(self._subject, "try", self.count + 1)):
            self.count, self._due_ms = self.count + 1, json.loads(found.outcome)["next_at_ms"]

    def allow(self, error: Exception, scope: Scope | None, given: Given | None) -> bool:
        """Return whether the step is tried again after this error."""
        run, policy = self._run, self._policy
        meaning = from_exception(error, run.permanent)
        if not (run.is_recording and isinstance(meaning, Failed) and meaning.retryable):
            return False
        if self.count + 1 >= policy.max_attempts:
            return False
        if scope is not None and scope.has_nested:  # another try would make those calls again
            if error not in run.raised:
                error.add_note(_NOT_RETRIED)
            return False
        if run.is_strict and scope is not None and given is not None:
            given.changes(scope.slot)
        self.count += 1
        after_ms = meaning.retry_after_ms
        pause_ms = policy.backoff_ms(self.count) if after_ms is None else after_ms
        self._has_emitted = scope is not None and scope.has_emitted
        if self._has_emitted:
            pause_ms = max(pause_ms, _AFTER_OUTPUT_MS)
        pause_ms *= 1 + random.random() * policy.jitter_permille / 1_000
        self._pause_ms, self._error = pause_ms, meaning.error.partition("\n")[0][:_MAX_ERROR_CHARS]
        return True

    async def record(self) -> None:
        """Record the try that has just failed."""
        run = self._run
        if run.held.claim.task_id == "local":  # a direct call does not wait
            return
        self._due_ms = math.ceil(run.waits.now_ms() + self._pause_ms)
        get_logger("agentnode.task").info(
            "step failed, and will be tried again",
            **run.held.log_fields,
            step=self._name,
            tries=self.count,
            after_ms=round(self._pause_ms),
            error=self._error,
        )
        times = {"next_at_ms": self._due_ms, "after_ms": math.ceil(self._pause_ms)}
        content = json.dumps({"error": self._error, **times}).encode()
        key = aside_key(self._subject, "try", self.count)
        await run.journal.write_in_order(JournalWrite(JournalState.STEP, key, content))

    async def pause(self, has_timeout: Callable[[], bool]) -> None:
        """Return when the next try is due. Raises the run's suspension if it suspends meanwhile."""
        run = self._run
        if not self._due_ms:
            return
        left_ms = self._due_ms - run.waits.now_ms()
        if left_ms <= _SHORT_MS and not self._has_emitted:
            await asyncio.sleep(max(0, left_ms) / 1_000)
        else:
            key = f"{BACKOFF_KEY}{digest(self._subject, 12)};{self.count}"
            slot, turn = Slot(Address(Kind.WAIT, False, "backoff", (1,), Hints()), key), Turn()
            slot.deadline_ms = int(self._due_ms)

            def on_end(result: object) -> None:
                turn.finish(result if isinstance(result, BaseException) else None)

            run.waiting_begins()
            run.waits.add(wait := Pending(slot, (), self._due_ms, False, on_end, has_timeout))
            try:
                await turn.wait()
            finally:
                run.waits.withdraw(wait)
        run.check()
