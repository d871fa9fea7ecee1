"""The log of the worker process. It goes to standard error, in a form for people or as JSON."""

from __future__ import annotations

import contextlib
import logging
import re
import sys
from typing import Any, Final, TextIO, cast

import structlog

FORMATS = ("console", "json")
LEVELS = ("debug", "info", "warning", "error")

_CONTROL: Final = re.compile("[\x00-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069]")
_MARGIN: Final = "    | "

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


class _Console:
    """Renders an event as one line, with tracebacks below it.

    Errors and payloads may contain any text. So control characters are escaped, and each extra line
    has a margin that distinguishes it from an event."""

    def __init__(self) -> None:
        self._line = structlog.dev.ConsoleRenderer(colors=sys.stderr.isatty())

    def __call__(self, logger: object, method: str, event: structlog.types.EventDict) -> str:
        below = []
        if isinstance(error := event.get("error"), str):
            event["error"], *below = error.split("\n")
        for name in ("stack", "exception"):
            if text := event.pop(name, None):
                below += str(text).split("\n")
        fields = {_escaped(name): _shown(value) for name, value in event.items()}
        line = self._line(logger, method, fields)
        return "\n".join([line, *(_MARGIN + _escaped(one.expandtabs()) for one in below)])


def _shown(value: object) -> object:
    text = value if isinstance(value, str) else repr(value)
    return _escaped(text) if _CONTROL.search(text) else value


def _escaped(text: str) -> str:
    return _CONTROL.sub(lambda found: found[0].encode("unicode_escape").decode(), text)


def configure(log_format: str = "console", level: str = "info") -> None:
    """Set up structlog for this process."""
    _settings[:] = [log_format, level]
    structlog.configure(
        processors=[
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="iso", utc=True),
            # Unlike the console renderer's own tracebacks, these show no values of variables.
            structlog.processors.format_exc_info,
            structlog.processors.JSONRenderer() if log_format == "json" else _Console(),
        ],
        wrapper_class=structlog.make_filtering_bound_logger(logging.getLevelName(level.upper())),
        logger_factory=structlog.PrintLoggerFactory(cast(TextIO, Unbreakable(sys.stderr))),
    )
