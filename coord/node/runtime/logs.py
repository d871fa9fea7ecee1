"""The logs of a node: one event per line on standard error, as text for people or as JSON."""

from __future__ import annotations

import atexit
import logging
import os
import stat
import sys
import time
from typing import Any, Final, Literal, TextIO, cast

import structlog

from coord.common.escapes.logs import ConsoleLines
from coord.common.ratelimit import LogLimiter
from coord.node.runtime.log_pipe import LogPipe

Format = Literal["console", "json"]

_DRAIN_AT_EXIT_S: Final = 2.0
_pipes: Final[dict[int, LogPipe]] = {}  # by file descriptor
_bound: Final[dict[str, Any]] = {}  # for a pipe's thread, which has no context variables


class _Limited(logging.Filter):
    """A rate limit on the log lines of libraries, per logger and level. Remote parties can cause
    such lines."""

    def __init__(self) -> None:
        super().__init__()
        self._limiter = LogLimiter(time.monotonic)

    def filter(self, record: logging.LogRecord) -> bool:
        suppressed = self._limiter.allow(f"{record.name} {record.levelname}")
        if suppressed is None:
            return False
        if suppressed:
            record.msg = f"{record.getMessage()} ({suppressed} similar lines suppressed)"
            record.args = ()
        return True


def nonblocking_stderr() -> TextIO:
    """Return a stream to standard error that never waits for a reader.

    A regular file is written directly, so that SIGKILL and `os._exit` lose no line of it."""
    try:
        fd = sys.stderr.fileno()
        if stat.S_ISREG(os.fstat(fd).st_mode):
            return sys.stderr
    except AttributeError, OSError:  # it is closed, or in memory
        return sys.stderr
    if fd not in _pipes:
        _pipes[fd] = LogPipe(fd, sys.stderr.encoding, _report_dropped)
        atexit.register(_pipes[fd].drain, _DRAIN_AT_EXIT_S)
    return cast("TextIO", _pipes[fd])


def dropped_log_lines() -> int:
    """Return how many lines this process has dropped because standard error was not read."""
    return sum(pipe.dropped_lines for pipe in _pipes.values())


def _report_dropped(count: int) -> None:
    structlog.get_logger("coord.runtime").error(
        "log.lines_dropped",
        count=count,
        why="the program that reads standard error did not keep up; check the log collector",
        **_bound,
    )


def set_up_logs(level: str, style: Format, **bound: Any) -> None:
    """Set up the logging of this process. Every event includes `bound`, for example the id of the
    node."""
    number = logging.getLevelNamesMapping()[level.upper()]
    stream = nonblocking_stderr()
    _bound.update(bound)
    shared: list[Any] = [
        structlog.contextvars.merge_contextvars,
        structlog.processors.add_log_level,
        structlog.processors.TimeStamper(fmt="iso", utc=True),
    ]
    ending: list[Any] = (
        [structlog.processors.format_exc_info, structlog.processors.JSONRenderer()]
        if style == "json"
        else [ConsoleLines(colors=stream.isatty())]
    )
    structlog.configure(
        processors=[*shared, *ending],
        wrapper_class=structlog.make_filtering_bound_logger(number),
        logger_factory=structlog.PrintLoggerFactory(stream),
        cache_logger_on_first_use=True,
    )
    structlog.contextvars.bind_contextvars(**bound)
    # Libraries log through the standard module. Their lines get the same format, from level WARNING
    # on, at a limited rate.
    handler = logging.StreamHandler(stream)
    handler.addFilter(_Limited())
    handler.setFormatter(
        structlog.stdlib.ProcessorFormatter(
            foreign_pre_chain=shared,
            processors=[structlog.stdlib.ProcessorFormatter.remove_processors_meta, *ending],
        )
    )
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(max(number, logging.WARNING))
