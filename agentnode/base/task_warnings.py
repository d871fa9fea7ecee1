"""Warnings about a handler's code, which would otherwise repeat in every one of its tasks."""

from __future__ import annotations

import functools
import logging
import math
import threading
from typing import Final

from agentnode.base.held import HeldTask
from agentnode.base.logs import get_logger
from coord.common import clock

_INTERVAL_S: Final = 600
_MAX_SUBJECTS: Final = 1_000


class TaskWarnings:
    """Logs one warning per task type and subject in each interval, and counts the others."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._recent: dict[tuple[str, str], tuple[float, int]] = {}

    def warn(self, held: HeldTask, subject: str, text: str) -> None:
        """Report a warning about a task. Any thread may call this."""
        key, now_s = (held.claim.type, subject), clock.now_s()
        with self._lock:
            logged_s, suppressed = self._recent.pop(key, (-math.inf, 0))
            is_due = now_s - logged_s >= _INTERVAL_S
            self._recent[key] = (now_s, 0) if is_due else (logged_s, suppressed + 1)
            if len(self._recent) > _MAX_SUBJECTS:
                del self._recent[next(iter(self._recent))]
        if is_due:
            counted = {"suppressed": suppressed} if suppressed else {}
            get_logger("agentnode.task").warning(text, **held.log_fields, **counted)


@functools.lru_cache(_MAX_SUBJECTS)
def warn_once_per_process(text: str) -> None:
    """Log through `logging`, because structlog would write to a submitter's standard output."""
    logging.getLogger("agentnode").warning(text)
