"""Which branches of a handler may still make a call without any durable call ending first."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Final

from agentnode.interpreter.coroutines import is_inside, is_joining, suspended_frames
from agentnode.interpreter.stack import module_of
from agentnode.replay.execution.branches import Branch, Branches

_DURABLE: Final = "agentnode.replay.calls.coroutines"


def busy_branches(branches: Branches) -> Iterator[Branch]:
    """Return the other branches that await neither a durable call nor the handler's own tasks."""
    own = asyncio.current_task()
    return (one for task, one in branches.tasks() if task is not own and _is_busy(task, one))


def is_sleeping(branch: Branch) -> bool:
    """Return whether a branch is in `asyncio.sleep`."""
    return is_inside(branch.work, asyncio.sleep)


def _is_busy(task: asyncio.Task[object], branch: Branch) -> bool:
    if task.done() or _DURABLE in map(module_of, suspended_frames(branch.work)):
        return False
    return not is_joining(task, branch.work)
