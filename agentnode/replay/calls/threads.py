"""Steps and effects of a handler that runs in threads.

The function runs in the calling thread, and only the writes go to the event loop. Threads cannot
cancel a call, and the order between them is not recorded."""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import Any

from agentnode.base.ports import JournalEntry, JournalState, JournalWrite
from agentnode.errors import PermanentError, TaskCancelledError, TaskSuspended
from agentnode.replay.calls import pausing
from agentnode.replay.calls.asides import keep_unread, unread_value
from agentnode.replay.calls.locks import outdated
from agentnode.replay.calls.retry_policy import Policy
from agentnode.replay.calls.tries import Tries
from agentnode.replay.execution.branches import Origin
from agentnode.replay.execution.resources import RunFiles, RunLocks, StepFiles
from agentnode.replay.execution.run import Run, Send
from agentnode.replay.execution.scope import Given, Scope
from agentnode.replay.execution.unreadable import keep_fields, park_or_raise
from agentnode.replay.journal.call import Call, name_of
from agentnode.replay.journal.effects import Announced
from agentnode.replay.journal.inputs.recorder import Captured
from agentnode.replay.journal.outcomes import MISMATCH
from agentnode.replay.journal.slots import Slot
from agentnode.replay.journal.store import Written

OnLoop = Callable[[Coroutine[Any, Any, Any]], Any]
"""Runs a coroutine on the worker's event loop, and blocks until it has returned."""


class BlockingCall:
    """One call, from its start until the handler has its outcome."""

    def __init__(self, run: Run, call: Call, origin: Origin, on_loop: OnLoop) -> None:
        self._run = run
        self._call = call
        self._origin = origin
        self._on_loop = on_loop
        self._slot: Slot
        self._input: Captured | None = None  # of a step that runs
        self._given: Given | None = None  # likewise, if it gets anything that it can change
        self._files: StepFiles | None = None  # likewise, if the run has a workspace
        self._mistakes: Sequence[JournalWrite] = ()  # to record with an effect's outcome

    def step(self, policy: Policy | None = None) -> Any:
        """Return the outcome of a step, which is tried as often as the policy allows."""
        return self._observe(lambda: self._run_step(policy))

    def once(self, repeatable: bool) -> Any:
        """Return the outcome of an effect."""
        return self._observe(lambda: self._run_effect(repeatable))

    def command(self, send: Send, prepare: Callable[[], object] | None = None) -> JournalEntry:
        """Return the entry that a command has written. `prepare` runs before each `send`."""
        entry: JournalEntry = self._observe(lambda: self._run_command(send, prepare), as_entry=True)
        return entry

    def _observe(self, perform: Callable[[], tuple[bytes, Any]], *, as_entry: bool = False) -> Any:
        run = self._run
        call = self._call = run.rules.identify(self._call)
        if run.services.hold is not None:
            perform = self._hold
        else:
            perform = partial(self._after_pause, perform)

        def work() -> tuple[bytes, Any]:
            if items := run.rules.items_before(call, self._slot, is_command=as_entry):
                self._on_loop(run.journal.write(*items))
            if (replayed := self._replay(as_entry)) is not None:
                return replayed
            if run.locks is None or run.services.hold is not None or self._origin.scope is not None:
                return perform()
            return self._respecting(run.locks, perform)

        run.check()
        self._slot = run.begin(call, self._origin)
        visit = None
        try:
            if (gate := run.calls.held_back) is not None:
                self._on_loop(gate.wait())
            run.check()
            visit = run.enter(self._slot)
            if run.rules.must_admit(visit):
                self._on_loop(run.rules.admit(visit))
                self._slot = visit.slot
            outcome, value = work()
            run.rules.leave(call, self._slot)
        except Exception as error:
            if run.is_recording:
                run.observe(call, self._origin, error)
            raise
        finally:
            if self._files is not None:
                with contextlib.suppress(RuntimeError):  # the worker has ended
                    run.services.loop.call_soon_threadsafe(self._files.end)
            run.end(call, self._origin, visit)
        run.observe(call, self._origin, outcome)
        return value

    def _after_pause(self, perform: Callable[[], tuple[bytes, Any]]) -> tuple[bytes, Any]:
        if pausing.must_wait(self._run, self._call, self._origin.scope):
            self._on_loop(pausing.until_resumed(self._run, self._slot))
        return perform()

    def _respecting(
        self, locks: RunLocks, perform: Callable[[], tuple[bytes, Any]]
    ) -> tuple[bytes, Any]:
        if (obstacle := locks.obstacle(may_block=True)) or locks.has_releases:
            self._on_loop(locks.before_call(self._origin, obstacle))
        with locks.acting(), locks.calling():
            return perform()

    def _hold(self) -> Any:
        assert self._run.services.hold is not None
        return self._on_loop(self._run.services.hold(self._slot))

    def _replay(self, as_entry: bool) -> tuple[bytes, Any] | None:
        if self._slot.failure is not None and not self._slot.cancelled:
            self._run.replay_output(self._slot)
            self._run.replayed(self._slot.failure.position)
            self._replay_changes(self._slot.failure.entry)
            raise self._run.replayed_failure(self._call, self._slot)
        if (recorded := self._run.history.outcome(self._slot)) is None:
            return None
        self._run.replay_output(self._slot)
        self._run.replayed(recorded.position)
        self._replay_changes(entry := recorded.entry)
        run, call = self._run, self._call
        if (run.locks or run.has_lost_key) and (problem := outdated(run, call, recorded)):
            self._on_loop(run.refuse(self._origin, *problem))
        try:
            value = entry if as_entry else run.decode(call, entry.outcome)
        except Exception as error:
            self._on_loop(park_or_raise(run, self._origin, error, entry))
            raise
        if call.returns is not Any and run.rules.checks.lost_fields(entry.outcome, call.returns):
            self._on_loop(keep_fields(run, self._origin, call, entry, call.returns))
        return entry.outcome, value

    def _replay_changes(self, entry: JournalEntry) -> None:
        changes = self._run.rules.checks.recorded_changes(self._call, self._slot, entry)
        if changes is not None and (problem := changes()):
            self._on_loop(self._run.refuse(self._origin, problem))

    def _changes(self) -> Sequence[JournalWrite]:
        return self._mistakes or (self._given.changes(self._slot) if self._given else ())

    async def _prepare_files(self, files: RunFiles) -> None:
        self._files = files.step(self._call, self._slot, self._origin)
        if self._files is not None:
            await self._files.start()

    async def _back_off(self, tries: Tries) -> None:
        if self._files is not None:
            await self._files.take_back()
        await tries.pause(lambda: False)
        if pausing.must_wait(self._run, self._call, self._origin.scope):
            await pausing.until_resumed(self._run, self._slot)
        if self._files is not None:
            await self._files.start()

    def _invoke(self, tries: Tries | None = None) -> Any:
        if self._files is not None:
            self._files.watch()
        is_timed = bool(tries and tries.timeout_ms)
        tracked = self._run.tracked(self._call, self._files, always=is_timed)
        with Scope(self._run, self._call, self._slot, self._given) as scope, tracked:
            timeout = None if tries is None else tries.begin(scope)
            expose = self._run.services.expose
            invoke = (self._call if expose is None else expose(self._call)).invoke
            value = invoke() if timeout is None else timeout.call(invoke, self._on_loop)
        if self._run.session_grants.held:
            self._mistakes = self._run.session_grants.check_return(self._run, scope)
        self._run.rules.returned(self._slot)
        return value

    def _try(self, policy: Policy | None) -> Any:
        tries = Tries(self._run, self._slot, policy)
        try:
            while True:
                if tries.count:
                    self._on_loop(self._back_off(tries))
                try:
                    value = self._invoke(tries)
                    if not tries.is_postponed:
                        return value
                except TaskSuspended:
                    raise
                except BaseException as error:
                    if not (tries.is_postponed or tries.allow(error)):
                        raise
                tries.end()
                self._on_loop(tries.record())
        finally:
            tries.scope = tries.timeout = None  # they refer back to the tries

    def _refuse_coroutine(self, value: Any) -> Any:
        """Return a function's result, unless it is async and so has not run."""
        if inspect.iscoroutine(value) and inspect.iscoroutinefunction(self._call.function):
            value.close()
            raise PermanentError(
                f"{name_of(self._call.function)!r} is async, so a plain handler cannot run it: "
                "declare the handler with `async def`, and await its calls of `ctx`"
            )
        return value

    def _run_step(self, policy: Policy | None) -> tuple[bytes, Any]:
        inputs = self._run.journal.inputs
        if self._run.files is not None:
            self._run.files.check_thread(self._call)
            self._on_loop(self._prepare_files(self._run.files))
        self._input = inputs.capture(self._call)
        self._given = self._run.rules.checks.given_to(self._call, self._slot)
        value = unread_value(self._run, self._call, self._slot)
        try:
            if value is MISMATCH:
                value = self._try(policy)
        except Exception as error:
            self._failed(error)
            raise
        self._run.held.check_cut_short()
        changes, marks = self._changes(), self._run.rules.entry_marks(self._call, self._slot)
        outcome, value = self._run.outcome_of(self._call, self._refuse_coroutine(value))
        if value is MISMATCH:
            has_changes = bool(changes or self._files)
            self._on_loop(keep_unread(self._run, self._slot, outcome, has_changes=has_changes))
            return outcome, self._run.decode(self._call, outcome)  # this raises the error
        item = JournalWrite(JournalState.STEP, self._slot.key, outcome, marks=marks)
        counts = self._record(*changes, inputs.attach(item, self._input))
        return counts, value if counts == outcome else self._call.decode(counts)

    def _run_command(
        self, send: Send, prepare: Callable[[], object] | None
    ) -> tuple[bytes, JournalEntry]:
        written = None
        try:
            with Scope(self._run, self._call, self._slot):
                while written is None:
                    if prepare is not None:
                        prepare()
                    written = self._on_loop(self._run.send(self._slot.key, send))
        except Exception as error:
            self._failed(error)
            raise
        recorded = written.recorded
        if self._call.named:
            self._run.history.outcomes[self._call.kind, self._slot.key] = recorded
        return recorded.entry.outcome, recorded.entry

    def _run_effect(self, repeatable: bool) -> tuple[bytes, Any]:
        effects = self._run.effects
        if self._run.files is not None:
            self._run.files.check_thread(self._call)
            self._on_loop(self._prepare_files(self._run.files))
        try:
            given = effects.capture(self._call)
            marks = self._run.rules.entry_marks(self._call, self._slot)
            announced = self._on_loop(
                effects.begin(self._call, given, repeatable=repeatable, marks=marks)
            )
            if isinstance(announced, bytes):
                if self._files is not None:
                    self._on_loop(self._ended_earlier(self._files))
                return announced, self._call.decode(announced)
            self._given = self._run.rules.checks.given_to(self._call, self._slot)
            value = self._act(announced)
        except Exception as error:
            self._failed(error)
            raise
        outcome, value = self._run.outcome_of(self._call, value)
        items = effects.ending(announced, self._slot, outcome, may_wait=bool(self._files))
        self._record(*self._changes(), *items)
        self._run.check_mistakes()
        return outcome, self._run.decode(self._call, outcome) if value is MISMATCH else value

    @staticmethod
    async def _ended_earlier(files: StepFiles) -> None:
        files.ended_earlier()

    def _act(self, announced: Announced) -> Any:
        run = self._run
        try:
            if not run.held.is_cancelled:
                return self._refuse_coroutine(self._invoke())
        except Exception as error:
            is_async = inspect.iscoroutinefunction(self._call.function)
            if self._call.had_no_effect(error) or (is_async and type(error) is PermanentError):
                self._on_loop(run.effects.abandon(announced))
            raise
        self._on_loop(run.effects.abandon(announced))
        raise run.held.cancellation()

    def _record(self, *items: JournalWrite) -> bytes:
        """Record an outcome, and return the one that counts."""
        recorded = self._on_loop(self._write(*items)).recorded
        if self._call.named:
            self._run.history.outcomes[self._call.kind, self._slot.key] = recorded
        outcome: bytes = recorded.entry.outcome
        return outcome

    def _failed(self, error: Exception) -> None:
        run = self._run
        if isinstance(error, TaskCancelledError) or not run.is_recording:
            return
        if self._files is not None:
            self._on_loop(self._files.failed(error))
        item, seen = run.exception(self._call, self._slot, error)
        self._on_loop(self._note(*self._changes(), run.journal.inputs.attach(item, self._input)))
        run.raising(self._slot, seen)
        if seen is not error:
            raise seen

    async def _note(self, *items: JournalWrite) -> None:
        self._run.learn(await self._write(*items))

    def _write(self, *items: JournalWrite) -> Coroutine[Any, Any, Written]:
        return (self._files or self._run.journal).write(*items)
