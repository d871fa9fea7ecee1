"""The errors of backup files and their destinations."""

from __future__ import annotations


class BackupError(Exception):
    """A backup could not be written or read. The message gives the cause and the remedy."""


class AccessRefusedError(BackupError):
    """The store refused the credentials, or does not allow them this operation."""


class UnreachableError(BackupError):
    """The store or the source of its credentials did not answer, whichever file was concerned."""


class DamagedBackupError(BackupError):
    """A backup is truncated or altered."""

    def __init__(self, name: str, cause: str) -> None:
        super().__init__(f"backup {name} is damaged: {cause}; use another copy or an older backup")
        self.cause = cause


class WrongKeyError(BackupError):
    """A backup needs another key than the given one, or none."""


class NewerBackupError(BackupError):
    """A backup was written by a newer build."""

    def __init__(self, name: str, cause: str) -> None:
        super().__init__(f"backup {name} is from a newer build: {cause}; upgrade coord to read it")


class BackupExistsError(BackupError):
    """The destination already has a file with this name. It is unchanged."""

    def __init__(self, name: str) -> None:
        super().__init__(f"{name} already exists, and backups never overwrite a file")
