"""Durable calls on the event loop. A call is replayed or run, recorded, and then awaits its turn.

Every way in which a call can end is recorded before the handler sees it: a value, an exception, or
a cancellation by the handler."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from functools import partial
from typing import Any

from agentnode.base.ports import JournalEntry, JournalState, JournalWrite
from agentnode.errors import (
    InsideStepError,
    PermanentError,
    ReplayError,
    TaskCancelledError,
    TaskSuspended,
)
from agentnode.interpreter.timers import Timer
from agentnode.replay.calls import pausing
from agentnode.replay.calls.asides import keep_unread, unread_value
from agentnode.replay.calls.events import WaitOptions, duration_of
from agentnode.replay.calls.locks import outdated
from agentnode.replay.calls.retry_policy import Policy
from agentnode.replay.calls.tries import Tries
from agentnode.replay.execution import timeouts
from agentnode.replay.execution.branches import Origin
from agentnode.replay.execution.collecting import Due
from agentnode.replay.execution.commits import Commits, hidden_commit
from agentnode.replay.execution.order import Turn
from agentnode.replay.execution.resources import RunFiles, RunLocks, StepFiles
from agentnode.replay.execution.run import Run, Send
from agentnode.replay.execution.scope import Given, Scope
from agentnode.replay.execution.unreadable import keep_fields, read_recorded
from agentnode.replay.execution.waits import Pending
from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.effects import Announced
from agentnode.replay.journal.history import Aside
from agentnode.replay.journal.inputs.recorder import Captured
from agentnode.replay.journal.outcomes import MISMATCH
from agentnode.replay.journal.slots import Note, Recorded, Slot
from agentnode.replay.journal.store import Written
from agentnode.replay.strict.gate import Visit
from coord.client.shielding import shielded

Prepare = Callable[[], Awaitable[object]]
"""A part of a call that is not recorded. Its exception is that of the call."""


class DurableCall:
    """One call, from its start until the handler has its outcome."""

    _may_defer = _is_hidden = _is_durable = False
    deferred_key = ""  # of the entry that `hidden_step` has left to its caller

    def __init__(self, run: Run, call: Call, origin: Origin) -> None:
        self._run = run
        self._call = call
        self._origin = origin
        self._slot: Slot
        self._input: Captured | None = None  # of a step that runs
        self._given: Given | None = None  # likewise, if it gets anything that it can change
        self._files: StepFiles | None = None  # likewise, if the run has a workspace
        self._mistakes: Sequence[JournalWrite] = ()  # to record with an effect's outcome
        self._policy: Policy | None = None
        self._turn = Turn()
        self._is_replayed = False
        self._outcome = b""
        self._is_command = False
        self._pending: Pending | None = None
        self._timeouts_at_start: dict[str, Timer] = {}
        self._timers: dict[str, Timer] = {}  # at its cancellation
        self._expired_at_start: list[str] = []

    @property
    def recorded(self) -> JournalEntry | None:
        """The entry of the call's outcome, even if the call was cancelled before it observed it."""
        found = self._run.history.outcome(self._slot) if hasattr(self, "_slot") else None
        return None if found is None else found.entry

    def step(self, policy: Policy | None = None) -> Coroutine[Any, Any, Any]:
        """Return the outcome of a step, which is tried as often as the policy allows."""
        self._policy = policy
        return self._observe(self._decode, self._run_step)

    def hidden_step(self, *, may_defer: bool) -> Coroutine[Any, Any, Any]:
        """Do the same for a step whose value the handler does not see: see `Turn`.

        With `may_defer`, return before the outcome is stored if the handler has one branch. The
        entry then leads the next write. Until then, the caller must not act on an outcome that
        could differ in a replay, except in a request that records it under `deferred_key`."""
        self._is_hidden, self._may_defer = True, may_defer
        return self.step()

    def durable_step(self) -> Coroutine[Any, Any, Any]:
        """Do the same as `step`, for a value that the cluster has already made durable. If the
        handler has one branch, return before the entry is stored."""
        self._is_durable = True
        return self.step()

    async def atomic_step(self, commits: Commits, policy: Policy | None) -> Any:
        """Do the same for an atomic step, and report it to `commits`."""
        ended = asyncio.get_running_loop().create_future()
        commits.open[ended] = lambda: self._outer_timeouts
        try:
            value = await self.step(policy)
        finally:
            del commits.open[ended]
            ended.cancel()
        commits.returned(self._call, self._origin.scope, self._branch, self._outer_timeouts)
        return value

    def once(self, repeatable: bool) -> Coroutine[Any, Any, Any]:
        """Return the outcome of an effect."""
        return self._observe(self._decode, lambda: self._run_effect(repeatable))

    async def command(self, send: Send, prepare: Prepare | None = None) -> JournalEntry:
        """Return the entry that a command has written. `prepare` runs before each `send`."""
        self._is_command = True
        self._run.commands.add(ended := asyncio.get_running_loop().create_future())
        try:
            entry: JournalEntry = await self._observe(
                lambda e: e, lambda: self._run_command(send, prepare)
            )
        finally:
            self._run.commands.remove(ended)
            ended.set_result(None)
        return entry

    async def wait(
        self, signals: Sequence[str], options: WaitOptions, prepare: Prepare | None = None
    ) -> JournalEntry:
        """Return the entry that says how a wait has ended. `prepare` runs before a wait that is not
        replayed."""
        scope = self._origin.scope
        if scope is not None and scope.running:
            raise InsideStepError(
                f"{scope.call} is still running, and a wait inside it would cut it off: wait in"
                " the handler, outside the step"
            )

        async def perform() -> JournalEntry:
            if prepare is not None:
                try:
                    await prepare()
                except Exception as error:
                    await self._failed(error)
                    raise
            return await self._wait(signals, options)

        entry: JournalEntry = await self._observe(lambda e: e, perform)
        return entry

    async def _observe(
        self, read: Callable[[JournalEntry], Any], perform: Callable[[], Awaitable[Any]]
    ) -> Any:
        run = self._run
        if run.commits is not None:
            await run.check_timeouts(run.branches.running())
        if run.calls.held_back is not None:
            await run.calls.held_back.wait()
        run.check()
        self._call = run.rules.identify(self._call)
        self._task = task = asyncio.current_task()
        self._cancels = 0 if task is None else task.cancelling()
        self._branch = run.branches.of(task) if run.order.is_open else None
        if self._branch is not None and self._branch.parent is not None:
            # A parent may leave the block of its timeout before this call learns of it.
            self._timeouts_at_start = timers = timeouts.around(self._branch.parent)
            self._expired_at_start = [at for at, one in timers.items() if one.expired()]
        self._slot = run.begin(self._call, self._origin)
        visit = None
        try:
            visit = run.enter(self._slot)
            if run.rules.must_admit(visit):
                await self._admit(visit)
            if items := run.rules.items_before(self._call, self._slot, is_command=self._is_command):
                run.journal.submit(items, lambda _: None)  # the call's write reports a failure
            recorded = self._slot.failure or run.history.outcome(self._slot)
            work = self._new(perform) if recorded is None else self._replay(recorded, read)
            value = await work
            run.rules.leave(self._call, self._slot)
        except BaseException as error:
            if isinstance(error, asyncio.CancelledError) and visit is not None:
                await self._cancelled(visit, error)
            if run.is_recording and not isinstance(error, GeneratorExit):
                run.observe(self._call, self._origin, error)
            raise
        finally:
            self._end(visit)
        run.observe(self._call, self._origin, self._outcome)
        if self._timeouts_at_start:
            self._warn_of_unrecorded_timeout()
        return value

    def _end(self, visit: Visit | None) -> None:
        self._turn.finish()
        self._pending = None  # it refers back to this call
        if self._files is not None:
            self._files.end()
        self._run.end(self._call, self._origin, visit)

    @property
    def _outer_timeouts(self) -> dict[str, Timer]:
        """The timeouts of the branch's ancestors that were pending when the call began."""
        timers = self._timeouts_at_start.items()
        return {at: one for at, one in timers if at not in self._expired_at_start}

    def _new(self, perform: Callable[[], Awaitable[Any]]) -> Awaitable[Any]:
        """Return the work of a call that is not replayed."""
        run = self._run
        if run.services.hold is not None:
            return self._never()
        if run.held.is_paused and self._call.kind is not Kind.WAIT:
            perform = partial(self._after_pause, perform)
        if run.locks is None or self._origin.scope is not None:
            return perform()
        return self._respecting(run.locks, perform)

    async def _after_pause(self, perform: Callable[[], Awaitable[Any]]) -> Any:
        await self._sit_out_pause()
        return await perform()

    async def _respecting(self, locks: RunLocks, perform: Callable[[], Awaitable[Any]]) -> Any:
        await locks.before_call(self._origin, locks.obstacle(call=self._call))
        acting = contextlib.nullcontext() if self._call.kind is Kind.WAIT else locks.acting()
        with acting, locks.calling():
            return await perform()

    async def _never(self) -> Any:
        assert self._run.services.hold is not None
        return await self._run.services.hold(self._slot)

    def _warn_of_unrecorded_timeout(self) -> None:
        expired = [one for one in self._timeouts_at_start.values() if one.expired()]
        if len(expired) > len(self._expired_at_start) and not self._was_cancelled:
            self._run.doubt("timeout", f"{self._call} {timeouts.UNRECORDED}")

    async def _admit(self, visit: Visit) -> None:
        try:
            await self._run.rules.admit(visit)
        finally:
            self._slot = visit.slot

    def _defers_cancellation(self) -> bool:
        """Return whether an atomic step that is cancelled before it starts must continue, because
        an earlier run may have committed it. It then only looks for that outcome."""
        run = self._run
        if self._call.perform is None or not (run.is_recording and self._was_cancelled):
            return False
        is_known = run.history.outcome(self._slot) or run.may_have_committed(self._call, self._slot)
        return bool(is_known) and self._slot.failure is None

    async def _replay(self, recorded: Recorded, read: Callable[[JournalEntry], Any]) -> Any:
        run, slot = self._run, self._slot
        if self._branch is not None and run.order.is_free and run.order.pacer.is_due():
            await run.order.pacer.pause(self._branch)
        run.replay_output(slot)
        if slot.failure is not None:
            await self._replay_changes(recorded)
            raise run.replayed_failure(self._call, slot)
        is_of_this_attempt = run.history.last_failed_attempt < recorded.position
        self._is_replayed = is_of_this_attempt and recorded.position <= run.journal.inherited
        if run.history.asides:
            await self._replay_changes(recorded)
        else:
            await self._await_turn(recorded.position)
        if (run.locks or run.has_lost_key) and (problem := outdated(run, self._call, recorded)):
            await run.refuse(self._origin, *problem)
        self._outcome = recorded.entry.outcome
        value = await read_recorded(run, self._origin, recorded.entry, read)
        if self._call.returns is not Any:
            await keep_fields(run, self._origin, self._call, recorded.entry, self._call.returns)
        return value

    async def _replay_changes(self, recorded: Recorded) -> None:
        """Wait for the turn of an outcome, and change the step's arguments as it did."""
        changes = self._run.rules.checks.recorded_changes(self._call, self._slot, recorded.entry)
        await self._await_turn(recorded.position)
        if changes is not None and (problem := changes()):
            await self._run.refuse(self._origin, problem)

    async def _await_turn(self, position: int) -> None:
        self._turn = Turn()
        self._run.order.add(self._turn, position)
        for _ in range(self._slot.absorbs):
            try:
                await self._turn.wait()
            except asyncio.CancelledError:
                if not self._run.is_recording:
                    raise
        await self._receive(self._turn)
        self._run.replayed(position)

    async def _receive(self, turn: Turn) -> None:
        """Wait for the turn of an outcome. The handler cannot cancel an atomic step that has one,
        because it would conclude that the step had no effect."""
        while self._call.perform is not None and not turn.done:
            try:
                await turn.wait()
            except asyncio.CancelledError:
                if not self._run.is_recording:
                    raise
        await turn.wait()

    def _submit_outcome(
        self, items: Sequence[JournalWrite], on_written: Callable[[Written], object]
    ) -> Turn:
        """Do the same as `_submit`, and note the cancellations that the function has absorbed."""
        if self._was_cancelled and self._run.is_recording:
            assert self._task is not None
            key = self._slot.address.key(Note.ABSORBED, self._run.held.claim.fencing_token)
            count = b"%d" % (self._task.cancelling() - self._cancels)
            items = [JournalWrite(JournalState.STEP, key, count), *items]
        return self._submit(items, on_written)

    def _submit(
        self, items: Sequence[JournalWrite], on_written: Callable[[Written], object]
    ) -> Turn:
        """Write items, and return the turn that follows from their position."""
        turn = self._turn = Turn()

        def written(result: Written | Exception) -> None:
            if isinstance(result, Exception):
                turn.finish(result)
            else:
                on_written(result)
                self._run.order.add(turn, result.recorded.position)

        (self._files or self._run.journal).submit(items, written)
        return turn

    # ---- steps and effects

    def _decode(self, entry: JournalEntry) -> Any:
        return self._run.decode(self._call, entry.outcome)

    async def _sit_out_pause(self) -> None:
        """Wait while the task is paused. That time does not count toward asyncio timeouts."""
        try:
            while pausing.must_wait(self._run, self._call, self._origin.scope):
                with timeouts.paused(self._branch):
                    await pausing.until_resumed(self._run, self._slot)
        except asyncio.CancelledError:
            if not self._defers_cancellation():
                raise

    async def _prepare_files(self, files: RunFiles) -> None:
        self._files = files.step(self._call, self._slot, self._origin)
        await self._start_files()

    async def _start_files(self) -> None:
        if self._files is not None:
            with timeouts.paused(self._branch if self._files.must_restore else None):
                await self._files.start()

    async def _invoke(self, tries: Tries | None = None) -> Any:
        if self._files is not None:
            self._files.watch()
        is_timed = bool(tries and tries.timeout_ms)
        tracked = self._run.tracked(self._call, self._files, always=is_timed)
        with Scope(self._run, self._call, self._slot, given := self._given) as scope, tracked:
            timeout = None if tries is None else tries.begin(scope)
            expose = self._run.services.expose
            call = self._call if expose is None else expose(self._call)
            value = asyncio.to_thread(call.invoke) if call.in_thread else call.invoke()
            if inspect.isawaitable(value):
                with timeout or contextlib.nullcontext():
                    value = await (value if given is None else given.watched(value))
            elif timeout is not None:
                timeout.warn_of_plain_function()
        if self._run.thread_calls and (error := self._run.thread_calls.forgotten(self._call)):
            raise error
        if self._run.session_grants.held:
            self._mistakes = self._run.session_grants.check_return(self._run, scope)
        self._run.rules.returned(self._slot)
        return value

    async def _try(self) -> Any:
        tries = Tries(self._run, self._slot, self._policy)
        try:
            if tries.count:
                await self._back_off(tries, records=False)
            while True:
                try:
                    value = await self._invoke(tries)
                    if not tries.is_postponed:
                        return value
                except asyncio.CancelledError, GeneratorExit, TaskSuspended:
                    raise
                except BaseException as error:
                    if not tries.is_postponed and (self._was_cancelled or not tries.allow(error)):
                        raise
                tries.end()
                if not self._was_cancelled:
                    await self._back_off(tries, records=True)
                elif self._call.perform is None:
                    raise asyncio.CancelledError  # a postponement has taken its place
        finally:
            tries.scope = tries.timeout = None  # they refer back to the tries

    async def _back_off(self, tries: Tries, *, records: bool) -> None:
        """An atomic step that is cancelled here still looks for the outcome of an earlier try."""
        run = self._run
        try:
            if records:
                await tries.record()
            if self._files is not None:
                await self._files.take_back()
            await tries.pause(self._has_timeout)
            await self._sit_out_pause()
            await self._start_files()
        except asyncio.CancelledError:
            if self._call.perform is None or not (run.is_recording and self._was_cancelled):
                raise
        if not run.has_legacy_journal:  # other branches may have changed its data meanwhile
            self._given = run.rules.checks.given_to(self._call, self._slot)

    async def _run_step(self) -> Any:
        run, slot, inputs = self._run, self._slot, self._run.journal.inputs
        if self._may_defer:  # its entry may be recorded by a request that would overtake these
            await run.journal.write_briefly_deferred()
        if run.files is not None:
            await self._prepare_files(run.files)
        self._input = inputs.capture(self._call)
        self._given = run.rules.checks.given_to(self._call, slot)
        value = unread_value(run, self._call, slot) if run.history.asides else MISMATCH
        try:
            if value is MISMATCH:
                value = await self._try()
        except BaseException as error:
            await self._failed(error)
            raise
        if was_cancelled := self._was_cancelled:
            run.held.check_cut_short()
        changes = self._given.changes(self._slot) if self._given else ()
        outcome, value = run.outcome_of(self._call, value)
        if value is MISMATCH:
            await keep_unread(run, slot, outcome, has_changes=bool(changes or self._files))
            return run.decode(self._call, outcome)  # this raises the error
        marks = run.rules.entry_marks(self._call, slot)
        item = JournalWrite(JournalState.STEP, slot.key, outcome, marks=marks)
        item = inputs.attach(item, self._input)
        is_plain = not (was_cancelled or changes or self._call.perform or self._call.node)
        is_plain = is_plain and run.branches.alone and self._files is None
        if self._is_durable and is_plain and run.order.is_free and run.journal.can_defer:
            run.journal.defer([item])
            run.journal.send_deferred_soon()
            self._succeeded(run.journal.place(item, None))
            return value
        if is_plain and run.journal.is_idle:
            # A submit records only the key and the outcome of a token's step, which has no name.
            if (
                self._may_defer
                and run.order.is_free
                and (self._call.named or not (marks or item.input))
            ):
                run.held.check_signalled()
                run.journal.defer([item])
                self.deferred_key, self._outcome = item.key, outcome
                return value
            # Writing from the handler's own task saves a task and three iterations of the loop.
            # Without this path, the benchmark `agent-run` completes 16 % fewer runs a second.
            try:
                known = await run.journal.write_exclusively(item)
            except asyncio.CancelledError:
                self._submit([item], self._succeeded)  # a repeat changes nothing if it has arrived
                raise
            if known is None and not self._call.named and run.order.is_free:
                self._outcome = outcome  # no other call can refer to it, or come before it
                return value
            written = run.journal.place(item, known)
            self._succeeded(written)
            self._turn = Turn()
            run.order.add(self._turn, written.recorded.position)
            await self._turn.wait()
        else:
            self._submit_outcome([*changes, item], self._succeeded).is_hidden = self._is_hidden
            await self._receive(self._turn)
        return value if self._outcome == outcome else self._call.decode(self._outcome)

    def _succeeded(self, written: Written) -> None:
        self._outcome = written.recorded.entry.outcome
        if self._call.named or self._call.node:
            self._run.history.outcomes[self._call.kind, self._slot.key] = written.recorded

    async def _run_command(self, send: Send, prepare: Prepare | None) -> JournalEntry:
        run, entries = self._run, list[JournalEntry]()

        async def request(turn: Turn) -> None:  # it outlives a cancelled call, as a write does
            try:
                written = await run.send(self._slot.key, send)
            except Exception as error:
                turn.finish(error)
                return
            if written is None:
                turn.finish()
                return
            self._succeeded(written)
            entries.append(written.recorded.entry)
            run.order.add(turn, written.recorded.position)

        try:
            with Scope(run, self._call, self._slot):
                while not entries:
                    if prepare is not None:
                        await prepare()
                    self._turn = Turn()
                    run.journal.keep(request(self._turn))
                    await self._turn.wait()
        except Exception as error:
            await self._failed(error)
            raise
        return entries[0]

    async def _run_effect(self, repeatable: bool) -> Any:
        effects = self._run.effects
        if self._run.files is not None:
            await self._prepare_files(self._run.files)
        self._run.running_effects.add(ended := asyncio.get_running_loop().create_future())
        try:
            announced = await self._announce(repeatable)
            if isinstance(announced, bytes):
                return await self._ended_earlier(announced)
            self._given = self._run.rules.checks.given_to(self._call, self._slot)
            value = await self._act(announced)
        except BaseException as error:
            await self._failed(error)
            raise
        finally:
            self._run.running_effects.remove(ended)
            ended.set_result(None)
        changes = self._mistakes or (self._given.changes(self._slot) if self._given else ())
        self._outcome, value = self._run.outcome_of(self._call, value)
        items = effects.ending(announced, self._slot, self._outcome, may_wait=bool(self._files))
        await self._submit_outcome([*changes, *items], self._succeeded).wait()
        self._run.check_mistakes()
        return self._run.decode(self._call, self._outcome) if value is MISMATCH else value

    async def _ended_earlier(self, outcome: bytes) -> Any:
        """Return an outcome that the history did not have, and give it a position."""
        if self._files is not None:
            self._files.ended_earlier()
        self._run.replay_output(self._slot)
        self._outcome = outcome

        def placed(written: Written) -> None:
            position, note = written.recorded
            recorded = Recorded(position, note._replace(outcome=outcome))
            self._run.history.outcomes[Kind.EFFECT, self._slot.key] = recorded

        await self._submit([self._run.effects.position(self._slot)], placed).wait()
        return self._call.decode(outcome)

    async def _announce(self, repeatable: bool) -> bytes | Announced:
        """Announce an effect. If the call is cancelled meanwhile, the announcement is withdrawn."""
        effects, start = self._run.effects, self._run.journal.start
        given, marks = (
            effects.capture(self._call),
            self._run.rules.entry_marks(self._call, self._slot),
        )
        begun = start(effects.begin(self._call, given, repeatable=repeatable, marks=marks))
        try:
            return await shielded(begun)
        except asyncio.CancelledError:
            await effects.withdraw(begun)
            raise

    async def _act(self, announced: Announced) -> Any:
        run = self._run
        try:
            if not run.held.is_cancelled:
                return await self._invoke()
        except Exception as error:
            if self._call.had_no_effect(error):
                await shielded(run.journal.start(run.effects.abandon(announced)))
            raise
        await shielded(run.journal.start(run.effects.abandon(announced)))
        raise run.held.cancellation()

    async def _failed(self, error: BaseException) -> None:
        """Record an exception of the call, and wait until the handler may see it."""
        if isinstance(error, asyncio.CancelledError):
            is_failure = not (self._was_cancelled or isinstance(error, TaskSuspended))
        else:
            is_failure = isinstance(error, Exception) and not isinstance(error, TaskCancelledError)
        if not is_failure or not self._run.is_recording:
            return
        if self._files is not None:
            await self._files.failed(error)
        item, seen = self._run.exception(self._call, self._slot, error)
        item = self._run.journal.inputs.attach(item, self._input)
        changes = self._given.changes(self._slot) if self._given else ()
        await self._submit_outcome([*changes, item], self._run.learn).wait()
        self._run.raising(self._slot, seen)
        if seen is not error:
            raise seen

    # ---- waits

    async def _wait(self, signals: Sequence[str], options: WaitOptions) -> JournalEntry:
        run, turn, ended = self._run, Turn(), list[JournalEntry]()
        deadline_ms: float | None = self._slot.deadline_ms
        if deadline_ms is None and (duration_ms := duration_of(signals, options)) is not None:
            deadline_ms = run.waits.now_ms() + duration_ms

        def on_end(result: Recorded | BaseException) -> None:
            if isinstance(result, BaseException):
                turn.finish(result)
            else:
                ended.append(result.entry)
                turn.is_hidden = bool(Due(self._slot.key, result.entry).child)
                run.order.add(turn, result.position)

        keeps = options.get("keep_concurrency", False)
        self._pending = Pending(self._slot, signals, deadline_ms, keeps, on_end, self._has_timeout)
        self._turn = turn
        run.waiting_begins()
        run.waits.add(self._pending)
        await turn.wait()
        self._outcome = ended[0].outcome
        return ended[0]

    def _has_timeout(self) -> bool:
        return bool(self._timeouts())

    # ---- cancellation

    @property
    def _was_cancelled(self) -> bool:
        return self._task is not None and self._task.cancelling() > self._cancels

    def _timeouts(self) -> dict[str, Timer]:
        return {} if self._branch is None else timeouts.enclosing(self._branch)

    async def _cancelled(self, visit: Visit, error: asyncio.CancelledError) -> None:
        """Record that the handler has cancelled the call, and wait for the turn of that."""
        run = self._run
        self._turn.finish()
        if self._pending is not None:
            run.waits.withdraw(self._pending)
        if run.is_suspended:
            raise run.suspension() from None
        if not (run.is_recording and run.order.is_open and self._was_cancelled):
            return
        slot = self._slot
        if not run.has_legacy_journal and self._given is not None and self._call.kind is Kind.STEP:
            self._given.changes(slot)
        await run.rules.failures.admit_cancellation(visit, self._expired)
        if slot.cancelled and slot.failure is not None:
            run.replay_output(slot)
            self._turn = Turn()
            run.order.add(self._turn, position := slot.failure.position)
            await self._hold(self._turn)
            run.replayed(position)
        else:
            await self._record_cancellation()
        run.raising(slot, error)

    async def _expired(self) -> list[str]:
        """Return the names of the call's timeouts that have expired."""
        looked = Turn()

        def look() -> None:  # the task must be suspended for this
            self._timers = self._timeouts()
            expired.extend(at for at, one in self._timers.items() if one.expired())
            looked.finish()

        expired: list[str] = []
        asyncio.get_running_loop().call_soon(look)
        await self._hold(looked)
        return expired

    async def _record_cancellation(self) -> None:
        run, is_wait = self._run, self._call.kind is Kind.WAIT
        if is_wait:
            run.waits.cancelling += 1
        try:
            expired = await self._expired()
            if run.has_ended:
                return  # it would come after the entry that drops the attempt's cancellations
            if self._is_replayed and self._has_timed_out(expired):
                run.break_with(
                    ReplayError(
                        f"a timeout cancelled {self._call}, which had succeeded before. Give the"
                        " timeout the same duration in every run"
                    )
                )
            expired += [at for at, one in self._timeouts_at_start.items() if one.expired()]
            if self._encloses_commit and self._has_timed_out(expired):
                run.break_with(hidden_commit(f"{self._call}, whose transaction may have committed"))
            content = {"timeouts": sorted(set(expired)), "after_ms": run.elapsed_ms}
            timers = [*self._timers, *self._timeouts_at_start]
            content |= run.rules.failures.describe_cancellation(self._slot, timers, expired)
            item = run.raised.failure(self._slot, Note.CANCELLED, content)
            item = run.journal.inputs.attach(item, self._input)
            if run.commits is not None:
                outer = self._outer_timeouts.values()
                run.commits.cancelled(item.key, [one for one in outer if one.expired()])
            await self._hold(self._submit([item], run.learn))
        finally:
            if is_wait:
                run.waits.cancelling -= 1

    @property
    def _encloses_commit(self) -> bool:
        run, slot = self._run, self._slot
        is_known = run.commits is not None and slot.scope in run.commits.enclosing
        return is_known or Aside.ENCLOSES.key(slot) in run.history.asides

    def _has_timed_out(self, expired: list[str]) -> bool:
        """Return whether a timeout has expired since the call began. A call in a `finally` block
        may run under timeouts that had expired before; those of its own task had cancelled it."""
        own = sum(at.startswith("0.") for at in expired)
        return own > self._cancels or len(set(expired) - set(self._expired_at_start)) > own

    async def _hold(self, turn: Turn) -> None:
        """Wait for a turn although the task is cancelled, possibly more than once."""
        while not turn.done and self._run.is_recording:
            with contextlib.suppress(asyncio.CancelledError, Exception):
                await turn.wait()
        if isinstance(turn.error, PermanentError):
            raise turn.error
