"""The lines of the user's source that a report names."""

from __future__ import annotations

import asyncio
import functools
import inspect
import os
import sys
from collections.abc import Iterable, Iterator
from types import FrameType
from typing import Any, Final, NamedTuple

_OWN_PACKAGES: Final = ("agentnode", "coord")
_LOOP_CALLBACK: Final = asyncio.Handle._run.__code__  # the frames above it started the event loop


class Place(NamedTuple):
    """A line of source."""

    path: str
    line: int

    def __str__(self) -> str:
        return f"{self.path.removeprefix(os.getcwd() + os.sep)}:{self.line}"


def calling_place() -> Place | None:
    """Return the user's line that has led to the current call, if it is in this task or thread."""
    return _innermost(_stack(sys._getframe(1)))


def waiting_place(work: Any) -> Place | None:
    """Return the user's line at which a suspended coroutine waits."""
    return _innermost(reversed(list(_awaiting(work))))


def sleeping_place(work: Any) -> Place | None:
    """Return the user's line at which a suspended coroutine is in `asyncio.sleep`, if it is."""
    frames = list(_awaiting(work))
    is_asleep = len(frames) > 1 and frames[-1].f_code is asyncio.sleep.__code__
    return _innermost(frames[-2:-1]) if is_asleep else None


def defining_place(function: Any) -> Place | None:
    """Return the first line of a function."""
    while isinstance(function, functools.partial):
        function = function.func
    code = getattr(inspect.unwrap(function), "__code__", None)
    return None if code is None else Place(code.co_filename, code.co_firstlineno)


def _stack(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None and frame.f_code is not _LOOP_CALLBACK:
        yield frame
        frame = frame.f_back


def _awaiting(work: Any) -> Iterator[FrameType]:
    while (frame := getattr(work, "cr_frame", None)) is not None:
        yield frame
        work = work.cr_await


def _innermost(frames: Iterable[FrameType]) -> Place | None:
    """An installed package counts only if there is nothing else: it may be the application."""
    installed = None
    for frame in frames:
        package = str(frame.f_globals.get("__name__")).partition(".")[0]
        if package in _OWN_PACKAGES or package in sys.stdlib_module_names:
            continue
        place = Place(frame.f_code.co_filename, frame.f_lineno)
        if "site-packages" not in place.path and "dist-packages" not in place.path:
            return place
        installed = installed or place
    return installed
