"""Makes the order of a handler's tasks the same in every replay.

asyncio keeps tasks and coroutines in sets, whose order follows their addresses. That order decides
which coroutine `as_completed` starts first, and how the handler iterates over what `wait`
returns."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Sequence
from contextlib import suppress
from operator import attrgetter
from types import FrameType
from typing import Any, Final

from agentnode.replay.execution.tracers import unwrapped
from agentnode.replay.strict.application import Application
from agentnode.replay.strict.data import Reader, UnusableError

_AS_COMPLETED: Final = asyncio.as_completed.__code__
_GATHER: Final = asyncio.gather.__code__
_TASKS: Final = vars(asyncio.tasks)
_MACHINERY: Final = ("asyncio.", "agentnode.replay.", "coord.testing.")


class NumberedTask(asyncio.Task[Any]):
    """A task whose hash is a given number. The property saves calling a Python function for it."""

    __slots__ = ("_get_number",)
    __hash__ = property(attrgetter("_get_number"))


def numbered_task(number: int, work: Any, **options: Any) -> NumberedTask:
    """Create a task. asyncio hashes it during `__init__`."""
    task = NumberedTask.__new__(NumberedTask)
    task._get_number = number.__index__  # type: ignore[attr-defined]
    task.__init__(work, **options)  # type: ignore[misc]
    return task


def as_completed_in(frame: FrameType | None) -> FrameType | None:
    """Return the frame of the `as_completed` that is creating a task, if it is."""
    is_own_task = True
    while frame is not None and (code := frame.f_code) is not _GATHER:
        if code is _AS_COMPLETED:
            return frame if is_own_task else None
        if code.co_flags & inspect.CO_COROUTINE:
            break
        if frame.f_globals is _TASKS:  # the frames below `ensure_future` only wrap `create_task`
            is_own_task |= code.co_name == "ensure_future"
        elif not _is_machinery(frame):  # a generator that it consumes may create tasks of its own
            is_own_task = False
        frame = frame.f_back
    return None


def _is_machinery(frame: FrameType) -> bool:
    return str(frame.f_globals.get("__name__")).startswith(_MACHINERY)


class Batch:
    """The coroutines of one `as_completed`. Its tasks take them in the order of its argument, or
    in that of their data if the argument has none."""

    def __init__(self, frame: FrameType) -> None:
        self.frame: FrameType | None = frame
        given = frame.f_locals.get("fs")
        listed = given if isinstance(given, Sequence) else ()
        self._positions = {id(unwrapped(one)): at for at, one in enumerate(listed)}
        self._works: list[Any] = []

    def add(self, work: Any) -> Any:
        """Return the coroutine for the task that was to run `work`."""
        self._works.append(work)
        return self._run_next()

    async def _run_next(self) -> Any:
        if self.frame is not None:
            self.frame = None
            self._works.sort(key=self._key_of, reverse=True)
        return await self._works.pop()

    def _key_of(self, work: Any) -> tuple[int, str]:
        work = unwrapped(work)
        if id(work) not in self._positions and inspect.iscoroutine(work):
            values = inspect.getcoroutinelocals(work)
            arguments = {
                name: values[name] for name in values if name not in work.cr_code.co_freevars
            }
            with suppress(UnusableError):
                return 0, work.__qualname__ + Reader(Application()).read(arguments).digest
        return self._positions.get(id(work), 0), ""
