"""`ctx.call` and `ctx.start`: children, composed of steps and waits.

1. A step draws a random token. Its arguments, those of the call, identify the child.
2. A step submits the child with the token as its idempotency key, and returns the id.
3. A wait takes the signal that the cluster sends whenever the child ends.
4. A step reads the outcome. If the child runs again, 3 follows again. An operator may have retried
   the child, or this task: then the step has the child retried.

If the handler has one branch, the submit records the token too. A completed task's 3 and 4 share a
write, and so does 2 if the task is quick: see `agentnode.replay.execution.collecting`.

Only the first call needs an identity: the others have keys. Nothing else is awaited, so gathers and
races over children replay in order. Threads run the same code, with calls that block."""

from __future__ import annotations

import asyncio
import contextlib
import uuid
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from functools import partial
from typing import Any, Final, Generic, TypeVar

from agentnode.base.logs import get_logger
from agentnode.base.quota import when_room
from agentnode.base.services import confirm
from agentnode.errors import InsideStepError, PermanentError, WaitTimeoutError
from agentnode.handler.child_kinds import FAILURES, ChildKind, ChildTask, retained
from agentnode.handler.results import parts_of
from agentnode.replay.calls import chat, signals
from agentnode.replay.calls.coroutines import DurableCall
from agentnode.replay.calls.events import WaitOptions
from agentnode.replay.calls.threads import BlockingCall, OnLoop
from agentnode.replay.execution.branches import Origin
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.unreadable import keep_fields, read_or_park
from agentnode.replay.journal.call import Call, Kind, wait_of
from agentnode.replay.journal.outcomes import stored
from agentnode.replay.journal.slots import shortened
from agentnode.replay.journal.stored_reasons import is_cancelled_by_parent
from coord.client import (
    Client,
    CoordError,
    DeadlineError,
    FailedPreconditionError,
    NotFoundError,
    Parent,
    TaskFailedError,
    WorkflowFailedError,
)
from coord.client.tasks.recovery.retrying import retry_child
from coord.common import clock
from coord.common.released_messages import ABANDONED
from coord.common.tracing.baggage import with_baggage
from coord.core.base.levels import BATCHED_CHILDREN_LEVEL

R = TypeVar("R")
_Failure = TaskFailedError | WorkflowFailedError

MAX_JOURNAL_ENTRIES: Final = 10_000  # the cluster's limit
_MARKED: Final = "f"  # takes the place of a UUID's version in a token that has a `_type_mark`
_ENTRIES: Final = 5  # in the parent's journal: the four calls and the signal
_COLLECTING_ENTRIES: Final = 2  # the wait and the outcome
_cancellations: Final[set[asyncio.Task[None]]] = set()


class ChildCall(Generic[R]):
    """One child, and its second copy if it is hedged. `on_loop` is given in threads, where the
    coroutines of this class block and never yield."""

    _prefix = ""  # of its name in the journal

    def __init__(self, run: Run, kind: ChildKind[R], on_loop: OnLoop | None = None) -> None:
        self.kind = kind
        self.ids: list[str] = []
        self._run = run
        self._on_loop = on_loop
        self._token = ""
        self._token_step = ""  # the key under which the submit is to record the token
        self._submitting: list[Awaitable[str]] = []  # requests that outlive a cancelled step
        self._calls: Counter[str] = Counter()
        self._hedge_in_ms = kind.hedge_after_ms  # 0: no copy is due
        self._signalled = False  # and the outcome has not been read since
        self._is_unawaited = False  # it was only started, and may never be collected
        self._is_waiting = False  # or the last wait has ended without returning
        self._result: bytes | None = None
        self._failure: Exception | None = None  # for the next `result`
        self._is_refused = False  # the cluster has said in this run that no retry is due
        self._settling = asyncio.Lock()  # one signal ends one wait
        self._blocks: tuple[int, ...] | None = None  # None unless locks wait for it

    def make_locks_wait(self) -> None:
        """Make the locks around the calling code wait for the child. Call this before `start`."""
        locks = self._run.locks
        self._blocks = () if locks is None else locks.numbers_around()

    async def start(self, origin: Origin) -> None:
        """Create the child, unless an earlier run has done so."""
        if origin.scope is not None and origin.scope.running:
            raise InsideStepError(
                f"{self.kind.name} cannot be a child of {origin.scope.call}, because a step cannot"
                " suspend: use ctx.call and ctx.start in the handler, outside the step"
            )
        self._run.journal.children += 1
        if self._blocks is None:
            self._is_unawaited = True
            self._run.journal.unawaited += 1
        await self._create(origin)
        if not self.kind.hedge_after_ms:  # two copies would say everything twice
            chat.mark(self._run, "child", signal=self.kind.signal(self.ids[0]))

    async def _create(self, origin: Origin) -> None:
        drawing = self._drawing()
        if self._on_loop is None:
            call = DurableCall(self._run, drawing, origin)
            self._token = await call.hidden_step(may_defer=self._can_submit_record_token())
            self._token_step = call.deferred_key
        else:
            self._token = await self._observe(drawing, origin)
        if drawing.generated and self.kind.again is not None:  # a replay has restored them
            self.kind = self.kind.again()
        self.ids.append(await self._start_step())

    def _start_step(self) -> Coroutine[Any, Any, str]:
        """`ctx.call` waits next, so the handler does not see the ID. A replay gets the same one
        from the token, so the entry of a quick child can share a write with its outcome."""
        run = self._run
        if self._on_loop is not None or self._blocks is None:
            return self._step("start", self._start)
        may_defer = bool(self._token_step) and run.collector.expects_quick_child
        call = DurableCall(run, self._call_of("start", self._start), run.origin())
        return call.hidden_step(may_defer=may_defer)

    def _outcome_step(self) -> Coroutine[Any, Any, bytes | None]:
        run = self._run
        if self._on_loop is not None or run.collector.early_child != self.ids[0]:
            return self._step("outcome", self._outcome)
        call = self._call_of("outcome", self._outcome)
        return DurableCall(run, call, run.origin()).durable_step()

    def _can_submit_record_token(self) -> bool:
        run = self._run
        is_supported = run.held.claim.feature_level >= BATCHED_CHILDREN_LEVEL
        is_task = isinstance(self.kind, ChildTask) and not self.kind.hedge_after_ms
        return is_supported and is_task and run.order.is_open and not run.has_legacy_journal

    async def result(self, timeout_ms: int | None, *, keep_concurrency: bool) -> R:
        """Wait for the child, and return its result or raise its failure."""
        while self._result is None and self._failure is None:  # another waiter may take a failure
            await self.settle(timeout_ms, keep_concurrency=keep_concurrency)
        failure, self._failure = self._failure, None
        if failure is not None:
            raise failure
        assert self._result is not None
        read = partial(self.kind.read, self.ids[0], self._result)
        value = await read_or_park(self._run, self._on_loop, read)
        kind, run = self.kind.result_type, self._run
        is_marked = self._token[12:13] == _MARKED
        if kind is not None and is_marked and not self._token.endswith(self._type_mark()):
            for returns, data in parts_of(kind, self._result):
                keeping = keep_fields(run, run.origin(), f"child {self.kind.name!r}", data, returns)
                await keeping if self._on_loop is None else self._on_loop(keeping)
        return value

    def _type_mark(self) -> str:
        """A token ends with this, which shows whether the result's type has changed since the child
        was started. An unchanged type may ignore keys, as when a dict stands for a model."""
        kind = self.kind.result_type
        return "" if kind is None or kind.is_raw else kind.fingerprint[:6]

    async def settle(self, timeout_ms: int | None, *, keep_concurrency: bool = False) -> None:
        """Wait until the child has ended. Raises DeadlineError after `timeout_ms`."""
        if timeout_ms is not None and self._on_loop is None and self._settling.locked():
            await self._settle_after_others(timeout_ms, keep_concurrency)
            return
        async with self._settling:
            while self._result is None and self._failure is None:
                if not self._signalled:
                    timeout_ms = await self._await_signal(timeout_ms, keep_concurrency)
                try:
                    self._result = await self._outcome_step()
                except FAILURES as failure:
                    self._failure = failure
                    retry = partial(self._retry_escaped, failure)
                    self._run.raised.child_retries[self.ids[0]] = retry
                except NotFoundError:
                    if not self._is_of_source(self.ids[0]):
                        raise
                    await self._start_again()
                else:
                    self._signalled = False

    async def cancel(self, reason: str) -> None:
        """Cancel the child, once over all runs."""
        self._hedge_in_ms = 0
        await self._step("cancel", partial(self._cancel, self.ids, reason))

    def abandon(self) -> None:
        """Cancel the child if the handler has cancelled the current asyncio task, and is not being
        unwound. This neither waits nor records: a step here would count as progress of an attempt
        that may be failing. Each replay repeats it."""
        run, task = self._run, asyncio.current_task()
        if task is None or not task.cancelling() or run.is_suspended or run.held.is_cancelled:
            return
        if run.services.hold is not None:  # an offline replay
            return
        cancelling = run.journal.start(self._abandon())
        _cancellations.add(cancelling)
        cancelling.add_done_callback(_cancellations.discard)

    # ---- durable calls

    async def _start_again(self) -> None:
        """Replace a child of this fork's source that was purged before anyone read its result.
        This waits until the result is needed, because the child's work is repeated."""
        other = ChildCall(self._run, self.kind, self._on_loop)
        other._submitting, other._blocks = self._submitting, self._blocks
        await other.start(self._run.origin())
        self.ids, self._token, self._calls = other.ids, other._token, other._calls
        self._signalled = False

    def _drawing(self) -> Call:
        """Return the step that draws the child's token, in the form that the journal has, so that
        the child does not start again. That may be under an alias, or under the payload, by which
        some stored journals identify a call with an `Iterable`."""
        kind, recorded = self.kind, self._run.history.identities
        for data in (kind.arguments, kind.payload) if self._run.held.claim.handover else ():
            for name in *kind.aliases, kind.name:
                call = self._drawing_as(name, data)
                if not recorded.isdisjoint(map(shortened, (call.identity, call.former))):
                    return call
        return self._drawing_as(kind.name, kind.arguments)

    def _drawing_as(self, name: str, data: object) -> Call:
        def draw(arguments: object) -> Any:
            token, mark = uuid.uuid4().hex, self._type_mark()  # clients expect 32 hex digits
            return f"{token[:12]}{_MARKED}{token[13:26]}{mark}" if mark else token

        draw.__name__ = f"child {self._prefix}{name}"
        try:
            call = self._run.rules.step_of(draw, [data], {}, None, "")
        except PermanentError:  # only their annotations say how to serialize them
            call = self._run.rules.step_of(draw, [self.kind.payload], {}, None, "")
        return call._replace(internal=True)

    def _key(self, what: str) -> str:
        self._calls[what] += 1
        return f"child {self.ids[0] if self.ids else self._token} {what} {self._calls[what]}"

    async def _step(self, what: str, act: Callable[[], Coroutine[Any, Any, Any]]) -> Any:
        return await self._observe(self._call_of(what, act), self._run.origin())

    def _call_of(self, what: str, act: Callable[[], Coroutine[Any, Any, Any]]) -> Call:
        on_loop = self._on_loop
        function = act if on_loop is None else lambda: on_loop(act())
        kind = self.kind
        child = kind.run_here if what == "outcome" and isinstance(kind, ChildTask) else None
        return Call(Kind.STEP, self._key(what), True, Any, function, internal=True, child=child)

    async def _observe(self, call: Call, origin: Origin) -> Any:
        if self._on_loop is None:
            return await DurableCall(self._run, call, origin).step()
        return BlockingCall(self._run, call, origin, self._on_loop).step()

    async def _settle_after_others(self, timeout_ms: int, keep_concurrency: bool) -> None:
        """Queue behind the branch that waits for the signal, and race that against a sleep."""
        options: WaitOptions = {"timeout_ms": timeout_ms, "keep_concurrency": keep_concurrency}
        sleep = DurableCall(self._run, wait_of([], self._key("timeout")), self._run.origin())
        timer = asyncio.ensure_future(sleep.wait([], options))
        settled = asyncio.ensure_future(self.settle(None, keep_concurrency=keep_concurrency))
        try:
            await asyncio.wait([timer, settled], return_when=asyncio.FIRST_COMPLETED)
        finally:
            timer.cancel()
            settled.cancel()
        if settled.done():
            settled.result()
        else:
            timer.result()
            raise self._timed_out()

    def _timed_out(self) -> DeadlineError:
        message = f"child {self.ids[0]} did not finish within the timeout"
        return DeadlineError(message, "DEADLINE_EXCEEDED", retryable=True)

    async def _await_signal(self, timeout_ms: int | None, keep_concurrency: bool) -> int | None:
        """Wait until a copy has ended, and start the second one when it is due. Return what is left
        of the timeout."""
        while True:
            hedge_ms = self._hedge_in_ms
            hedges = hedge_ms > 0 and (timeout_ms is None or hedge_ms < timeout_ms)
            with contextlib.suppress(WaitTimeoutError):
                await self._wait(hedge_ms if hedges else timeout_ms, keep_concurrency)
                self._signalled, self._is_waiting = True, False
                return timeout_ms
            if not hedges:
                if timeout_ms is None:
                    continue  # an earlier version of the handler had a timeout here
                if hedge_ms:
                    self._hedge_in_ms = max(1, hedge_ms - max(0, timeout_ms))
                raise self._timed_out()
            timeout_ms = None if timeout_ms is None else timeout_ms - hedge_ms
            copy = await self._step("hedge", self._hedge)
            self._hedge_in_ms = 0 if copy else 2 * hedge_ms
            self.ids += [copy] if copy else []

    async def _wait(self, timeout_ms: int | None, keep_concurrency: bool) -> None:
        self._run.journal.unawaited -= self._is_unawaited
        self._is_unawaited = False
        if self._has_unobserved_signal():
            return
        options: WaitOptions = {
            "key": self._key("wait"),
            "timeout_ms": timeout_ms,
            "keep_concurrency": keep_concurrency,
        }
        names = [self.kind.signal(one) for one in self.ids]
        waiting = signals.next_event(self._run, self._run.origin(), names, bytes, options)
        if self._on_loop is None:
            await waiting
        else:
            self._on_loop(waiting)

    def _has_unobserved_signal(self) -> bool:
        """Return whether the last wait took the signal, but was cancelled before it returned.
        Another wait would never end. A journal may show that one was made nonetheless."""
        was_cancelled, self._is_waiting = self._is_waiting, True
        if not was_cancelled:
            return False
        history, count = self._run.history, self._calls["wait"]
        last, following = (f"child {self.ids[0]} wait {one}" for one in (count, count + 1))
        ended = history.outcomes.get((Kind.WAIT, last))
        has_more = (Kind.WAIT, following) in history.outcomes
        return ended is not None and bool(ended.entry.signal) and not has_more

    # ---- what the steps do

    @property
    def _client(self) -> Client:
        return self._run.services.client()

    async def _start(self) -> str:
        self._check_capacity()
        return await self._submit()

    def _check_capacity(self) -> None:
        """Refuse the child if the journal could not record the ends of all children. The calls of a
        gather are all counted before its first child starts."""
        journal, limit = self._run.journal, MAX_JOURNAL_ENTRIES
        needed = journal.other_entries + _ENTRIES * journal.children
        needed -= _COLLECTING_ENTRIES * journal.unawaited
        if needed > limit and not self._run.is_spared:
            raise PermanentError(
                f"child {self.kind.name!r} was not started, because the task's journal would need"
                f" {needed:,} entries and holds at most {limit:,}. The task has called"
                f" {journal.children:,} children, which take up to {_ENTRIES} entries each. Use a"
                " workflow's map, divide the calls among several children, or call ctx.restart"
            )

    async def _submit(self, *, copy: bool = False) -> str:
        if self._run.around_child is None:
            return await self._request("", copy=copy)
        return await self._run.around_child(self.kind.name, partial(self._request, copy=copy))

    def _parent(self) -> Parent:
        return Parent(
            *self._run.held.key,
            called=True,
            hedged=self.kind.hedge_after_ms > 0,
            awaited=self._blocks is not None,
            lock_blocks=self._blocks or (),
            token_step=self._token_step,
        )

    async def _request(self, baggage: str, *, copy: bool) -> str:
        token = f"{self._token}-copy" if copy else self._token
        kind = retained(self.kind, chat.child_retention_ms(self._run))
        submit = partial(kind.submit, self._client, token, self._parent(), copy=copy)
        sending = when_room(self._run.held, submit)
        request = self._run.journal.start(with_baggage(baggage, sending) if baggage else sending)
        request.add_done_callback(lambda done: done.cancelled() or done.exception())
        self._submitting.append(request)
        child_id = await asyncio.shield(request)
        self._run.journal.withdraw(self._token_step)
        self._run.collector.submitted_s = clock.now_s()
        return child_id

    async def _hedge(self) -> str:
        """Start the second copy and return its id, or "" if the first is not a straggler. A copy of
        a task that is still queued would only queue behind it."""
        if self.ids[0] in self._run.history.inherited:
            return ""
        first = await self.kind.status(self._client, self.ids[0])
        runs = first.started and first.result is None and first.failure is None
        return await self._submit(copy=True) if runs else ""

    async def _outcome(self) -> bytes | None:
        """Return the result of a copy, and cancel the other. Raise the first failure if all have
        failed, and return None while one can still succeed."""
        collected = self._run.collector.take(self.ids[0])
        if (inherited := self._run.history.inherited.get(self.ids[0])) is not None:
            return bytes(stored(inherited))
        if collected is not None and len(self.ids) == 1:
            return collected
        failures = []
        for child_id in self.ids:
            result, failure, _ = await self.kind.status(self._client, child_id)
            if result is not None:
                others = [one for one in self.ids if one != child_id]
                await self._cancel(others, f"its copy {child_id} finished first")
                return result
            if failure is not None and not await self._revived(failure):
                failures.append(failure)
        if len(failures) < len(self.ids):
            return None
        handled = self.ids[0] in self._run.handled_children
        if await self._retried(failures[0], handled=handled):
            return None
        self._is_refused = not handled
        raise failures[0]

    async def _retry_escaped(self, failure: _Failure) -> bool:
        return not self._is_refused and await self._retried(failure, handled=False)

    async def _retried(self, failure: _Failure, *, handled: bool) -> bool:
        """Report a failure to the cluster, which retries the child if this task was retried since.
        Return whether it runs again. Of two hedged copies, one is enough."""
        run, child_id = self._run, self.ids[0]
        if run.services.hold is not None:  # an offline replay
            return False
        # An earlier attempt may have cancelled it on its way out, as `TaskGroup` does.
        cancelled = not self._calls["cancel"] and (
            self._is_abandoned(failure)
            or (Kind.STEP, f"child {child_id} cancel 1") in run.history.outcomes
        )
        try:
            return await retry_child(
                self._client._core, run.held.key, child_id, handled=handled, cancelled=cancelled
            )
        except FailedPreconditionError as error:
            run.warn_once(f"retry {child_id}", f"child {child_id} cannot be retried: {error}")
            return False

    def _is_abandoned(self, failure: _Failure) -> bool:
        parent_id = self._run.held.claim.task_id
        is_workflow = isinstance(failure, WorkflowFailedError)
        return is_cancelled_by_parent(failure.last_error, parent_id, is_workflow=is_workflow)

    async def _revived(self, failure: Exception) -> bool:
        """Retry a task that was cancelled only because an earlier attempt of this parent no longer
        needed it. Otherwise no retry of the parent could succeed."""
        held = self._run.held
        if not isinstance(failure, TaskFailedError) or not self._is_abandoned(failure):
            return False
        if self._is_of_source(failure.task_id):
            return False
        await confirm(held, self._run.services)  # the cancelled parent may be this very attempt
        try:
            await self._client.tasks.retry(failure.task_id)
        except CoordError as error:
            if error.reason == "TASK_CLEANED_UP":
                return False
            if error.reason not in {"TASK_NOT_FINISHED", "TASK_FINISHED"}:  # retried by another
                raise
        return True

    async def _cancel(self, ids: Sequence[str], reason: str) -> None:
        for child_id in ids:
            if not self._is_of_source(child_id):
                await self.kind.cancel(self._client, child_id, reason)

    def _is_of_source(self, child_id: str) -> bool:
        """Return whether this task is a fork, and the child belongs to its source. Task IDs grow,
        and the ID of a child workflow begins with that of its parent."""
        own, other = self._run.held.claim.task_id, child_id.partition("-")[0]
        return (len(other), other) < (len(own), own)

    async def _abandon(self) -> None:
        submitted = await asyncio.gather(*self._submitting, return_exceptions=True)
        ids = [*dict.fromkeys([*self.ids, *[one for one in submitted if isinstance(one, str)]])]
        try:
            await self._cancel(ids, ABANDONED)
        except CoordError as error:
            get_logger("agentnode.task").warning(
                "could not cancel the child of a cancelled call",
                **self._run.held.log_fields,
                children=ids,
                error=str(error),
            )
