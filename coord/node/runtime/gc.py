"""The schedule of Python's cyclic garbage collector in a node, which keeps pauses short.

Theory of operation. Reference counts free nearly everything in a node; the collector only finds
cycles, mostly of exceptions and their frames. Its cost is the search: a full collection walks every
tracked object. That takes 0.3 s for a million tasks, and the node answers nobody meanwhile. So full
collections are never automatic, and young ones are kept small. From time to time `ScheduledGc`
collects the objects that have become old since the last time, unless there are so many that they
can only be the growth of the state. The remaining objects are frozen: the collector ignores them
from then on. Reference counts still free them; only a cycle that becomes garbage after it was
frozen is never freed. Any call can be in progress during a freeze, so none may leave a cycle:
`tests/ageing/` ends every gRPC method in every way on nodes without a collector, and names the
cycles that remain. `coord.node.runtime.disposal` breaks those of a whole state.
"""

from __future__ import annotations

import asyncio
import gc
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Final

# The first number is how many new objects start a young collection, the second how many young
# collections start one of the middle generation. Each collection takes a few ms at most. The third
# number prevents automatic full collections.
_THRESHOLDS: Final = (4_000, 2, 1_000_000_000)
_PERIOD_S: Final = 30.0
# Collections of the middle generation. Each can have added some 16,000 objects to the old
# generation, so collecting those takes some 15 ms.
_QUICK_COLLECTIONS: Final = 2


class ScheduledGc:
    """The scheduled collector of this process. It runs on the node's event loop from `start` to
    `stop`."""

    def __init__(self, period_s: float = _PERIOD_S) -> None:
        self._period_s = period_s
        self._timer: asyncio.TimerHandle | None = None
        self._before: tuple[int, int, int] | None = None
        self._seen = 0

    def start(self) -> None:
        """Freeze all existing objects and start the schedule."""
        self._before = gc.get_threshold()
        gc.collect()
        gc.freeze()
        gc.set_threshold(*_THRESHOLDS)
        self._seen = _middle_collections()
        self._schedule()

    def stop(self) -> None:
        """Restore the settings from before `start`. Idempotent."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._before is not None:
            gc.set_threshold(*self._before)
            self._before = None

    def look(self) -> None:
        """Collect the objects that have become old since the last time, if that is quick, and
        freeze the rest."""
        collections = _middle_collections() - self._seen
        if not collections or not gc.isenabled():  # `building` has disabled the collector
            return
        gc.collect(2 if collections <= _QUICK_COLLECTIONS else 1)
        gc.freeze()
        self._seen = _middle_collections()

    def _schedule(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(self._period_s, self._fire)

    def _fire(self) -> None:
        self.look()
        self._schedule()


@contextmanager
def building() -> Iterator[None]:
    """Disable collections while very many permanent objects are created, and freeze these at the
    end. Do nothing if the caller has already disabled the collector."""
    if not gc.isenabled():
        yield
        return
    gc.disable()
    try:
        yield
        gc.freeze()
    finally:
        gc.enable()


def drop_frames(error: BaseException) -> None:
    """Remove the traceback and the causes of an error that will not be logged. Their frames often
    refer to the error, and such a cycle keeps a whole request in memory."""
    causes = (error.__cause__, error.__context__)
    error.__traceback__ = error.__cause__ = error.__context__ = None
    for cause in causes:
        if cause is not None:
            drop_frames(cause)


async def wait_for_futures(futures: Iterable[asyncio.Future[Any]], **options: Any) -> None:
    """Call `asyncio.wait` in a task that may be cancelled. The frame of that function refers to the
    task, which keeps its CancelledError, so the error's traceback would close a cycle."""
    try:
        await asyncio.wait(futures, **options)
    except asyncio.CancelledError as error:
        drop_frames(error)
        raise


def _middle_collections() -> int:
    found: int = gc.get_stats()[1]["collections"]
    return found
