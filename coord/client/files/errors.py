"""The errors of storing and restoring directory trees."""

from __future__ import annotations


class FilesError(Exception):
    """A tree cannot be scanned, stored or restored. The message is meant for the user."""


class ChangedError(FilesError):
    """A concurrent write got in the way. Another scan and save, or another restore, may succeed."""


class TooLargeError(FilesError):
    """A tree exceeds a limit. The message has no final period, so that a remedy can follow."""


def gone(task_id: str) -> FilesError:
    """Return the error for files whose journal is still known, although they are not."""
    return FilesError(
        f"the files of task {task_id} are no longer stored: they are purged with the task and at a"
        " restart, and the run history does not keep them. To keep them, raise retention_ms"
    )


def damaged(reason: str) -> FilesError:
    """Return the error for stored data that is not a valid tree."""
    return FilesError(
        f"the stored files are damaged: {reason}. Go back to an earlier step, or start a new run"
    )
