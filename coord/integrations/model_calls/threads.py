"""Refuses a metered request from a thread that a handler has started without its context.

Such a request cannot be charged to the run that started the thread, because the thread of a pool
goes on to work for other runs."""

from __future__ import annotations

import functools
import threading
from typing import Final
from weakref import WeakKeyDictionary

from agentnode import AsyncTaskContext, PermanentError, TaskContext, current_context
from agentnode.base.logs import get_logger
from agentnode.handler.current import has_run_handlers
from agentnode.interpreter.patches import watch_thread_starts

_POOL_THREADS: Final = ("ThreadPoolExecutor", "asyncio_")  # the starts of their names
_REMEDY: Final = (
    "In a handler, use asyncio.to_thread(f) or pool.submit(contextvars.copy_context().run, f)"
)

# The threads that handlers have started, also indirectly, and whether that handler's run is spared.
_started: Final[WeakKeyDictionary[threading.Thread, bool]] = WeakKeyDictionary()


def watch_threads() -> None:
    """Note the threads that handlers start from now on."""
    watch_thread_starts(_note_start)


def _note_start(thread: threading.Thread) -> None:
    if (ctx := current_context()) is not None:
        _started[thread] = ctx._run.is_spared
    elif _started and (is_spared := _started.get(threading.current_thread())) is not None:
        _started[thread] = is_spared


def caller() -> AsyncTaskContext | TaskContext | None:
    """Return the handler that makes a request, or None outside handlers. Raises PermanentError in
    a thread that has lost its handler's context."""
    if (ctx := current_context()) is not None or not has_run_handlers.is_set():
        return ctx
    thread = threading.current_thread()
    if _started.get(thread) is False:
        raise PermanentError(
            "a metered client was called in a thread that a handler has started without its"
            f" context, so the request could not be charged and was not sent. {_REMEDY}"
        )
    if thread in _started or thread.name.startswith(_POOL_THREADS):
        _warn_of_thread_pool()
    return None


@functools.cache  # once in each process
def _warn_of_thread_pool() -> None:
    get_logger("agentnode.task").warning(
        "a metered client was called in a thread pool, where no task is known, so such calls are"
        f" neither recorded nor charged. {_REMEDY}"
    )
