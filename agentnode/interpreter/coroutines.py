"""Questions about what a suspended coroutine is waiting for."""

from __future__ import annotations

import asyncio
import gc
import inspect
from collections.abc import Callable, Coroutine, Generator, Iterator
from itertools import takewhile
from types import (
    AsyncGeneratorType,
    CoroutineType,
    FrameType,
)
from typing import Any, Final

from agentnode.interpreter.internals import private
from agentnode.interpreter.stack import is_tracer, module_of

_JOINS: Final = ("asyncio.tasks", "asyncio.taskgroups")
_PRIMITIVES: Final = ("asyncio", "anyio", "contextlib")


def frame_of(work: Any) -> FrameType | None:
    """Return the frame of a coroutine or an async generator, unless it has finished."""
    return getattr(work, "ag_frame" if type(work) is AsyncGeneratorType else "cr_frame", None)


def await_chain(work: Any, *through: str) -> Iterator[tuple[Any, FrameType]]:
    """Yield a coroutine and those that it awaits, each with its frame. The chain continues into an
    async generator only `through` awaitables whose types have these names."""
    while (frame := frame_of(work)) is not None:
        yield work, frame
        work = work.ag_await if type(work) is AsyncGeneratorType else work.cr_await
        while through and type(work).__name__ in through:
            work = gc.get_referents(work)[0]  # the only way to reach the generator


def suspended_frames(work: Any) -> list[FrameType]:
    """Return the frames of a coroutine that is not running, outermost first."""
    return [frame for _, frame in await_chain(work)]


def variables_of(work: Any, is_wanted: Callable[[str], bool]) -> dict[str, dict[str, Any]]:
    """Return the local variables of a suspended coroutine's functions in the wanted modules."""
    frames = (one for one in suspended_frames(work) if is_wanted(module_of(one)))
    return {one.f_code.co_name: dict(one.f_locals) for one in frames}


def unwrapped(work: Any) -> Any:
    """Return the coroutine that a tracer's wrapper will await, or else `work` itself."""
    frame = frame_of(work)
    values = frame.f_locals.values() if frame is not None and is_tracer(frame) else ()
    return next(map(unwrapped, filter(asyncio.iscoroutine, values)), work)


def arguments_of(work: Any) -> dict[str, Any]:
    """Return the arguments of a coroutine that has not started."""
    values = inspect.getcoroutinelocals(work)
    return {name: values[name] for name in values if name not in work.cr_code.co_freevars}


def is_call_of(work: Any, function: Callable[..., Any]) -> bool:
    """Return whether this function has returned the coroutine."""
    return getattr(work, "cr_code", None) is function.__code__


def is_inside(work: Any, function: Callable[..., Any]) -> bool:
    """Return whether a coroutine is suspended in this function."""
    return any(one.f_code is function.__code__ for one in suspended_frames(work))


def is_acquiring(work: Any) -> bool:
    """Return whether a coroutine waits to acquire something, or to enter an `async with` block."""
    names = (one.f_code.co_name for one in suspended_frames(work))
    return any(one.startswith(("acquire", "__aenter__")) for one in names)


def is_joining(task: asyncio.Task[object], work: Any) -> bool:
    """Return whether a task, which runs this coroutine, only waits for other tasks."""
    awaited = private(task, "_fut_waiter")
    if isinstance(awaited, asyncio.Task) or type(awaited).__name__ == "_GatheringFuture":
        return True
    modules = map(module_of, reversed(suspended_frames(work)))
    innermost = next((one for one in modules if one != "asyncio.queues"), None)  # `as_completed`
    return awaited is not None and innermost in _JOINS and not is_inside(work, asyncio.sleep)


def is_joining_group(work: Any) -> bool:
    """Return whether a coroutine only waits for the tasks of an anyio task group."""
    innermost = suspended_frames(work)[-1:]
    return any(one.f_code.co_qualname == "TaskGroup.__aexit__" for one in innermost)


def package_awaiting_tasks(work: Any, parent: Any) -> str:
    """Return the package that waits for another task in this coroutine, or "". If the coroutine
    consists of the wait alone, that package is found in the `parent` that has started it."""
    frames = _native_frames(work)
    if not frames or not _awaits_tasks(frames[-1]):
        return ""
    modules = map(module_of, reversed(_native_frames(parent) + frames))
    packages = (one.partition(".")[0] for one in modules)
    return next((one for one in packages if one not in _PRIMITIVES), "")


def package_of(work: Any) -> str:
    """Return the package that defines a running coroutine, or ""."""
    return next((module_of(one).partition(".")[0] for one in _native_frames(work)), "")


def _native_frames(work: Any) -> list[FrameType]:
    chain = await_chain(work, "async_generator_asend", "async_generator_athrow")
    native = takewhile(lambda one: type(one[0]) in (CoroutineType, AsyncGeneratorType), chain)
    return [frame for _, frame in native]


def _awaits_tasks(frame: FrameType) -> bool:
    """Return whether a frame is that of `Event.wait`, or of `asyncio.wait` without a timeout."""
    is_join = module_of(frame) == "asyncio.tasks" and frame.f_code.co_name == "_wait"
    return frame.f_code is asyncio.Event.wait.__code__ or (
        is_join and frame.f_locals.get("timeout") is None
    )


class WatchedCoroutine(Coroutine[Any, Any, Any], Generator[Any, Any, Any]):
    """Calls `look` before and after each stretch that a coroutine runs. `is_own` is true if the
    coroutine, or a thread that it awaited, has run since the last call."""

    def __init__(self, work: Any, look: Callable[..., None]) -> None:
        self.cr_await, self._look, self._awaits_thread = work, look, False

    def __getattr__(self, name: str) -> Any:
        return getattr(self.cr_await, name)

    def __await__(self) -> Generator[Any, Any, Any]:
        return self

    def send(self, value: Any) -> Any:
        return self._resume(self.cr_await.send, value)

    def throw(self, *error: Any) -> Any:
        return self._resume(self.cr_await.throw, *error)

    def close(self) -> None:
        self.cr_await.close()

    def _resume(self, resume: Callable[..., Any], *args: Any) -> Any:
        self._look(is_own=self._awaits_thread)
        try:
            awaited = resume(*args)
        finally:
            self._look(is_own=True)
        self._awaits_thread = _awaits_thread(self.cr_await, awaited)
        return awaited


def _awaits_thread(work: Any, future: object) -> bool:
    """Recognizes `asyncio.to_thread`, `run_in_executor` and the threads of anyio."""
    callbacks = private(future, "_callbacks") or ()
    if any("_chain_future" in getattr(one, "__qualname__", "") for one, _ in callbacks):
        return True
    return "anyio.to_thread" in map(module_of, suspended_frames(work))
