"""Looks through the wrappers that tracing libraries put around tasks and the jobs of threads."""

from __future__ import annotations

import asyncio
from types import FrameType
from typing import Any, Final

_PACKAGES: Final = ("ddtrace.", "opentelemetry.", "sentry_sdk.", "wrapt.")


def is_tracer(frame: FrameType) -> bool:
    """Return whether a frame belongs to a tracing library."""
    return str(frame.f_globals.get("__name__")).startswith(_PACKAGES)


def unwrapped(work: Any) -> Any:
    """Return the coroutine that a tracer's wrapper will await, or else `work` itself."""
    frame = getattr(work, "cr_frame", None)
    values = frame.f_locals.values() if frame is not None and is_tracer(frame) else ()
    return next(map(unwrapped, filter(asyncio.iscoroutine, values)), work)
