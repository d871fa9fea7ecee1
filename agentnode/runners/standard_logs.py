"""Adds the records of Python's `logging` to the log of a worker process. Without any setup, Python
would drop a handler's `logging.info`."""

from __future__ import annotations

import logging
import sys
import sysconfig
from typing import Any, Final

from agentnode.base import logs
from agentnode.handler.parenthood import held_by_handler
from agentnode.handler.registry import Registry

_STANDARD_LIBRARY: Final = sysconfig.get_path("stdlib")


def show_standard_logs(registry: Registry) -> None:
    """Call this once the application is loaded. It changes nothing if that has set up logging."""
    root = logging.getLogger()
    if root.handlers:
        return
    log_format, level = logs.settings()
    packages = {str(getattr(one.function, "__module__", "")).partition(".")[0] for one in registry}
    root.addHandler(_WorkerLog(log_format, packages))
    if root.level == logging.WARNING:  # which is Python's default
        root.setLevel(level.upper())


class _WorkerLog(logging.Handler):
    """Libraries show only their warnings, as they do without any setup. Their other records are
    numerous, and may have secrets, such as the URLs that httpx logs."""

    def __init__(self, log_format: str, packages: set[str]) -> None:
        super().__init__()
        self._processors = logs.processors_for(log_format)
        self._folders = tuple(f"-packages/{one}{end}" for one in packages for end in ("/", ".py"))

    def filter(self, record: logging.LogRecord) -> bool:
        path = record.pathname
        is_installed = path.startswith(_STANDARD_LIBRARY) or "-packages" in path
        is_library = is_installed and not any(one in path for one in self._folders)
        if is_library and record.levelno < logging.WARNING:
            return False
        # Like `logging.lastResort`, leave a record to any other handler that is responsible for it.
        logger: logging.Logger | None = logging.getLogger(record.name)
        while logger is not None:
            if any(one is not self for one in logger.handlers):
                return False
            logger = logger.parent
        return True

    def emit(self, record: logging.LogRecord) -> None:
        try:
            held, level = held_by_handler(), record.levelname.lower()
            line: Any = {"event": record.getMessage(), "logger": record.name}
            line |= held.log_fields if held else {}
            if record.exc_info:
                line["exc_info"] = record.exc_info
            for processor in self._processors:
                line = processor(None, level, line)
            stream = logs.Unbreakable(sys.stderr)
            stream.write(f"{line}\n")
            stream.flush()
        except Exception:
            self.handleError(record)
