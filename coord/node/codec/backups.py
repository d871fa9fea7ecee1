"""Backups: requests to commands, replies to responses."""

from __future__ import annotations

from typing import Final

from coord.core.backups.commands import AdvanceBackupSchedule, RecordBackup, SwitchBackupBranch
from coord.core.base.levels import BACKUP_BRANCHES_LEVEL, BACKUPS_LEVEL
from coord.node.codec.lookup import header_only
from coord.node.codec.row import Kind, row_of
from coord.pb import backup_pb2 as pb


class BackupKind(Kind):
    """The commands about backups."""

    RECORD_BACKUP = 205
    ADVANCE_BACKUP_SCHEDULE = 206
    SWITCH_BACKUP_BRANCH = 207


ROWS: Final = (
    row_of(BackupKind.RECORD_BACKUP, RecordBackup, level=BACKUPS_LEVEL),
    row_of(
        BackupKind.ADVANCE_BACKUP_SCHEDULE,
        AdvanceBackupSchedule,
        request=pb.AdvanceBackupScheduleRequest,
        encode=header_only(pb.RecordBackupResponse),
        level=BACKUPS_LEVEL,
    ),
    row_of(
        BackupKind.SWITCH_BACKUP_BRANCH,
        SwitchBackupBranch,
        request=pb.SwitchBackupBranchRequest,
        encode=header_only(pb.RecordBackupResponse),
        level=BACKUP_BRANCHES_LEVEL,
    ),
)
