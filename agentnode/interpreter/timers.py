"""Which timeouts of asyncio and anyio enclose the point at which a coroutine is suspended.

asyncio offers no list of a task's timeouts, so they are looked up in its frames."""

from __future__ import annotations

import asyncio
import gc
import math
import sys
import weakref
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from itertools import zip_longest
from types import (
    FunctionType,
    MethodType,
)
from typing import Any, Final, NamedTuple

from agentnode.interpreter.coroutines import await_chain
from agentnode.interpreter.internals import private

# What `async for` and `anext` await.
_GENERATOR_AWAITABLES: Final = ("async_generator_asend", "anext_awaitable")
_EXITS: Final = ("__aexit__", "__exit__")
_CLOCK_RESOLUTION_S: Final = 0.001
_rescheduled: Final = weakref.WeakKeyDictionary[asyncio.Future[None], float]()


class _Waiter(NamedTuple):
    """The timeout of an `asyncio.wait`, with the methods of an `asyncio.Timeout`. The wait ends
    when `future`, its local variable `waiter`, is done."""

    future: asyncio.Future[None]
    handle: asyncio.TimerHandle

    def when(self) -> float:
        return _rescheduled.get(self.future, self.handle.when())

    def expired(self) -> bool:
        is_due = self.when() <= self.future.get_loop().time() + _CLOCK_RESOLUTION_S
        return is_due and self.future.done() and not self.future.cancelled()

    def reschedule(self, when: float) -> None:
        if self.future.done():
            return
        if when <= self.future.get_loop().time():
            self.future.set_result(None)
        else:
            self.handle.cancel()
            _rescheduled[self.future] = when
            handle = self.future.get_loop().call_at(when, self.reschedule, -math.inf)
            self.future.add_done_callback(lambda _: handle.cancel())


class _Deadline(NamedTuple):
    """An `anyio.CancelScope` that has a deadline, with the methods of an `asyncio.Timeout`."""

    scope: Any

    def when(self) -> float:
        return float(self.scope.deadline)

    def expired(self) -> bool:
        """The handler, or the failure of a group's task, may have cancelled the scope earlier."""
        is_due = self.scope.deadline <= asyncio.get_running_loop().time()
        return bool(is_due and self.scope.cancel_called)

    def reschedule(self, when: float) -> None:
        self.scope.deadline = when  # `fail_after` raises TimeoutError only once this has passed


Timer = asyncio.Timeout | _Waiter | _Deadline


def is_waiting_with_timeout(work: Any) -> bool:
    """Return whether a coroutine is in an `asyncio.wait` that will return by itself."""
    return any(type(one) is _Waiter for one in timers_of(work))


def has_cancelled(timer: Timer) -> bool:
    """Return whether a timeout has cancelled what it encloses, which `asyncio.wait` never does."""
    return not isinstance(timer, _Waiter) and timer.expired()


def is_of_anyio(timer: Timer) -> bool:
    """Return whether a timeout is the deadline of a cancel scope."""
    return type(timer) is _Deadline


def timers_of(work: Any) -> Iterator[Timer]:
    """Yield the timeouts. Callers store their positions, so the order must never change."""
    stacks: list[Any] = []
    others: list[object] = []
    for one, frame in await_chain(work, *_GENERATOR_AWAITABLES):
        if getattr(one, "cr_running", False):
            break
        if frame.f_code.co_name == "_wait" and frame.f_globals is vars(asyncio.tasks):
            names = frame.f_locals
            if names.get("timeout_handle") is not None and "waiter" in names:
                yield _Waiter(names["waiter"], names["timeout_handle"])
        elif frame.f_code.co_name == "__aexit__":  # a task group waits here for its tasks
            others.append(frame.f_locals.get("self"))
        yield from _entered(gc.get_referents(one), stacks, others)
    while stacks:
        exits = private(stacks.pop(), "_exit_callbacks") or ()
        yield from _entered([leave for _, leave in exits], stacks, others)
    if others and "anyio.abc" in sys.modules:  # entering a cancel scope imports it
        yield from _deadlines(others)


def finds_nested_timeout(timeout: Any) -> bool:
    """Return whether `timers_of` still understands how Python keeps blocks and generators."""

    class Inert(timeout):  # type: ignore[misc]
        async def __aexit__(self, *error: object) -> None:
            pass

        __aenter__ = __aexit__

    @asynccontextmanager
    async def block() -> AsyncIterator[None]:
        async with Inert(math.inf):
            yield

    async def items() -> AsyncIterator[None]:
        async with block():
            await asyncio.tasks.sleep(0)
            yield

    async def read(source: AsyncIterator[None]) -> None:
        await anext(source, None)
        await anext(source, None)

    work = read(items())
    return sum(len([*timers_of(work)]) for _ in work.__await__()) == 1


def _deadlines(managers: Sequence[Any]) -> Iterator[_Deadline]:
    groups = getattr(sys.modules["anyio.abc"], "TaskGroup", ())  # a thread may be importing it
    scopes = getattr(sys.modules["anyio"], "CancelScope", ())
    for manager in managers:
        scope = manager.cancel_scope if isinstance(manager, groups) else manager
        if isinstance(scope, scopes) and math.isfinite(scope.deadline):
            yield _Deadline(scope)


def _entered(
    objects: Sequence[Any], stacks: list[Any], others: list[object]
) -> Iterator[asyncio.Timeout]:
    """Yield the asyncio timeouts among the context managers on a frame's stack. Add the exit stacks
    among them to `stacks`, and the rest to `others`."""
    for manager in _managers(objects):
        if isinstance(manager, asyncio.Timeout):
            if manager.when() is not None:
                yield manager
        elif isinstance(manager, AsyncExitStack | ExitStack):
            stacks.append(manager)
        elif type(manager).__module__ == "contextlib":
            yield from _entered(gc.get_referents(private(manager, "gen")), stacks, others)
        else:
            others.append(manager)


def _managers(objects: Sequence[Any]) -> Iterator[object]:
    """Each `with` block keeps its exit method on the stack, as a function that is followed by the
    context manager, or as a bound method. Exit stacks keep bound methods."""
    for one, following in zip_longest(objects, objects[1:]):
        if type(one) is MethodType and getattr(one, "__name__", "") in _EXITS:
            yield one.__self__
        elif type(one) is FunctionType and any(
            one is getattr(type(following), name, None) for name in _EXITS
        ):
            yield following
