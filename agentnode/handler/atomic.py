"""Atomic steps, whose effect and outcome another system commits together. This is not public API.

An adapter, such as `coord.integrations.sql`, runs the application's function through `perform`.
Replay identifies the step by that function, its arguments and the values that it captures. The
adapter promises that the step raises an exception only if it has had no effect in any attempt."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from types import FunctionType, MethodType
from typing import Any, NoReturn

from agentnode.errors import PermanentError, ReplayError, TaskCancelledError
from agentnode.handler.child_handles import blocking
from agentnode.handler.context import AsyncTaskContext, TaskContext
from agentnode.interpreter.functions import code_object
from agentnode.replay.calls.asides import key_read_items
from agentnode.replay.calls.likeness import Likeness, all_match, likenesses
from agentnode.replay.calls.retry_policy import current_policy
from agentnode.replay.execution.commits import Commits
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import Scope, current_step
from agentnode.replay.journal.argument_hashes import has_fields
from agentnode.replay.journal.arguments import captured_mark, plain_text
from agentnode.replay.journal.call import Call as Call  # noqa: PLC0414
from agentnode.replay.journal.call import Kind
from agentnode.replay.journal.functions import (
    captured_values,
    given_values,
    inner_function,
    is_of_application,
    parameter_name,
)
from agentnode.replay.journal.history import Aside
from agentnode.replay.journal.marks import digest
from agentnode.replay.journal.mutations import SEPARATOR, Containers
from agentnode.replay.journal.outcomes import MISMATCH, require_schema
from agentnode.replay.journal.reads import SKIPPED_EFFECT
from agentnode.replay.journal.store import insist
from coord.client import ClusterStatus


def atomic_step(
    ctx: AsyncTaskContext | TaskContext,
    perform: Callable[[Execution], Any],
    function: Callable[..., Any],
    args: Sequence[Any],
    kwargs: Mapping[str, Any],
    key: str | None,
    store: tuple[object, str],
) -> Any:
    """Do the same as `ctx.step`, but await `perform` in place of calling the function. In a plain
    handler, its coroutine must finish without suspending. `store` stands for where the step
    commits: an object, which is compared by identity, and a place in it."""
    ctx._check_process()
    run = ctx._run
    origin, policy = run.origin(), current_policy(run)
    run.commits = commits = run.commits or Commits()
    executions: list[Execution] = []
    task: asyncio.Task[Any] | None = None
    cancels = 0

    def call() -> Call:
        found = _identified(run, function, args, kwargs, key, origin.inside)
        _check_distinct(run, commits, found, origin.site, store)
        return found._replace(perform=start)

    def start(call: Call) -> Any:
        is_cancelled = task is not None and task.cancelling() > cancels
        executions.append(execution := Execution(ctx, call, is_cancelled=is_cancelled))
        work = perform(execution)
        return blocking(work) if isinstance(ctx, TaskContext) else work

    @contextmanager
    def no_error_after_commit() -> Iterator[None]:
        try:
            yield
        except Exception as error:  # the journal is full, for example
            has_committed = any(one.has_committed for one in executions)
            if has_committed and run.is_recording and not isinstance(error, TaskCancelledError):
                run.break_with(PermanentError(f"the transaction has committed, but {error}"))
            raise
        finally:
            executions.clear()  # they refer back to this list

    if isinstance(ctx, TaskContext):
        with no_error_after_commit():
            return ctx._new_call(run, call(), origin, ctx._on_loop).step(policy)

    async def step() -> Any:
        nonlocal task, cancels
        task = asyncio.current_task()
        cancels = 0 if task is None else task.cancelling()
        with no_error_after_commit():
            return await ctx._new_call(run, call(), origin).atomic_step(commits, policy)

    return run.to_await(step(), origin)


def _identified(
    run: Run,
    function: Callable[..., Any],
    args: Sequence[Any],
    kwargs: Mapping[str, Any],
    key: str | None,
    inside: str,
) -> Call:
    # Only their order would tell closures apart, and in another order they would swap keys.
    captured = captured_mark(_captured(run, function)) if run.has_legacy_journal else ""
    found = run.rules.step_of(function, args, kwargs, key, inside + captured)
    require_schema(found.returns, found.span_name)
    if not (run.has_legacy_journal and found.named):
        return found
    target = digest(f"{[*map(plain_text, given_values(found).values())]}{captured}", 12)
    return found._replace(target=target)


def _captured(run: Run, function: object) -> dict[str, Any]:
    """Return the variables of a closure, or the object of a method if that is plain data."""
    owner = getattr(inner_function(function), "__self__", None)
    if has_fields(owner) and id(owner) not in run.rules.checks.shared:
        return {"self": owner}
    return captured_values(function, run.rules.checks.shared)


def _check_distinct(
    run: Run, commits: Commits, call: Call, site: str, store: tuple[object, str]
) -> None:
    """End the attempt if an earlier call has the same key, or the same line and identity, but is
    another call. Only their order would tell them apart, and the next run may have another."""
    text, objects = call.target + store[1], [Likeness(store[0]), *_objects_of(run, call)]
    at = call.identity, site if run.has_legacy_journal and not call.named else ""
    first_text, first = commits.objects.setdefault(at, (text, objects))
    if text != first_text or not all_match(first, objects):
        same = "line" if run.has_legacy_journal else "name"
        how = "key, but other arguments or" if call.named else f"{same} and plain data, but"
        run.break_with(
            ReplayError(
                f"{call} did not run, because a replay could confuse it with an earlier call, which"
                f" has the same {how} another engine, function or object. Give each call its own"
                ' key, such as key=f"refund-{order.id}"'
            )
        )


def _objects_of(run: Run, call: Call) -> list[Likeness]:
    """Return the objects that a call uses, and that its identity does not cover."""
    function = inner_function(call.function)
    values = [*given_values(call).values()] if call.named else []
    if type(function) is MethodType:
        values.append(function.__self__)
        function = function.__func__
    is_nested = type(function) is FunctionType and "<" in function.__qualname__
    code = (
        code_object(function)
        if is_nested and id(function) not in run.rules.checks.shared
        else function
    )
    values += captured_values(function, ()).values()
    return [Likeness(code), *likenesses(values, run.rules.checks.shared)]


class Execution:
    """One execution of an atomic step. `may_have_committed` is true if an earlier one may have had
    its effect, or may still have it."""

    def __init__(
        self, ctx: AsyncTaskContext | TaskContext, call: Call, *, is_cancelled: bool
    ) -> None:
        run, step = ctx._run, current_step()
        assert step is not None
        self._ctx, self._run, self._is_cancelled = ctx, run, is_cancelled
        self.call, self.claim, self._step = call, run.held.claim, step
        self.is_blocking = isinstance(ctx, TaskContext)
        self.has_legacy_journal = run.has_legacy_journal
        if self.claim.hedged:
            raise PermanentError(
                "a hedged task cannot make a transaction, because its second copy would repeat it:"
                " remove hedge_after_ms, or move the transaction to the parent"
            )
        if run.reads is not None:
            run.doubt("cached effect", f"{call} {SKIPPED_EFFECT}")
        slot, history = step.slot, run.history
        self.key = run.keys.key_of(slot, step.timeline)
        self._announcement = key_read_items(run, step)
        if history.has_last_failed(slot):
            # An edit may change a step that has failed, but not one that may have succeeded since.
            token = history.failed_under[slot.scope]
            self._announcement.append(
                Aside.RETRIED.item(slot, json.dumps(call.target).encode(), token)
            )
        self._announce_enclosing(step)
        self.may_have_committed = run.may_have_committed(call, slot)
        self.has_committed = False
        self._given = given_values(call) | _captured(run, call.function)
        self._containers = Containers(self._given, run.rules.checks.shared)
        self._is_alone = run.branches.is_sequential

    def _announce_enclosing(self, step: Scope) -> None:
        """The key depends on the steps around this one, so they may have acted too."""
        run, outer = self._run, step.outer
        while outer is not None and outer.owner is run:
            if outer.call.kind is Kind.STEP and is_of_application(outer.call):
                note = Aside.ENCLOSES.item(outer.slot, b"null")  # a repeat adds no entry
                self._announcement += [*key_read_items(run, outer), note]
            outer = outer.outer

    @property
    def is_observed(self) -> bool:
        """False once the attempt has ended, so that no outcome of the step would be recorded."""
        return self._run.is_recording

    def namespace(self) -> str:
        """Return the namespace of the task."""
        if self.claim.task_id == "local":
            return ""
        return self._run.services.client()._discovery.access.credentials.namespace

    async def cluster_status(self) -> ClusterStatus:
        """Return the status of the task's cluster."""
        read = insist(self._run.held, self._run.services.client().cluster.status)
        return self._ctx._on_loop(read) if isinstance(self._ctx, TaskContext) else await read

    def check_cancelled(self) -> None:
        """Raise TaskCancelledError if another worker may have the task. Any thread may call it."""
        self._run.held.check_cancelled()

    async def announce(self) -> None:
        """Record that the step may act. This must be durable before the step acts, or
        edited code could repeat it under another key. Raises CancelledError if the handler has
        cancelled the call before it started."""
        if self._announcement and isinstance(self._ctx, TaskContext):
            self._ctx._on_loop(self._run.journal.write(*self._announcement))
        elif self._announcement:
            await self._run.journal.write_in_order(*self._announcement)
        if self._is_cancelled:
            raise asyncio.CancelledError

    async def pause(self, seconds: float) -> None:
        """Wait before another try. Raises TaskCancelledError if the attempt has ended."""
        if isinstance(self._ctx, TaskContext):  # a test cluster's clock runs only on the loop
            self._ctx._on_loop(asyncio.sleep(seconds))
        else:
            await asyncio.sleep(seconds)
        self.check_cancelled()

    def postpone_for_outage(self, error: Exception) -> None:
        """End this execution if the run waits out this error, which is marked as an outage. Another
        execution then follows before the handler sees anything, even a cancellation."""
        self._step.tries.postpone_for_outage(error)

    def warn(self, text: str) -> None:
        """Report a warning about the step, once in a run."""
        self._run.warn_once(str(self.call), text)

    def encode(self, value: object) -> bytes:
        """Return an outcome as it is stored. Raises PermanentError if a replay could not read it
        back."""
        data, seen = self._run.rules.checks.round_trip(self.call, value)
        if seen is MISMATCH:
            if not self.has_legacy_journal:
                text = (
                    f"the transaction was rolled back, because the outcome of {self.call} does not"
                    f" match its return annotation: {json.loads(data)['$mismatch'][0]}"
                )
                self._run.rules.checks.unusable(self.call, PermanentError(text))
            data = self.call.encode(value)  # usually, this raises a more precise error
            self.call.decode(data)
        return data

    def check_unchanged(self) -> None:
        """Raise PermanentError if the function has changed what it was given. A crash after the
        commit would lose that change. With several branches, another one may have made it."""
        if not self.has_legacy_journal and self._step.given is not None:
            self._step.given.changes(self._step.slot)
        if self._is_alone and (changed := self._containers.changed):
            raise PermanentError(
                f"the transaction was rolled back, because {self.call} changed"
                f" {self._name_of(changed[0])}, which a rollback does not undo and a crash would"
                " lose: change a copy, and return the new value"
            )

    def check_repeatable(self) -> None:
        """Raise RuntimeError if another try would not get the same values as the first."""
        iterators = [name for name, one in self._given.items() if isinstance(one, Iterator)]
        if used := [*self._containers.changed, *iterators]:
            raise RuntimeError(
                f"the transaction was rolled back, and {self.call} cannot run again, because it may"
                f" have used up {self._name_of(used[0])}: pass a list, and leave it unchanged"
            )

    def _name_of(self, path: str) -> str:
        return repr(parameter_name(self.call, path.partition(SEPARATOR)[0]))

    def committed(self, data: bytes) -> Any:
        """Return a stored outcome. From now on, an exception fails the attempt."""
        self.has_committed = True
        try:
            return self.call.decode(data)
        except PermanentError as error:  # the annotation was edited since
            self.abort(PermanentError(f"the transaction has committed, but {error}"))

    def abort(self, error: Exception) -> NoReturn:
        """Fail the attempt without recording a failure of the step, even if the handler catches
        the error. The next attempt continues as it would after a crash."""
        self._run.break_with(error)
