"""The logs of a node: one event per line on standard error, as text for people or as JSON."""

from __future__ import annotations

import logging
import sys
import time
from typing import Any, Literal

import structlog

from coord.common.escapes.logs import ConsoleLines
from coord.common.ratelimit import LogLimiter

Format = Literal["console", "json"]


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


def set_up_logs(level: str, style: Format, **bound: Any) -> None:
    """Set up the logging of this process. Every event includes `bound`, for example the id of the
    node."""
    number = logging.getLevelNamesMapping()[level.upper()]
    shared: list[Any] = [
        structlog.contextvars.merge_contextvars,
        structlog.processors.add_log_level,
        structlog.processors.TimeStamper(fmt="iso", utc=True),
    ]
    ending: list[Any] = (
        [structlog.processors.format_exc_info, structlog.processors.JSONRenderer()]
        if style == "json"
        else [ConsoleLines(colors=sys.stderr.isatty())]
    )
    structlog.configure(
        processors=[*shared, *ending],
        wrapper_class=structlog.make_filtering_bound_logger(number),
        logger_factory=structlog.PrintLoggerFactory(sys.stderr),
        cache_logger_on_first_use=True,
    )
    structlog.contextvars.bind_contextvars(**bound)
    # Libraries log through the standard module. Their lines get the same format, from level WARNING
    # on, at a limited rate.
    handler = logging.StreamHandler(sys.stderr)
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
