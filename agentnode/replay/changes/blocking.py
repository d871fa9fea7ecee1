"""Which branches of a handler may still make a call without any durable call ending first."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Final

from agentnode.replay.branches import Branch, Branches
from agentnode.replay.flow import suspended_frames

_DURABLE: Final = "agentnode.replay.coroutines"
_JOINS: Final = ("asyncio.tasks", "asyncio.taskgroups")


def busy_branches(branches: Branches) -> Iterator[Branch]:
    """Return the other branches that await neither a durable call nor the handler's own tasks."""
    own = asyncio.current_task()
    return (one for task, one in branches.tasks() if task is not own and _is_busy(task, one))


def is_sleeping(branch: Branch) -> bool:
    """Return whether a branch is in `asyncio.sleep`."""
    return any(frame.f_code is asyncio.sleep.__code__ for frame in suspended_frames(branch))


def _is_busy(task: asyncio.Task[object], branch: Branch) -> bool:
    modules = [frame.f_globals.get("__name__") for frame in suspended_frames(branch)]
    if task.done() or _DURABLE in modules:
        return False
    # asyncio has no public way to ask what a task awaits. Without an answer, it counts as busy.
    awaited = getattr(task, "_fut_waiter", None)
    if isinstance(awaited, asyncio.Task) or type(awaited).__name__ == "_GatheringFuture":
        return False
    # `as_completed` waits in a queue.
    innermost = next((one for one in reversed(modules) if one != "asyncio.queues"), None)
    return awaited is None or innermost not in _JOINS or is_sleeping(branch)
