"""Middleware around the submission of tasks and the start of workflows."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

from agentnode.errors import TaskCancelledError
from agentnode.handler.current import current_context
from agentnode.sdk.middleware.chain import Chain, Interrupted, log_failure
from agentnode.sdk.middleware.layers import bound
from agentnode.sdk.middleware.operation import Middleware, Operation
from agentnode.sdk.middleware.scope import AttemptScope, current_scope
from coord.common.tracing.baggage import CLEARED, encode_baggage, with_baggage

_T = TypeVar("_T")


def around_submit(
    middleware: Sequence[Middleware], name: str, send: Callable[[], Awaitable[_T]]
) -> Awaitable[_T]:
    """Call `send` inside the middleware of the agent that declares the task or workflow."""
    if not middleware:
        return send()
    context, scope = current_context(), None
    if context is not None and not context._run.has_ended:
        scope = current_scope.get() or AttemptScope((), context._run)

    async def send_with(baggage: str) -> _T:
        return await with_baggage(baggage, send())

    return _submit(middleware, scope, name, send_with)


async def around_child(scope: AttemptScope, name: str, send: Callable[[str], Awaitable[_T]]) -> _T:
    """Call `send` with the baggage of a child, inside the middleware of its parent."""
    with bound({} if current_scope.get() is scope else scope.variables):
        return await _submit(scope.middleware, scope, name, send)


async def _submit(
    middleware: Sequence[Middleware],
    scope: AttemptScope | None,
    name: str,
    send: Callable[[str], Awaitable[_T]],
) -> _T:
    operation = Operation("submit", name) if scope is None else scope.operation("submit", name)
    seen, on_baggage = ({}, None) if scope is None else (scope.seen, scope.on_baggage)
    chain = Chain(middleware, operation, seen, on_baggage=on_baggage)
    inherited, baggage = dict(operation.baggage), None
    try:
        await chain.enter()
        if operation.baggage != inherited:
            baggage = encode_baggage(operation.baggage) or CLEARED
        else:  # encoding the header of another program again could exceed the limit
            baggage = "" if scope is None else scope.run.held.claim.baggage
        result = await send(baggage)
    except BaseException as error:
        has_failed = isinstance(error, Exception) and not isinstance(error, TaskCancelledError)
        shown = error if has_failed else Interrupted()
        await chain.exit(shown if scope is None else scope.shown(shown))
        if scope is not None and baggage is None and has_failed:
            scope.abort(error)
        raise
    if (failure := await chain.exit(None)) is not None:
        log_failure(operation, failure)  # raising it would make the caller submit again
    return result
