"""Bugs in backups: files that look good but are not, and files that are lost."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_TESTS: Final = "tests/unit/storage/backup/test_{}.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "encrypted-backup-may-end-at-any-block",
        "coord/storage/backup/encryption.py",
        "bytes([last])",
        "bytes([0])",
        _TESTS.format("format"),
    ),
    mutant(
        "backup-replaces-a-file",
        "coord/storage/backup/directory.py",
        "os.link(self._partial, self._path)",
        "os.replace(self._partial, self._path)",
        _TESTS.format("directory"),
    ),
    mutant(
        "retention-prunes-other-clusters",
        "coord/storage/backup/series.py",
        "self._names.fullmatch(backup) is not None and ",
        "",
        _TESTS.format("directory"),
    ),
    mutant(
        "retention-prunes-what-a-copy-needs",
        "coord/storage/backup/series.py",
        "shared = {file.name for one in others for file in one.files}",
        "shared = set()",
        _TESTS.format("histories"),
    ),
    mutant(
        "branch-includes-what-followed-its-end",
        "coord/storage/backup/ancestry.py",
        "file.last <= self.ended.get(file.branch, self.floor)",
        "file.branch in self.ended or file.last <= self.floor",
        _TESTS.format("histories"),
    ),
    mutant(
        "many-elections-hide-a-fork",
        "coord/storage/backup/ancestry.py",
        "max(needed, default=0), *foreign]",
        "max(needed, default=0)]",
        _TESTS.format("histories"),
    ),
    mutant(
        "branch-ends-after-the-writes-of-a-copy",
        "coord/node/backup_history.py",
        "end = raft_log.end_of_term(previous.term)",
        "end = _applied_index(backend)",
        "tests/integration/test_backup_forks.py",
    ),
    mutant(
        "restored-cluster-hides-a-running-one",
        "coord/storage/backup/histories.py",
        "return other.tip.last <= seen or",
        "return seen >= 0 or",
        "tests/integration/test_backup_forks.py",
    ),
    mutant(
        "scheduled-backup-is-not-read-back",
        "coord/storage/backup/series.py",
        "reader.finish()",
        "pass",
        "tests/unit/node/test_backup_schedule.py",
    ),
    mutant(
        "new-leader-repeats-a-scheduled-backup",
        "coord/node/backup_schedule.py",
        "if slot > done or",
        "if slot >= done or",
        "tests/unit/node/test_backup_schedule.py",
    ),
    mutant(
        "deposed-leader-publishes-a-backup",
        "coord/node/backup_schedule.py",
        "before_commit=barrier",
        "before_commit=None",
        "tests/unit/node/test_backup_schedule.py",
    ),
    mutant(
        "refused-credentials-are-kept",
        "coord/storage/backup/s3.py",
        "credentials.expire()",
        "pass",
        _TESTS.format("store"),
    ),
    mutant(
        "changed-credentials-are-ignored",
        "coord/storage/backup/s3_credentials.py",
        "if found is None or found[0] != versions:",
        "if found is None:",
        _TESTS.format("store"),
    ),
    mutant(
        "pruning-stops-at-a-locked-file",
        "coord/storage/backup/deleting.py",
        "except UnreachableError:",
        "except BackupError:",
        _TESTS.format("store"),
    ),
    mutant(
        "hung-store-keeps-a-node-alive",
        "coord/storage/backup/daemon_thread.py",
        "daemon=True",
        "daemon=False",
        "tests/integration/test_continuous_backups.py",
    ),
    mutant(
        "backup-verifies-without-its-values",
        "coord/node/recovery/verify.py",
        "if wanted:",
        "if False:",
        "tests/unit/node/recovery/test_verify.py",
    ),
    mutant(
        "restarted-survivor-backs-up-without-its-log",
        "coord/node/rpc/streams/backup.py",
        "if age_ms is None and backend.replicator.has_unapplied_data:",
        "if False:",
        "tests/integration/test_backups.py",
    ),
    mutant(
        "readers-may-take-backups",
        "coord/core/auth/grants.py",
        "not in (Thing.SECURITY, Thing.BACKUP)",
        "not in (Thing.SECURITY,)",
        _TESTS.format("create"),
    ),
)
