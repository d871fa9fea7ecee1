"""The context of the handler that the calling code belongs to."""

from __future__ import annotations

from contextvars import ContextVar
from functools import partial
from typing import Any

from agentnode.base.model_apis import is_model_call
from agentnode.base.model_errors import marking_errors
from agentnode.handler.context import AsyncTaskContext, TaskContext
from agentnode.replay.execution.run import Run
from coord.client.primitives.observers import on_grant
from coord.client.serializer.doubts import on_doubt
from coord.client.serializer.unset import ignores_unset

current_handler: ContextVar[AsyncTaskContext | TaskContext | None] = ContextVar(
    "context", default=None
)


def current_context() -> AsyncTaskContext | TaskContext | None:
    """Return the context of the handler that a worker is running here, or None outside a handler.

    Asyncio tasks and `asyncio.to_thread` inherit it, and keep it after the attempt has ended, so
    that `ctx.fence` rejects their late writes. Other threads need `contextvars.copy_context`.
    """
    return current_handler.get()


def set_current_context(context: AsyncTaskContext | TaskContext) -> None:
    """Call this in the asyncio task or the thread of the handler."""
    current_handler.set(context)
    on_grant.set(context._run.note_grant)
    on_doubt.set(
        None if context._run.has_legacy_journal else partial(_stop_for_doubt, context._run)
    )
    ignores_unset.set(context._run.is_spared)


def _stop_for_doubt(run: Run, text: str) -> None:
    if not run.has_ended:  # a background task may outlive the handler
        run.doubt("value", text)


def checking_requests(send: Any) -> Any:
    """Wrap the method that sends an HTTP request, so that the current run can stop the request.
    This must enclose any wrapper that would count the request as sent."""
    is_aiohttp = str(getattr(send, "__module__", "")).startswith("aiohttp.")

    def wrapper(client: Any, *args: Any, **options: Any) -> Any:
        if (context := current_handler.get()) is None:
            return send(client, *args, **options)
        context._run.rules.before_request(asks_model := partial(is_model_call, *args, **options))
        response = send(client, *args, **options)
        return marking_errors(response, asks_model) if is_aiohttp else response

    return wrapper
