"""The timeouts of asyncio and anyio that enclose a durable call.

They live in the worker's memory. A task must not suspend while one is pending, because the timeout
would never fire. And on replay, a timeout that cancelled a call has to fire at the same point in
the order of events, without the handler waiting for it again.

asyncio offers no list of a task's timeouts, so they are looked up in its suspended coroutines."""

from __future__ import annotations

import asyncio
import gc
import math
import sys
import weakref
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AsyncExitStack, ExitStack, contextmanager, suppress
from itertools import zip_longest
from types import AsyncGeneratorType, FrameType, FunctionType, MethodType
from typing import Any, Final, NamedTuple

from agentnode.replay.execution.blocking import busy_branches, suspended_frames
from agentnode.replay.execution.branches import Branch, Branches

# `asyncio.wait`, and `asyncio.wait_for` of Python 3.11, end when their local `waiter` is done.
_WAITING_FUNCTIONS: Final = ("_wait", "wait_for")
# What `async for` and `anext` await. The first referent of each leads to the generator.
_GENERATOR_AWAITABLES: Final = ("async_generator_asend", "anext_awaitable")
_EXITS: Final = ("__aexit__", "__exit__")
_CLOCK_RESOLUTION_S: Final = 0.001
_PAUSE_S: Final = 10**7  # a timeout without a deadline would lose its name: see `enclosing`
_paused: Final[set[object]] = set()
_rescheduled: Final = weakref.WeakKeyDictionary[asyncio.Future[None], float]()

UNRECORDED: Final = (
    "outlived a timeout that did not cancel it. That timeout is not recorded, so a restarted"
    " handler may take another path: race the call against ctx.sleep instead"
)
REPEATED: Final = (
    "timed out before, and replay waits for that anyio deadline again, because another task of the"
    " handler is busy and may still produce a result: race the call against ctx.sleep instead"
)


class _Waiter(NamedTuple):
    """The timeout of one of these functions, with the methods of an `asyncio.Timeout`."""

    future: asyncio.Future[None]
    handle: asyncio.TimerHandle
    awaited: asyncio.Future[Any] | None  # by `wait_for`, which cancels it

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


def enclosing(branch: Branch, start: int = 0) -> dict[str, Timer]:
    """Return the timeouts of a branch and its ancestors, by names that the next run will share.
    Those of a task that is running are not found."""
    return {
        f"{depth}.{number}": timer
        for depth, one in enumerate(branch.lineage(), start)
        for number, timer in enumerate(_timers_of(one.work))
    }


def around(parent: Branch) -> dict[str, Timer]:
    """Return the timeouts that enclose the tasks which a branch has started last."""
    if parent.timeouts is None:
        parent.timeouts = enclosing(parent, 1)
    return parent.timeouts


def expire(timer: Timer, branches: Branches) -> bool:
    """Fire the timeout now, or return False. One of anyio runs its course while another branch,
    even outside its scope, awaits something that is not recorded: released programs rely on getting
    that branch's result."""
    if timer.expired():
        return True
    if isinstance(timer, _Deadline) and not all(map(_joins_group, busy_branches(branches))):
        return False
    timer.reschedule(asyncio.get_running_loop().time())
    return True


@contextmanager
def paused(branch: Branch | None) -> Iterator[Callable[[], None]]:
    """Keep the time of the block from counting toward the timeouts that enclose a branch. They stop
    in the next iteration of the loop, or when the function that this yields is called."""
    loop, deadlines = asyncio.get_running_loop(), dict[Timer, float]()

    def pause() -> None:  # the task must be suspended for this
        for timer in () if branch is None else enclosing(branch).values():
            if timer not in _paused and (when := timer.when()) and not timer.expired():
                _paused.add(timer)
                deadlines[timer] = when
                timer.reschedule(when + _PAUSE_S)

    began_s, pausing = loop.time(), loop.call_soon(pause)
    try:
        yield pause
    finally:
        pausing.cancel()
        _paused.difference_update(deadlines)
        for timer, when in deadlines.items():
            if timer.when() == when + _PAUSE_S:  # otherwise the handler has rescheduled it
                with suppress(RuntimeError):  # its block has ended
                    timer.reschedule(when + loop.time() - began_s)


def is_of_asyncio(timer: Timer) -> bool:
    """Return False for a deadline of anyio."""
    return not isinstance(timer, _Deadline)


def outermost_first(names: Iterable[str]) -> list[str]:
    """Sort names from `enclosing`. Unlike the names, their order is the same in every version of
    Python, although `wait_for` starts a task in some."""
    return sorted(names, key=lambda name: (-int(name.split(".")[0]), int(name.split(".")[1])))


def is_waiting_with_timeout(branch: Branch) -> bool:
    """Return whether a branch is in an `asyncio.wait` that will return by itself."""
    return any(type(one) is _Waiter and one.awaited is None for one in _timers_of(branch.work))


def has_cancelled(timer: Timer) -> bool:
    """Return whether a timeout has cancelled what it encloses, which `asyncio.wait` never does."""
    if not isinstance(timer, _Waiter):
        return timer.expired()
    work = timer.awaited
    if work is None or not (work.done() and timer.expired()):
        return False
    return work.cancelled() or isinstance(work.exception(), asyncio.CancelledError)  # a `gather`


def has_sleeping_task(branches: Branches) -> bool:
    """Return whether a task is nothing but an `asyncio.sleep`, as the timer of a race is."""
    return any(getattr(one.work, "cr_code", None) is asyncio.sleep.__code__ for one in branches)


def _joins_group(branch: Branch) -> bool:
    """Return whether a branch only waits for the tasks of an anyio task group."""
    innermost = list(suspended_frames(branch))[-1:]
    return any(one.f_code.co_qualname == "TaskGroup.__aexit__" for one in innermost)


def _timers_of(work: Any) -> Iterator[Timer]:
    stacks: list[Any] = []
    others: list[object] = []
    while (frame := _suspended_frame(work)) is not None:
        if frame.f_code.co_name in _WAITING_FUNCTIONS and frame.f_globals is vars(asyncio.tasks):
            names = frame.f_locals
            if names.get("timeout_handle") is not None:
                yield _Waiter(names["waiter"], names["timeout_handle"], names.get("fut"))
        elif frame.f_code.co_name == "__aexit__":  # a task group waits here for its tasks
            others.append(frame.f_locals.get("self"))
        yield from _entered(gc.get_referents(work), stacks, others)
        work = _awaited_by(work)
    # Those of exit stacks and of anyio come last, because older journals number the timeouts
    # without them.
    while stacks:
        yield from _entered([leave for _, leave in stacks.pop()._exit_callbacks], stacks, others)
    if "anyio._backends._asyncio" in sys.modules:  # entering a cancel scope imports it
        yield from _deadlines(others)


def _deadlines(managers: Sequence[object]) -> Iterator[_Deadline]:
    anyio, groups = sys.modules["anyio"], sys.modules["anyio.abc"].TaskGroup
    for manager in managers:
        scope = manager.cancel_scope if isinstance(manager, groups) else manager
        if isinstance(scope, anyio.CancelScope) and math.isfinite(scope.deadline):
            yield _Deadline(scope)


def _suspended_frame(work: Any) -> FrameType | None:
    if type(work) is AsyncGeneratorType:
        return work.ag_frame
    frame: FrameType | None = getattr(work, "cr_frame", None)
    return None if frame is None or work.cr_running else frame


def _awaited_by(work: Any) -> object:
    awaited = work.ag_await if type(work) is AsyncGeneratorType else work.cr_await
    while type(awaited).__name__ in _GENERATOR_AWAITABLES:
        awaited = gc.get_referents(awaited)[0]
    return awaited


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
            yield from _entered(gc.get_referents(getattr(manager, "gen", None)), stacks, others)
        else:
            others.append(manager)


def _managers(objects: Sequence[Any]) -> Iterator[object]:
    """Each `with` block keeps its exit method on the stack: as a bound method, or from Python 3.14
    as a function that is followed by the context manager."""
    for one, following in zip_longest(objects, objects[1:]):
        if type(one) is MethodType and getattr(one, "__name__", "") in _EXITS:
            yield one.__self__
        elif type(one) is FunctionType and any(
            one is getattr(type(following), name, None) for name in _EXITS
        ):
            yield following
