"""What one node knows about its own backups."""

from __future__ import annotations

from dataclasses import field

from coord.common.records import dataclass
from coord.node.runtime.state_copy import Pace


@dataclass(slots=True)
class BackupActivity:
    """`interval_ms` is 0 without a schedule. `error` and `failed_unix_ms` describe the last
    scheduled attempt, if this node leads and the attempt failed."""

    running: int = 0
    pace: Pace = field(default_factory=Pace)
    interval_ms: int = 0
    failed_unix_ms: int = 0
    error: str = ""

    @property
    def alarms(self) -> tuple[str, ...]:
        return ("BACKUP_FAILED",) if self.error else ()
