"""What one node knows about its own backups."""

from __future__ import annotations

from dataclasses import field
from typing import Final

import structlog

from coord.common.records import dataclass
from coord.node.runtime.state_copy import Pace

_MAX_ERROR_CHARS: Final = 1_000


@dataclass(slots=True)
class Failure:
    """Why and when the last attempt of a job failed. Both are empty if it succeeded."""

    error: str = ""
    unix_ms: int = 0

    def set(self, why: str, unix_ms: int = 0) -> None:
        """Record a failure, and log it if it is new. An empty `why` clears it."""
        why = why[:_MAX_ERROR_CHARS].encode(errors="backslashreplace").decode()
        if why and why != self.error:
            structlog.get_logger("coord.backup").error("backup.failed", why=why)
        self.error, self.unix_ms = why, unix_ms if why else 0


@dataclass(slots=True)
class BackupActivity:
    """`interval_ms` is 0 without a schedule, and `log_interval_ms` without continuous backup. Only
    a leader knows the latest period that can be restored. Its Unix times are 0 otherwise.

    `unencrypted_slot_ms` is the slot of the last scheduled backup if this node stored it without a
    key after encrypted ones, and 0 otherwise. A leader sets `is_forked` while the destination has
    another history of this cluster."""

    running: int = 0
    pace: Pace = field(default_factory=Pace)
    interval_ms: int = 0
    schedule_failure: Failure = field(default_factory=Failure)
    log_interval_ms: int = 0
    log_failure: Failure = field(default_factory=Failure)
    restorable_from_ms: int = 0
    restorable_until_ms: int = 0
    is_forked: bool = False
    unencrypted_slot_ms: int = 0

    @property
    def failure(self) -> Failure:
        """The failure to report. Continuous backup depends on the schedule, which comes first."""
        return self.schedule_failure if self.schedule_failure.error else self.log_failure

    @property
    def alarms(self) -> tuple[str, ...]:
        raised = {
            "BACKUP_FAILED": self.failure.error,
            "BACKUP_FORKED": self.is_forked,
            "BACKUP_UNENCRYPTED": self.unencrypted_slot_ms,
        }
        return tuple(alarm for alarm, cause in raised.items() if cause)
