"""Middleware around steps and effects.

A step's middleware ends before the step is recorded, so a failed commit makes the step run again.
An effect's middleware encloses the announcement and the record, so its failure neither repeats the
effect nor leaves the outcome unknown."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from typing import Any

from agentnode.base.ports import JournalEntry
from agentnode.replay.calls.coroutines import DurableCall
from agentnode.replay.calls.threads import BlockingCall
from agentnode.replay.calls.tries import Tries
from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.slots import Recorded
from agentnode.sdk.middleware.chain import Chain, blocking
from agentnode.sdk.middleware.layers import bound
from agentnode.sdk.middleware.scope import AttemptScope, MiddlewareFailed, current_scope


class _Around:
    """Runs the middleware of a call around a block."""

    def __init__(self, scope: AttemptScope, call: Call, *, replay: bool = False) -> None:
        operation = scope.operation(call.kind.value, call.span_name, replay=replay)
        self._scope = scope
        self._chain = Chain(scope.middleware, operation, scope.seen, on_baggage=scope.on_baggage)
        self._variables = ExitStack()
        self._is_unrecorded = call.kind is Kind.STEP and not replay

    def __enter__(self) -> None:
        if current_scope.get() is not self._scope:  # a thread that has not inherited them
            self._variables.enter_context(bound(self._scope.variables))
        try:
            blocking(self._chain.enter())
        except BaseException as error:
            with self._variables:
                blocking(self._chain.exit(error))
            self._scope.abort(error)

    def __exit__(self, kind: object, error: BaseException | None, _: object) -> None:
        scope = self._scope
        # The function may have turned the abort of a nested call into a value.
        is_void = scope.is_aborted and self._is_unrecorded and error is None
        aborted = MiddlewareFailed() if is_void else None
        with self._variables:
            failure = blocking(self._chain.exit(aborted if error is None else scope.shown(error)))
        if failure is not None:
            scope.abort(failure)
        if aborted is not None:
            raise aborted


class WrappedCall(DurableCall):
    """A step or effect of an async handler that has middleware."""

    def __init__(self, scope: AttemptScope, *args: Any) -> None:
        super().__init__(*args)
        self._scope = scope

    async def _replay(self, recorded: Recorded, read: Callable[[JournalEntry], Any]) -> Any:
        with _Around(self._scope, self._call, replay=True):
            return await super()._replay(recorded, read)

    async def _invoke(self, tries: Tries | None = None) -> Any:
        if self._call.kind is Kind.EFFECT:
            value = await super()._invoke(tries)
            self._scope.check_result(self._call)
            return value
        with _Around(self._scope, self._call):
            return await super()._invoke(tries)

    async def _run_effect(self, repeatable: bool) -> Any:
        with _Around(self._scope, self._call):
            return await super()._run_effect(repeatable)


class WrappedBlockingCall(BlockingCall):
    """The same for a handler that runs in threads."""

    def __init__(self, scope: AttemptScope, *args: Any) -> None:
        super().__init__(*args)
        self._scope = scope

    def _replay(self, as_entry: bool) -> tuple[bytes, Any] | None:
        slot = self._slot
        if (slot.failure is None or slot.cancelled) and self._run.history.outcome(slot) is None:
            return None
        with _Around(self._scope, self._call, replay=True):
            return super()._replay(as_entry)

    def _invoke(self, tries: Tries | None = None) -> Any:
        if self._call.kind is Kind.EFFECT:
            value = super()._invoke(tries)
            self._scope.check_result(self._call)
            return value
        with _Around(self._scope, self._call):
            return super()._invoke(tries)

    def _run_effect(self, repeatable: bool) -> tuple[bytes, Any]:
        with _Around(self._scope, self._call):
            return super()._run_effect(repeatable)
