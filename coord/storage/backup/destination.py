"""The places that hold backups. All methods block, and raise BackupError."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Final, NamedTuple, Protocol

from coord.storage.backup.format import Read

SUFFIX: Final = ".backup"
PIECE_SUFFIX: Final = ".backuplog"


class StoredFile(NamedTuple):
    """A file in a destination."""

    name: str
    size: int


class Upload(Protocol):
    """A file that is being written. It appears under its name only after `commit`."""

    def write(self, data: bytes) -> None: ...

    def commit(self) -> None:
        """Make the file durable and visible. Raises BackupExistsError if the name is taken."""

    def abort(self) -> None:
        """Discard an uncommitted file. Never raises, and does nothing after `commit`."""


class Destination(Protocol):
    """A directory, or a prefix in an S3 bucket."""

    def path(self, name: str) -> str:
        """Return the path or URL of a file."""

    def files(self) -> list[StoredFile]:
        """Return the files whose names end with `SUFFIX` or `PIECE_SUFFIX`."""

    def exists(self, name: str) -> bool: ...

    def upload(self, name: str) -> Upload: ...

    def reading(self, name: str, start: int = 0) -> AbstractContextManager[Read]:
        """Open a file at an offset."""

    def delete(self, name: str) -> None: ...

    def discard_unfinished(self, is_ours: Callable[[str], bool]) -> None:
        """Remove what crashed uploads left behind, for the file names that `is_ours` accepts."""

    def close(self) -> None:
        """Release idle connections and cached credentials, without blocking. A later call obtains
        new ones, and a call that is running in another thread continues."""
