"""Questions about threads: which job each one runs, where it blocks, and which locks it holds."""

from __future__ import annotations

import asyncio
import inspect
import sys
import threading
from collections.abc import Callable, Iterator
from contextvars import Context
from types import (
    CodeType,
    FrameType,
)
from typing import Any, Final, NamedTuple

from agentnode.interpreter.internals import private
from agentnode.interpreter.source import managers_around
from agentnode.interpreter.stack import frames_from, is_tracer, module_of, running_frames

_POOL: Final = "concurrent.futures.thread"
_IDLE: Final = ("threading", "queue", "concurrent.futures", "selectors")
_EXCLUSIVE: Final = (type(threading.Lock()), type(threading.RLock()), threading.Condition)


class Job(NamedTuple):
    """What a thread runs: its outermost frame and function, and the queue of its pool, if any."""

    frame: FrameType
    code: CodeType
    name: str
    queue: Any


class ThreadState:
    """The stack of a thread at one moment."""

    def __init__(self, innermost: FrameType) -> None:
        self._frames = list(frames_from(innermost))

    def is_inside(self, name: str) -> bool:
        """Return whether a function with this plain or qualified name is running."""
        return any(name in (one.f_code.co_name, one.f_code.co_qualname) for one in self._frames)

    def is_of_pool(self) -> bool:
        return _POOL in map(module_of, self._frames)

    def is_waiting(self) -> bool:
        return module_of(self._frames[0]).startswith(_IDLE)

    def has_timeout(self) -> bool:
        return bool(self._frames[0].f_locals.get("timeout"))

    def job(self) -> Job:
        job, queue = self._frames[0], None
        for frame in self._frames:
            if (module := module_of(frame)) == _POOL and frame.f_code.co_name == "_worker":
                queue = frame.f_locals.get("work_queue")
                break
            if module not in (_POOL, "threading") and not is_tracer(frame):
                job = frame
        return Job(job, job.f_code, job.f_code.co_qualname, queue)


def thread_states() -> Iterator[tuple[int, ThreadState]]:
    """Yield the ID and the state of every thread."""
    for thread, innermost in sys._current_frames().items():
        yield thread, ThreadState(innermost)


def current_job() -> Job:
    """Return the job of the calling thread."""
    return ThreadState(sys._getframe(1)).job()


def held_locks(is_application: Callable[[str], bool]) -> Iterator[tuple[str, object]]:
    """Yield the name and the object of each lock that the application's modules hold in this
    thread, and for which another thread would have to wait.

    A lock does not know its holder, so this reads the `with` statements of the running functions.
    It misses a lock that was taken with `acquire`, or that an expression computes."""
    for frame in running_frames():
        is_own = is_application(module_of(frame))
        for path in managers_around(frame.f_code, frame.f_lineno) if is_own else ():
            found = frame.f_locals.get(path[0], frame.f_globals.get(path[0]))
            for name in path[1:]:
                found = inspect.getattr_static(found, name, None)
            is_exhausted = isinstance(found, threading.Semaphore) and private(found, "_value") == 0
            if is_exhausted or isinstance(found, _EXCLUSIVE):
                yield ".".join(path), found


def running_instance(thread: int, method: Callable[..., Any]) -> Any:
    """Return the object on which another thread is running a method, or None."""
    calls = (one for one in running_frames(thread) if one.f_code is method.__code__)
    return next((one.f_locals.get("self") for one in calls), None)


def running_context(thread: int, loop: asyncio.AbstractEventLoop) -> Context | None:
    """Return the context of the code that the event loop of another thread is running."""
    if task := asyncio.current_task(loop):
        return task.get_context()
    run = private(asyncio.Handle, "_run")
    return private(running_instance(thread, run), "_context") if run else None
