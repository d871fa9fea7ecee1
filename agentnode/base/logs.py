"""The log of the worker process. It goes to standard error, in a form for people or as JSON."""

from __future__ import annotations

import contextlib
import logging
import sys
from typing import Any, TextIO, cast

import structlog

from coord.escapes import escape_text
from coord.escapes.logs import ConsoleLines

FORMATS = ("console", "json")
LEVELS = ("debug", "info", "warning", "error")

_settings = ["console", "info"]


def settings() -> tuple[str, str]:
    """Return the format and the level that were configured last."""
    return _settings[0], _settings[1]


class Unbreakable:
    """A stream for the log that may be lost without stopping anything: its reader may go away, or a
    handler may close standard error."""

    def __init__(self, stream: Any) -> None:
        self._stream = stream

    def write(self, text: str) -> int:
        with contextlib.suppress(OSError, ValueError):
            self._stream.write(text)
        return len(text)

    def flush(self) -> None:
        with contextlib.suppress(OSError, ValueError):
            self._stream.flush()


class _Escaping(logging.Formatter):
    """The format of the warnings that libraries log while a program has set up no handlers."""

    def format(self, record: logging.LogRecord) -> str:
        return escape_text(super().format(record))


def escape_by_default() -> None:
    """Escape control characters in a program that has not configured structlog, and may yet."""
    processors = structlog.get_config()["processors"]
    if not structlog.is_configured() and not isinstance(processors[-1], ConsoleLines):
        processors[-1] = ConsoleLines(colors=sys.stdout is not None and sys.stdout.isatty())


def configure(log_format: str = "console", level: str = "info") -> None:
    """Set up structlog for this process."""
    _settings[:] = [log_format, level]
    if logging.lastResort is not None:
        logging.lastResort.setFormatter(_Escaping())
    structlog.configure(
        processors=[
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="iso", utc=True),
            # Unlike the console renderer's own tracebacks, these show no values of variables.
            structlog.processors.format_exc_info,
            structlog.processors.JSONRenderer()
            if log_format == "json"
            else ConsoleLines(colors=sys.stderr.isatty()),
        ],
        wrapper_class=structlog.make_filtering_bound_logger(logging.getLevelName(level.upper())),
        logger_factory=structlog.PrintLoggerFactory(cast(TextIO, Unbreakable(sys.stderr))),
    )
