"""Tracebacks that show the application's frames, however deep in a library the error was raised."""

from __future__ import annotations

import sys
import traceback
from types import FrameType
from typing import Final

from agentnode.interpreter.stack import module_of

_MAX_FRAMES: Final = 8
_OWN_PACKAGES: Final = ("agentnode", "coord")
# These only pass on an exception that was raised elsewhere.
_CARRIERS: Final = ("asyncio", "concurrent", "contextlib", "threading")


def format_frames(error: BaseException) -> str:
    """Return the innermost frames of the application, followed by the library frame that raised
    the error, if any."""
    frames = [
        (frame, line)
        for frame, line in traceback.walk_tb(error.__traceback__)
        if _package(frame) not in _OWN_PACKAGES + _CARRIERS
    ]
    if not frames:
        return ""
    # The application may be installed like a library. It usually has the first frame, but that may
    # be a library's decorator, so the last frame of every other package is then shown too.
    home, is_installed = _package(frames[0][0]), all(_is_library(one) for one, _ in frames)
    last = {_package(frame): frame for frame, _ in frames} if is_installed else {}
    shown = [
        (frame, line)
        for frame, line in frames[:-1]
        if _package(frame) == home or not _is_library(frame) or frame in last.values()
    ]
    shown = [*shown, frames[-1]][-_MAX_FRAMES:]
    return "".join(traceback.StackSummary.extract(iter(shown)).format())


def _package(frame: FrameType) -> str:
    return module_of(frame).partition(".")[0]


def _is_library(frame: FrameType) -> bool:
    path = frame.f_code.co_filename
    is_installed = "/site-packages/" in path or "/dist-packages/" in path
    return is_installed or _package(frame) in sys.stdlib_module_names
