"""Which branches of a handler may still make a call without any durable call ending first."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from types import FrameType
from typing import Final

from agentnode.replay.execution.branches import Branch, Branches

_DURABLE: Final = "agentnode.replay.calls.coroutines"
_JOINS: Final = ("asyncio.tasks", "asyncio.taskgroups")


def suspended_frames(branch: Branch) -> Iterator[FrameType]:
    """Yield the frames of a branch that is not running, outermost first."""
    work = branch.work
    while (frame := getattr(work, "cr_frame", None)) is not None:
        yield frame
        work = work.cr_await


def busy_branches(branches: Branches) -> Iterator[Branch]:
    """Return the other branches that await neither a durable call nor the handler's own tasks."""
    own = asyncio.current_task()
    return (one for task, one in branches.tasks() if task is not own and _is_busy(task, one))


def is_sleeping(branch: Branch) -> bool:
    """Return whether a branch is in `asyncio.sleep`."""
    return any(frame.f_code is asyncio.sleep.__code__ for frame in suspended_frames(branch))


def _is_busy(task: asyncio.Task[object], branch: Branch) -> bool:
    if task.done() or _DURABLE in _modules_of(branch):
        return False
    return not is_joining(task, branch)


def is_joining(task: asyncio.Task[object], branch: Branch) -> bool:
    """Return whether a branch only waits for other tasks."""
    # asyncio has no public way to ask what a task awaits. Without an answer, it counts as busy.
    awaited = getattr(task, "_fut_waiter", None)
    if isinstance(awaited, asyncio.Task) or type(awaited).__name__ == "_GatheringFuture":
        return True
    # `as_completed` waits in a queue.
    modules = reversed(_modules_of(branch))
    innermost = next((one for one in modules if one != "asyncio.queues"), None)
    return awaited is not None and innermost in _JOINS and not is_sleeping(branch)


def _modules_of(branch: Branch) -> list[object]:
    return [frame.f_globals.get("__name__") for frame in suspended_frames(branch)]
