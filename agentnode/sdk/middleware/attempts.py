"""Middleware around one run of a handler."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextvars import copy_context
from functools import partial

from agentnode.base.held import CancelReason, Loss
from agentnode.base.outcome import (
    Done,
    Failed,
    Outcome,
    Restarted,
    Stopped,
    from_exception,
    give_up_locks,
)
from agentnode.errors import TaskCancelledError
from agentnode.handler.context import AsyncTaskContext, TaskContext
from agentnode.replay.execution.run import Run
from agentnode.sdk.middleware.calls import WrappedBlockingCall, WrappedCall
from agentnode.sdk.middleware.chain import Chain, Interrupted
from agentnode.sdk.middleware.layers import set_since
from agentnode.sdk.middleware.operation import Middleware
from agentnode.sdk.middleware.scope import AttemptScope, current_scope
from agentnode.sdk.middleware.submits import around_child


class AroundAttempt:
    """Create this in the handler's task or thread, once the journal is loaded. In a thread, its
    methods are `blocking`."""

    def __init__(
        self, middleware: Sequence[Middleware], name: str, context: AsyncTaskContext | TaskContext
    ) -> None:
        self._run = run = context._run
        self._scope = scope = AttemptScope(middleware, run)
        self._on_loop = context._on_loop if isinstance(context, TaskContext) else None
        if isinstance(context, TaskContext):
            context._new_call = partial(WrappedBlockingCall, scope)
        else:
            context._new_call = partial(WrappedCall, scope)
        run.around_child = partial(around_child, scope)
        operation = scope.operation("attempt", name, replay=_is_replay(run))
        self._chain = Chain(
            middleware, operation, scope.seen, self._on_loop, on_baggage=scope.on_baggage
        )

    async def enter(self) -> None:
        """Start the middleware. Call `exit` even if this raises."""
        before = copy_context()
        current_scope.set(self._scope)
        self._run.is_in_handler = False
        try:
            await self._chain.enter()
        except Exception as error:
            self._scope.abort(error)
        self._run.is_in_handler = True
        self._scope.variables = set_since(before)

    async def exit(self, outcome: Outcome) -> Outcome:
        """End the middleware. Return the handler's outcome, unless cleanup fails after a result."""
        try:
            concluding = self._run.conclude(outcome)
            outcome = await concluding if self._on_loop is None else self._on_loop(concluding)
        except asyncio.CancelledError, TaskCancelledError:
            outcome = _instead_of(outcome, Stopped())
        error, self._run.is_in_handler = self._error_of(outcome), False
        try:
            failure = await self._chain.exit(error)
        except asyncio.CancelledError:
            return _instead_of(outcome, Stopped()) if error is None else outcome
        finally:
            self._scope.seen.clear()
        return outcome if failure is None else _instead_of(outcome, from_exception(failure, ()))

    def _error_of(self, outcome: Outcome) -> BaseException | None:
        """Return what `yield` raises. This mirrors how the worker settles the attempt."""
        run, held = self._run, self._run.held
        # The cluster enforces timeouts by revoking the lease, often before the worker's own timer.
        if held.loss is Loss.TIMED_OUT:
            return TimeoutError(held.cancel_detail.partition(": ")[2])  # without the task's state
        if run.is_suspended or held.lost:
            return Interrupted()
        if isinstance(outcome, Done | Restarted):
            return None
        if held.cancel_reason is CancelReason.TIMEOUT:
            return TimeoutError(f"attempt {held.cancel_reason} {held.cancel_detail}")
        if not isinstance(outcome, Failed) or held.cancel_reason is CancelReason.DRAIN:
            return Interrupted()
        error = run.error
        return error if isinstance(error, Exception) else RuntimeError(outcome.error)


def _is_replay(run: Run) -> bool:
    history, left = run.history, run.held.claim.handover
    has_waited = left is not None and left.wait_key
    return bool(has_waited or history.slots or history.outcomes or history.begun_effects)


def _instead_of(outcome: Outcome, other: Outcome) -> Outcome:
    give_up_locks(outcome.locks if isinstance(outcome, Done) else ())
    return other
