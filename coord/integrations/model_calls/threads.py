"""Refuses a request with a budget from a thread that may work for a handler, but lacks its context.

Nothing records who has started a thread, and the thread of a pool works for many runs. So while a
handler is running, every such thread is suspected, except those that a handler cannot have used."""

from __future__ import annotations

import functools
import threading
from typing import Final

from agentnode import AsyncTaskContext, PermanentError, TaskContext, current_context
from agentnode.base.logs import get_logger
from agentnode.handler.parenthood import running_handlers

_REMEDY: Final = (
    "In a handler, use asyncio.to_thread(f) or pool.submit(contextvars.copy_context().run, f)"
)
_ANYIO_THREAD: Final = (
    "AnyIO worker thread"  # of FastAPI, for example; it gets its caller's context
)


def caller(*, has_budget: bool) -> AsyncTaskContext | TaskContext | None:
    """Return the handler that makes a request, or None. Raises PermanentError if the request may
    be a handler's, and its budget cannot be charged."""
    if (ctx := current_context()) is not None or not (runs := running_handlers()):
        return ctx
    thread = threading.current_thread()
    if thread is threading.main_thread() or thread.name == _ANYIO_THREAD:
        return None
    if has_budget and not all(run.is_spared for run in runs):
        raise PermanentError(
            "a client with a budget was called in a thread without a handler's context, so the"
            f" request could not be charged and was not sent. {_REMEDY}. For work that belongs to"
            " no task, use the client that you passed to metered"
        )
    _warn_of_thread()
    return None


@functools.cache  # once in each process
def _warn_of_thread() -> None:
    get_logger("agentnode.task").warning(
        "a metered client was called in a thread pool or thread where no task is known, so such"
        f" calls are neither recorded nor charged. {_REMEDY}"
    )
