"""Notices when the thread of a plain handler stops waiting for other threads because of a timeout.

That timeout is not recorded, and a replay gets the outcome without it. Futures and queues keep no
trace of an expired wait, but they all wait in `threading.Condition.wait`. The first strict plain
handler of a process therefore wraps that method. It has no effect on other threads."""

from __future__ import annotations

import functools
import sys
import threading
import weakref
from collections.abc import Callable
from types import FrameType
from typing import Final

_WAITING: Final = ("concurrent.futures._base", "queue")

_watched = threading.local()
_installing = threading.Lock()


def watch(on_timeout: Callable[[FrameType], None]) -> None:
    """Until the next call in this thread, call the method `on_timeout` whenever its wait for a
    future or a queue expires.

    It gets the frame of the code that waits, and may raise an exception there."""
    with _installing:
        _install()
    _watched.on_timeout = weakref.WeakMethod(on_timeout)  # the thread outlives the run


@functools.cache
def _install() -> None:
    original = threading.Condition.wait

    @functools.wraps(original)
    def wait(self: threading.Condition, timeout: float | None = None) -> bool:
        is_notified = original(self, timeout)
        if not is_notified and hasattr(_watched, "on_timeout"):
            on_timeout, frame = _watched.on_timeout(), _waiter_of(sys._getframe(1))
            if on_timeout is not None and frame is not None:
                on_timeout(frame)
        return is_notified

    threading.Condition.wait = wait  # type: ignore[method-assign]


def _waiter_of(frame: FrameType | None) -> FrameType | None:
    """Return the caller of a future or a queue. An event alone is a way to sleep."""
    is_waiting = False
    while frame and (module := frame.f_globals.get("__name__")) in ("threading", *_WAITING):
        is_waiting |= module in _WAITING
        frame = frame.f_back
    return frame if is_waiting else None
