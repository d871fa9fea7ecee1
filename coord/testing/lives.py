"""Handlers that stop where they are, as in a process that is killed.

A cancelled coroutine learns of it and can go on. One whose process is killed does neither. So the
tasks that a handler starts, and that of the handler itself, belong to the life of their worker.
When it ends, none of them gets another turn. Only `finally` and `with` run, without awaiting
anything, because the files and locks of this process must be free again.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import inspect
import types
from collections.abc import Callable, Coroutine, Generator, Iterator
from contextvars import ContextVar
from functools import partial
from typing import Any, Final, cast

from agentnode.replay.execution.branches import TaskCreator

_CLIENTS: Final = "coord.client."  # their tasks live as long as the client, whoever has called it
# The type of the coroutine with which the event loop closes a generator that was left half-way.
# That fails if the generator waits for something, as those of killed handlers do.
_GENERATOR_CLOSING: Final = "async_generator_athrow"
_GENERATOR_STEPS: Final = ("async_generator_asend", _GENERATOR_CLOSING)
_MOST_BLOCKS: Final = 1_000  # the calls and blocks that a coroutine can be inside of


class Life:
    """The time between the start of a worker and its end."""

    def __init__(self) -> None:
        self.over = False
        self.tasks: set[asyncio.Task[Any]] = set()
        self.on_end: set[Callable[[], None]] = set()

    def end(self) -> None:
        """Stop everything that belongs to this life. The current task stops where it next waits."""
        self.over = True
        for callback in self.on_end:
            callback()
        for task in tuple(self.tasks):
            task.cancel()


current: ContextVar[Life | None] = ContextVar("life", default=None)


@contextlib.contextmanager
def mortal_tasks(loop: asyncio.AbstractEventLoop) -> Iterator[None]:
    """Bind each new task of the event loop to the life in whose context it begins."""
    before = loop.get_task_factory()
    make = TaskCreator(cast(Callable[..., asyncio.Task[Any]] | None, before))

    def factory(
        loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, Any], **options: Any
    ) -> asyncio.Task[Any]:
        context = options.get("context")
        life = current.get() if context is None else context.get(current)
        if type(work).__name__ == _GENERATOR_CLOSING or (life and _is_of_client(work)):
            task = make(loop, work, **options)
            task.add_done_callback(_hear)
            return task
        if life is None:
            return make(loop, work, **options)
        task = make(loop, _live(work, life), **options)
        life.tasks.add(task)
        task.add_done_callback(life.tasks.discard)
        task.add_done_callback(lambda _: abandon(work))  # it may never have had a turn
        return task

    loop.set_task_factory(factory)
    try:
        yield
    finally:
        loop.set_task_factory(before)


def _hear(task: asyncio.Task[Any]) -> None:
    """Take the error of a task whose handler may have been killed, so that nobody else does."""
    if not task.cancelled():
        task.exception()


def _is_of_client(work: Coroutine[Any, Any, Any]) -> bool:
    frame = getattr(work, "cr_frame", None)
    return frame is not None and frame.f_globals.get("__name__", "").startswith(_CLIENTS)


async def _live(work: Coroutine[Any, Any, Any], life: Life) -> Any:
    return await _turns(work, life)


@types.coroutine
def _turns(work: Coroutine[Any, Any, Any], life: Life) -> Generator[Any, Any, Any]:
    """Give the coroutine its turns, one after the other, until its life is over."""
    turn: Callable[[], Any] = partial(work.send, None)
    while True:
        if life.over:
            abandon(work)
            raise asyncio.CancelledError
        try:
            waits_for = turn()
        except StopIteration as end:
            return end.value
        finally:
            turn = partial(work.send, None)  # a thrown error and this frame would form a cycle
        try:
            yield waits_for
        except BaseException as error:
            turn = partial(work.throw, error)


def abandon(work: Coroutine[Any, Any, Any]) -> None:
    """Leave all blocks of a coroutine, innermost first. One that awaits something is left too.

    `close` alone stops at a running async generator, whose blocks would then be left by the garbage
    collector, at any time and in another context."""
    for _ in range(_MOST_BLOCKS):
        innermost = _innermost(work)
        with contextlib.suppress(Exception, GeneratorExit, asyncio.CancelledError):
            if type(innermost).__name__ in _GENERATOR_STEPS:
                innermost.throw(GeneratorExit())
            else:
                innermost.close()
        if innermost is work and getattr(work, "cr_frame", None) is None:
            return


def _innermost(work: Any) -> Any:
    """Return the last unfinished coroutine or generator step in a chain of awaits."""
    found = awaited = work
    while True:
        if inspect.iscoroutine(awaited) and awaited.cr_frame is not None:
            found, awaited = awaited, awaited.cr_await
        elif (generator := _running_generator(awaited)) is not None:
            found, awaited = awaited, generator.ag_await
        else:
            return found


def _running_generator(step: object) -> Any:
    if type(step).__name__ not in _GENERATOR_STEPS:
        return None
    generators = filter(inspect.isasyncgen, gc.get_referents(step))  # no attribute refers to it
    return next((one for one in generators if one.ag_await is not None), None)
