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

    Attributes:
        site: A digest of the node's host and data directory.
        settings_failure: The node has led without a setting that the cluster's backups need.
        lacks_key: That setting is the key.
        listing_failure: The destination does not list a file that the cluster has stored there.
        found_encrypted: The last listing had encrypted backups of this cluster.
        is_forked: The destination has another history of this cluster.
        is_moved: The destination has files from before an unconfirmed move.
    """

    running: int = 0
    pace: Pace = field(default_factory=Pace)
    interval_ms: int = 0
    schedule_failure: Failure = field(default_factory=Failure)
    log_interval_ms: int = 0
    log_failure: Failure = field(default_factory=Failure)
    restorable_from_ms: int = 0
    restorable_until_ms: int = 0
    is_forked: bool = False
    is_moved: bool = False
    site: str = ""
    has_key: bool = False
    lacks_key: bool = False
    found_encrypted: bool = False
    settings_failure: Failure = field(default_factory=Failure)
    listing_failure: Failure = field(default_factory=Failure)

    @property
    def failure(self) -> Failure:
        """The failure to report. Each of these can cause the later ones."""
        causes = self.settings_failure, self.schedule_failure, self.listing_failure
        return next((one for one in causes if one.error), self.log_failure)

    @property
    def alarms(self) -> tuple[str, ...]:
        raised = {
            "BACKUP_FAILED": self.failure.error,
            "BACKUP_FORKED": self.is_forked,
            "BACKUP_MOVED": self.is_moved,
            "BACKUP_UNENCRYPTED": self.lacks_key,
        }
        return tuple(alarm for alarm, cause in raised.items() if cause)
