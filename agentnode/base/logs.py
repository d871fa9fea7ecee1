"""The log of the worker process. It goes to standard error, in a form for people or as JSON.

Importing structlog, which imports rich, would be a sixth of a script's startup time. A script that
starts the embedded store for `Agent.run` usually logs nothing, so it loads structlog on demand."""

from __future__ import annotations

import contextlib
import logging
import sys
import threading
from collections.abc import Callable, Iterator
from functools import partialmethod
from typing import Any, TextIO, cast

from coord.common.escapes import escape_text

FORMATS = ("console", "json")
LEVELS = ("debug", "info", "warning", "error")

_settings = ["console", "info"]
_postponed: list[Callable[[], object]] = []
_setting_up = threading.RLock()


def get_logger(name: str) -> Any:
    """Return a logger, without loading structlog."""
    return load_structlog().get_logger(name) if "structlog" in sys.modules else _Logger(name, {})


def load_structlog() -> Any:
    """Return structlog, after running any postponed setup."""
    import structlog

    if _postponed:
        with _setting_up:
            while _postponed:
                _postponed[0]()
                del _postponed[0]  # last, so that other threads wait for the setup
    return structlog


@contextlib.contextmanager
def postponing(set_up: Callable[[], object]) -> Iterator[None]:
    """Call `set_up` before the block first uses structlog. Until then, drop the events that
    the standard logger `agentnode` would ignore."""
    _postponed.append(set_up)
    try:
        if not _is_postponed():
            load_structlog()
        yield
    finally:
        with _setting_up, contextlib.suppress(ValueError):
            _postponed.remove(set_up)


def _is_postponed() -> bool:
    return bool(_postponed) and "structlog" not in sys.modules


class _Logger:
    """Stands in for a structlog logger until an event needs one."""

    def __init__(self, name: str, fields: dict[str, object]) -> None:
        self._name, self._fields = name, fields

    def bind(self, **fields: object) -> _Logger:
        return _Logger(self._name, self._fields | fields)

    def log(self, level: int, event: str, /, **fields: object) -> None:
        standard = logging.getLogger("agentnode")
        if _is_postponed() and not standard.isEnabledFor(level):
            return
        try:
            structlog = load_structlog()
        except OSError:  # the event may report that the process cannot open more files
            standard.log(level, "%r %r", event, fields)
        else:
            method = logging.getLevelName(level).lower()
            getattr(structlog.get_logger(self._name), method)(event, **(self._fields | fields))

    debug = partialmethod(log, logging.DEBUG)
    info = partialmethod(log, logging.INFO)
    warning = partialmethod(log, logging.WARNING)
    error = partialmethod(log, logging.ERROR)
    exception = partialmethod(log, logging.ERROR, exc_info=True)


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
    if _is_postponed():
        return
    import structlog

    from coord.common.escapes.logs import ConsoleLines

    processors = structlog.get_config()["processors"]
    if not structlog.is_configured() and not isinstance(processors[-1], ConsoleLines):
        processors[-1] = ConsoleLines(colors=sys.stdout is not None and sys.stdout.isatty())


def processors_for(log_format: str) -> list[Any]:
    """Return the structlog processors that turn an event into a line."""
    import structlog

    from coord.common.escapes.logs import ConsoleLines

    return [
        structlog.processors.add_log_level,
        structlog.processors.TimeStamper(fmt="iso", utc=True),
        # Unlike the console renderer's own tracebacks, these show no values of variables.
        structlog.processors.format_exc_info,
        structlog.processors.JSONRenderer()
        if log_format == "json"
        else ConsoleLines(colors=sys.stderr.isatty()),
    ]


def configure(log_format: str = "console", level: str = "info") -> None:
    """Set up structlog for this process."""
    import structlog

    _settings[:] = [log_format, level]
    if logging.lastResort is not None:
        logging.lastResort.setFormatter(_Escaping())
    structlog.configure(
        processors=processors_for(log_format),
        wrapper_class=structlog.make_filtering_bound_logger(logging.getLevelName(level.upper())),
        logger_factory=structlog.PrintLoggerFactory(cast(TextIO, Unbreakable(sys.stderr))),
    )
