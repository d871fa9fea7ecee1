"""The asyncio timeouts that enclose a durable call.

They live in the worker's memory. A task must not suspend while one is pending, because the timeout
would never fire. And on replay, a timeout that cancelled a call has to fire at the same point in
the order of events, without the handler waiting for it again.

asyncio offers no list of a task's timeouts, so they are looked up in its suspended coroutines."""

from __future__ import annotations

import asyncio
import gc
from collections.abc import Iterator
from types import MethodType
from typing import Any, Final, NamedTuple

from agentnode.replay.branches import Branch, Branches

# `asyncio.wait`, and `asyncio.wait_for` of Python 3.11, end when their local `waiter` is done.
_WAITING_FUNCTIONS: Final = ("_wait", "wait_for")
_CLOCK_RESOLUTION_S: Final = 0.001


class _Waiter(NamedTuple):
    """The timeout of one of these functions, with the methods of an `asyncio.Timeout`."""

    future: asyncio.Future[None]
    handle: asyncio.TimerHandle

    def expired(self) -> bool:
        is_due = self.handle.when() <= self.future.get_loop().time() + _CLOCK_RESOLUTION_S
        return is_due and self.future.done() and not self.future.cancelled()

    def reschedule(self, when: float) -> None:
        if not self.future.done():
            self.future.set_result(None)


Timer = asyncio.Timeout | _Waiter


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


def expire(timer: Timer) -> None:
    """Fire the timeout now."""
    if not timer.expired():
        timer.reschedule(asyncio.get_running_loop().time())


def has_sleeping_task(branches: Branches) -> bool:
    """Return whether a task is nothing but an `asyncio.sleep`, as the timer of a race is."""
    return any(getattr(one.work, "cr_code", None) is asyncio.sleep.__code__ for one in branches)


def _timers_of(work: Any) -> Iterator[Timer]:
    while (frame := getattr(work, "cr_frame", None)) is not None and not work.cr_running:
        if frame.f_code.co_name in _WAITING_FUNCTIONS and frame.f_globals is vars(asyncio.tasks):
            names = frame.f_locals
            if names.get("timeout_handle") is not None:
                yield _Waiter(names["waiter"], names["timeout_handle"])
        yield from _entered_by(work)
        work = work.cr_await


def _entered_by(work: object) -> Iterator[asyncio.Timeout]:
    """Yield the timeouts of the `async with` blocks that a coroutine or generator is in. Each block
    keeps a bound `__aexit__` on the frame's stack."""
    for one in gc.get_referents(work):
        if type(one) is MethodType and getattr(one, "__name__", "") == "__aexit__":
            manager = one.__self__
            if isinstance(manager, asyncio.Timeout):
                if manager.when() is not None:
                    yield manager
            elif type(manager).__module__ == "contextlib":
                yield from _entered_by(getattr(manager, "gen", None))
