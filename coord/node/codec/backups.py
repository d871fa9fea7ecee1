"""Backups: requests to commands, replies to responses."""

from __future__ import annotations

from typing import Final

from coord.core.backups.commands import (
    AdvanceBackupSchedule,
    ConfirmMove,
    RecordBackup,
    SwitchBackupBranch,
    UpdateBackupPolicy,
)
from coord.core.base.levels import BACKUP_BRANCHES_LEVEL, BACKUP_POLICY_LEVEL, BACKUPS_LEVEL
from coord.node.codec.lookup import header_only
from coord.node.codec.row import Kind, row_of
from coord.pb import backup_pb2 as pb


class BackupKind(Kind):
    """The commands about backups."""

    RECORD_BACKUP = 205
    ADVANCE_BACKUP_SCHEDULE = 206
    SWITCH_BACKUP_BRANCH = 207
    UPDATE_BACKUP_POLICY = 208
    CONFIRM_MOVE = 209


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
    row_of(
        BackupKind.UPDATE_BACKUP_POLICY,
        UpdateBackupPolicy,
        request=pb.UpdateBackupPolicyRequest,
        encode=header_only(pb.RecordBackupResponse),
        level=BACKUP_POLICY_LEVEL,
    ),
    row_of(BackupKind.CONFIRM_MOVE, ConfirmMove, level=BACKUP_POLICY_LEVEL),
)
