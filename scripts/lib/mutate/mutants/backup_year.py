"""Bugs in backups that need a change in the world around them."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_YEAR: Final = "tests/property/test_backup_year.py::test_a_year_of_backups"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "restore-guesses-between-histories",
        "coord/node/recovery/moments.py",
        "if rivals or unordered:",
        "if False:",
        _YEAR,
    ),
    mutant(
        "copy-takes-over-the-backups",
        "coord/storage/backup/ancestry.py",
        "return file.branch == self.branch or",
        "return True or",
        _YEAR,
    ),
    mutant(
        "copy-prunes-the-files-before-the-fork",
        "coord/storage/backup/series.py",
        "for one in others for file in one.files}",
        "for one in () for file in one.files}",
        _YEAR,
    ),
    mutant(
        "fork-raises-no-alarm",
        "coord/node/backup_history.py",
        "activity.is_forked = bool(rivals)",
        "activity.is_forked = False",
        _YEAR,
    ),
    mutant(
        "successor-counts-as-a-fork",
        "coord/storage/backup/histories.py",
        "other.tip.last <= seen",
        "other.tip.last < seen",
        _YEAR,
    ),
    mutant(
        "drill-succeeds-production",
        "coord/storage/backup/histories.py",
        "other.tip.last <= seen",
        "True",
        _YEAR,
    ),
    mutant(
        "latest-backup-is-chosen-by-its-date",
        "coord/storage/backup/periods.py",
        "key=_extent)",
        "key=lambda one: one.until_ms)",
        _YEAR,
    ),
    mutant(
        "backups-are-pruned-by-their-date",
        "coord/storage/backup/histories.py",
        "key=lambda file: file.last)",
        "key=lambda file: file.name)",
        _YEAR,
    ),
    mutant(
        "backup-from-a-wrong-clock-fills-its-slot",
        "coord/node/backup_schedule.py",
        "(name := series.name_of(slot)) in survey.taken:",
        "(name := series.name_of(slot)) in ():",
        _YEAR,
    ),
    mutant(
        "leader-with-a-wrong-clock-stores-nothing",
        "coord/node/backup_schedule.py",
        "await backend.replicator.transfer_leadership(target)",
        "pass",
        _YEAR,
    ),
    mutant(
        "leader-without-the-key-stores-backups",
        "coord/node/backup_history.py",
        "config.backup_key_file is None and not",
        "False and not",
        _YEAR,
    ),
    mutant(
        "leader-without-settings-does-not-hand-over",
        "coord/node/backup_policy.py",
        "if is_leader and why:",
        "if False:",
        _YEAR,
    ),
    mutant(
        "leader-without-a-destination-raises-no-alarm",
        "coord/node/backup_policy.py",
        "if is_missed else",
        "if False else",
        _YEAR,
    ),
    mutant(
        "unlisted-backup-raises-no-alarm",
        "coord/node/backup_presence.py",
        "if name and name not in names]",
        "if False]",
        _YEAR,
    ),
    mutant(
        "possible-copy-goes-unnoticed",
        "coord/node/backup_sites.py",
        "bool(stayed) and not any(stayed)",
        "False",
        _YEAR,
    ),
    mutant(
        "one-moved-node-counts-as-a-copy",
        "coord/node/backup_sites.py",
        "not any(stayed)",
        "not all(stayed)",
        _YEAR,
    ),
    mutant(
        "possible-copy-prunes-the-earlier-files",
        "coord/storage/backup/series.py",
        "if self.ancestry.precedes_move(one))",
        "if False)",
        _YEAR,
    ),
    mutant(
        "restore-prefers-a-possible-copy",
        "coord/storage/backup/histories.py",
        "head.ancestry.continues(own[0])",
        "head.ancestry.includes(own[0])",
        _YEAR,
    ),
    mutant(
        "rotated-credentials-stop-the-backups",
        "coord/storage/backup/s3.py",
        "credentials.expire()",
        "pass",
        _YEAR,
    ),
    mutant(
        "one-locked-file-fills-the-store",
        "coord/storage/backup/deleting.py",
        "except UnreachableError:",
        "except BackupError:",
        _YEAR,
    ),
    mutant(
        "restore-passes-the-chosen-moment",
        "coord/node/recovery/roll_forward.py",
        "if batch.wall_ms > until_ms:",
        "if False:",
        _YEAR,
    ),
)
