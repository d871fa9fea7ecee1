"""Questions about the stack of a running thread, such as which line has called the SDK."""

from __future__ import annotations

import functools
import inspect
import sys
from collections.abc import Iterator
from types import (
    CodeType,
    FrameType,
)
from typing import Any, Final

_SDK: Final = ("agentnode.", "coord.", "asyncio.", "contextlib.")
_TRACERS: Final = ("ddtrace.", "opentelemetry.", "sentry_sdk.", "wrapt.")
_THREAD_STARTERS: Final = ("concurrent.futures.", "threading.")
_GENERATOR: Final = inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR


def frames_from(frame: FrameType | None) -> Iterator[FrameType]:
    """Yield a frame and its callers."""
    while frame is not None:
        yield frame
        frame = frame.f_back


def running_frames(thread: int = 0) -> Iterator[FrameType]:
    """Return the frames of a thread, innermost first. By default, they start at the caller."""
    return frames_from(sys._current_frames().get(thread) if thread else sys._getframe(1))


def module_of(frame: FrameType) -> str:
    """Return the name of the module whose code a frame runs."""
    return str(frame.f_globals.get("__name__"))


def is_tracer(frame: FrameType) -> bool:
    """Return whether a frame belongs to a tracing library."""
    return module_of(frame).startswith(_TRACERS)


def site_of(frame: FrameType) -> str:
    """Return the file and line of a frame, for messages."""
    return f"{frame.f_code.co_filename.rpartition('/')[2]}:{frame.f_lineno}"


@functools.lru_cache(1_024)
def _is_sdk(module: object) -> bool:
    return f"{module}.".startswith(_SDK)


def calling_site() -> str:
    """Return the file and line that have called the SDK. This runs for every durable call."""
    frame = sys._getframe(2)
    while _is_sdk(frame.f_globals.get("__name__")) and frame.f_back is not None:
        frame = frame.f_back
    return site_of(frame)


def calling_module(*skipped: str) -> str:
    """Return the module that has called the caller, ignoring those with these prefixes."""
    modules = map(module_of, frames_from(sys._getframe(2)))
    return next((one for one in modules if not one.startswith(skipped)), "")


def block_owner() -> tuple[FrameType, bool]:
    """Return the frame whose `with` statement has entered the calling context manager, and whether
    it is a generator. One that `contextlib` drives lends the block to its own caller."""
    for frame in frames_from(sys._getframe(1)):
        is_generator = bool(frame.f_code.co_flags & _GENERATOR)
        is_lending = is_generator and frame.f_back and module_of(frame.f_back) == "contextlib"
        if not is_lending and module_of(frame) != "contextlib":
            break
    return frame, is_generator


def thread_arguments(entry_points: tuple[str, ...]) -> list[object]:
    """Return the arguments of the user's functions on the stack, up to the first of these modules.
    Return none unless that module is the one that has started the thread."""
    frames: list[FrameType] = []
    for frame in running_frames():
        if (module := f"{module_of(frame)}.").startswith(entry_points):
            break
        if not module.startswith(_SDK):
            frames.append(frame)
    found: list[object] = []
    for one in frames if module.startswith(_THREAD_STARTERS) else ():
        count = one.f_code.co_argcount + one.f_code.co_kwonlyargcount
        found += map(one.f_locals.get, one.f_code.co_varnames[:count])
    return found


def top_levels() -> Iterator[tuple[CodeType, dict[str, Any]]]:
    """Yield the code and the variables of each running module or notebook cell, innermost first."""
    for frame in frames_from(sys._getframe(1)):
        if frame.f_code.co_name.startswith(("<module>", "<cell")):
            yield frame.f_code, frame.f_globals
