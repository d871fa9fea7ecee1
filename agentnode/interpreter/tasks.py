"""Questions about asyncio's tasks, queues and streams that its public interface does not answer."""

from __future__ import annotations

import asyncio
import inspect
import sys
from collections.abc import Sequence
from types import (
    FrameType,
)
from typing import Any, Final

from agentnode.interpreter.internals import private
from agentnode.interpreter.stack import module_of

_AS_COMPLETED: Final = asyncio.as_completed.__code__
_GATHER: Final = asyncio.gather.__code__
_TASKS: Final = vars(asyncio.tasks)
_MACHINERY: Final = ("asyncio.", "agentnode.replay.", "coord.testing.")


def calling_as_completed() -> FrameType | None:
    """Return the frame of the `as_completed` that is creating a task, if it is. This runs for
    every task, including those with which the client records a step."""
    is_own_task = True
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        if (code := frame.f_code) is _AS_COMPLETED:
            return frame if is_own_task else None
        if code is _GATHER or code.co_flags & inspect.CO_COROUTINE:
            break
        if frame.f_globals is _TASKS:  # the frames below `ensure_future` only wrap `create_task`
            is_own_task |= code.co_name == "ensure_future"
        elif not module_of(frame).startswith(_MACHINERY):
            is_own_task = False  # a generator that it consumes may create tasks of its own
        frame = frame.f_back
    return None


def awaitables_of(as_completed: FrameType) -> Sequence[object]:
    """Return the argument of an `as_completed`, if that has an order."""
    given = as_completed.f_locals.get("fs")
    return given if isinstance(given, Sequence) else ()


def has_unretrieved_exception(task: asyncio.Task[Any] | None) -> bool:
    """Return whether a task has failed, and no code has asked for its exception yet."""
    return bool(private(task, "_log_traceback"))


def unfinished_items(queue: Any) -> int:
    """Return how many items of an `asyncio.Queue` still lack their `task_done`."""
    return private(queue, "_unfinished_tasks") or 0


def is_full(reader: asyncio.StreamReader | None) -> bool:
    """Return whether a stream has stopped reading because its buffer is full."""
    return bool(private(reader, "_paused"))


def has_chosen_executor(loop: asyncio.AbstractEventLoop) -> bool | None:
    """Return whether the application has set a default executor, or None if the loop hides it."""
    if not hasattr(loop, "_default_executor"):
        return None
    executor = loop._default_executor
    return executor is not None and private(executor, "_thread_name_prefix") != "asyncio"
