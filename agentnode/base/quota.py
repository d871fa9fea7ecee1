"""Waiting while the cluster is full. That is no fault of the task, so it costs no attempt."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, TypeGuard, TypeVar
from weakref import WeakSet

from agentnode.base.held import HeldTask
from agentnode.base.logs import get_logger
from coord.client import CoordError

_T = TypeVar("_T")

_AGAIN_S: Final = 1.0
_logged: Final[WeakSet[HeldTask]] = WeakSet()


def is_cluster_full(error: BaseException) -> TypeGuard[CoordError]:
    """Return whether a request was refused for the cluster's memory or disk. The quota of a queue
    or a namespace is another matter: the task's own children may be what fills it."""
    if not isinstance(error, CoordError):
        return False
    if error.reason == "QUOTA_EXCEEDED":
        return error.metadata.get("scope") == "cluster"
    return error.reason in {"DISK_FULL", "LOG_TOO_LARGE"}


async def pause_for_room(held: HeldTask, error: CoordError) -> None:
    """Wait until a refused request is worth another try."""
    if held not in _logged:
        _logged.add(held)
        log = get_logger("agentnode.task")
        log.warning("task waits because the cluster is full", **held.log_fields, error=str(error))
    await asyncio.sleep(_AGAIN_S)


async def when_room(held: HeldTask, call: Callable[[], Awaitable[_T]]) -> _T:
    """Repeat a call while the cluster is full. Raises TaskCancelledError if the attempt is given up
    meanwhile."""
    while True:
        try:
            return await call()
        except CoordError as error:
            if not is_cluster_full(error):
                raise
            held.check_cancelled()
            await pause_for_room(held, error)
