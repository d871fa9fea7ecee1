"""The timeouts of asyncio and anyio that enclose a durable call.

They live in the worker's memory. A task must not suspend while one is pending, because the timeout
would never fire. And on replay, a timeout that cancelled a call has to fire at the same point in
the order of events, without the handler waiting for it again."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from agentnode.interpreter.coroutines import is_call_of
from agentnode.interpreter.timers import Timer, timers_of
from agentnode.replay.execution.branches import Branch, Branches

_PAUSE_S: Final = 10**7  # a timeout without a deadline would lose its name: see `enclosing`
_paused: Final[set[object]] = set()

UNRECORDED: Final = (
    "outlived a timeout that did not cancel it. That timeout is not recorded, so a restarted"
    " handler may take another path: race the call against ctx.sleep instead"
)


def enclosing(branch: Branch, start: int = 0) -> dict[str, Timer]:
    """Return the timeouts of a branch and its ancestors, by names that the next run will share.
    Those of a task that is running are not found."""
    return {
        f"{depth}.{number}": timer
        for depth, one in enumerate(branch.lineage(), start)
        for number, timer in enumerate(timers_of(one.work))
    }


def around(parent: Branch) -> dict[str, Timer]:
    """Return the timeouts that enclose the tasks which a branch has started last."""
    if parent.timeouts is None:
        parent.timeouts = enclosing(parent, 1)
    return parent.timeouts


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


def outermost_first(names: Iterable[str]) -> list[str]:
    """Sort names from `enclosing`. Unlike the names, their order is the same in journals from
    Python 3.11, whose `wait_for` started a task."""
    return sorted(names, key=lambda name: (-int(name.split(".")[0]), int(name.split(".")[1])))


def has_sleeping_task(branches: Branches) -> bool:
    """Return whether a task is nothing but an `asyncio.sleep`, as the timer of a race is."""
    return any(is_call_of(one.work, asyncio.sleep) for one in branches)
