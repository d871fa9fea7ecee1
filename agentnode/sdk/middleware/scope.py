"""What the operations of one attempt share."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextvars import ContextVar
from typing import Any, NoReturn

from agentnode.base.outcome import members_of
from agentnode.base.quota import is_cluster_full
from agentnode.errors import TaskCancelledError
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import current_step
from agentnode.replay.journal.call import Call
from agentnode.sdk.middleware.chain import Interrupted, Seen
from agentnode.sdk.middleware.layers import Variables
from agentnode.sdk.middleware.operation import Middleware, Operation
from coord.common.tracing.baggage import decode_baggage


class MiddlewareFailed(BaseException):
    """Unwinds a handler whose middleware has raised. The handler must not mistake that for the
    failure of a step and take another path, so `except Exception` does not catch it."""


class AttemptScope:
    """The middleware of a run, the errors that it has seen, and the variables that it has set."""

    def __init__(self, middleware: Sequence[Middleware], run: Run) -> None:
        self.middleware, self.run = middleware, run
        self.seen: Seen = {}
        self.variables: Variables = {}
        self.is_aborted = False
        self._aborted: list[Call] = []
        self._baggage = decode_baggage(run.held.claim.baggage)

    def operation(self, kind: Any, name: str, *, replay: bool = False) -> Operation:
        """Describe an operation of this attempt."""
        claim = self.run.held.claim
        return Operation(kind, name, claim.task_id, claim.attempt, replay, dict(self._baggage))

    @property
    def on_baggage(self) -> Callable[[], None] | None:
        """What to call when middleware uses the baggage, if a cached result may depend on that."""
        return None if self.run.reads is None else self._note_baggage

    def _note_baggage(self) -> None:
        if self.run.reads is not None and not self.run.has_ended:
            self.run.reads.note_baggage()

    def shown(self, error: BaseException) -> BaseException:
        """Return what `yield` raises for an exception of a call."""
        has_failed = isinstance(error, Exception) and not all(
            isinstance(one, TaskCancelledError) or is_cluster_full(one) for one in members_of(error)
        )
        return error if has_failed and self.run.is_recording else Interrupted()

    def abort(self, error: BaseException) -> NoReturn:
        """Fail the attempt with an exception of a middleware, without recording it."""
        self.is_aborted, step = True, current_step()
        while step is not None:
            self._aborted.append(step.call)
            step = step.outer
        self.run.break_with(MiddlewareFailed(), reported=error)

    def check_result(self, call: Call) -> None:
        """Refuse the result of a function that has swallowed the abort of a nested call."""
        if any(one is call for one in self._aborted):
            raise MiddlewareFailed


current_scope: ContextVar[AttemptScope | None] = ContextVar("middleware", default=None)
