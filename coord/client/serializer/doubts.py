"""Warnings that a value may not arrive as it was meant. In a handler, they are errors."""

from __future__ import annotations

import functools
import logging
from collections.abc import Callable
from contextvars import ContextVar

on_doubt: ContextVar[Callable[[str], object] | None] = ContextVar("on_doubt", default=None)
"""Gets the text of each such warning before it is logged, and may raise an exception."""


def doubt(text: str, logger: str = "coord") -> None:
    """Report a value that may be wrong. Each text is logged only once."""
    if (listener := on_doubt.get()) is not None:
        listener(text)
    _log_once(text, logger)


@functools.lru_cache(256)
def _log_once(text: str, logger: str) -> None:
    logging.getLogger(logger).warning(text)
