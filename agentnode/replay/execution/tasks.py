"""Makes the order of a handler's tasks the same in every replay.

asyncio keeps tasks and coroutines in sets, whose order follows their addresses. That order decides
which coroutine `as_completed` starts first, and how the handler iterates over what `wait`
returns."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable
from operator import attrgetter
from types import FrameType
from typing import Any

from agentnode.interpreter.coroutines import arguments_of, unwrapped
from agentnode.interpreter.tasks import awaitables_of

DigestOf = Callable[[dict[str, Any]], str | None]
"""Returns a digest of the data in a coroutine's arguments, or None if they cannot be read."""


class NumberedTask(asyncio.Task[Any]):
    """A task whose hash is a given number. The property saves calling a Python function for it."""

    __slots__ = ("_get_number",)
    __hash__ = property(attrgetter("_get_number"))


class _AccompaniedTask(NumberedTask):
    """It also has the attributes of the task that the application's factory has made for it."""

    __slots__ = ("_companion",)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._companion, name)


def numbered_task(number: int, work: Any, companion: object = None, **options: Any) -> NumberedTask:
    """Create a task. asyncio hashes it during `__init__`."""
    task = NumberedTask.__new__(NumberedTask if companion is None else _AccompaniedTask)
    if companion is not None:
        task._companion = companion  # type: ignore[attr-defined]
    task._get_number = number.__index__  # type: ignore[attr-defined]
    task.__init__(work, **options)  # type: ignore[misc]
    return task


class Batch:
    """The coroutines of one `as_completed`. Its tasks take them in the order of its argument, or
    in that of their data if the argument has none."""

    def __init__(self, frame: FrameType, digest_of: DigestOf) -> None:
        self._digest_of = digest_of
        self.frame: FrameType | None = frame
        self._positions = {id(unwrapped(one)): at for at, one in enumerate(awaitables_of(frame))}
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
        is_unordered = id(work) not in self._positions and inspect.iscoroutine(work)
        if is_unordered and (data := self._digest_of(arguments_of(work))) is not None:
            return 0, work.__qualname__ + data
        return self._positions.get(id(work), 0), ""
