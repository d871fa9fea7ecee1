"""Tells whether anything has read how a job of a thread pool has ended. asyncio keeps such a flag
for its tasks, and `concurrent.futures` does not."""

from __future__ import annotations

from concurrent.futures import Future
from types import FrameType
from typing import Any


class WatchedFuture(Future[Any]):
    """`result`, `exception` and the functions that wait for an exception all read `_exception`."""

    is_read = False

    @property
    def _exception(self) -> BaseException | None:
        self.is_read = True
        found: BaseException | None = vars(self)["_exception"]
        return found

    @_exception.setter
    def _exception(self, error: BaseException | None) -> None:
        vars(self)["_exception"] = error


def future_of(job: FrameType | None) -> WatchedFuture | None:
    """Return the future of the running job with this outermost frame, and watch it from now on.
    Return None unless a `ThreadPoolExecutor` runs the job."""
    caller = job.f_back if isinstance(job, FrameType) else None
    while caller is not None and caller.f_code.co_qualname != "_WorkItem.run":
        caller = caller.f_back
    future = None if caller is None else getattr(caller.f_locals.get("self"), "future", None)
    if type(future) is Future:
        future.__class__ = WatchedFuture
    return future if isinstance(future, WatchedFuture) else None
