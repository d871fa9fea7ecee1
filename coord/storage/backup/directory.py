"""A directory as a destination. A backup is written under a hidden name, synced, and then linked
to its real name, which cannot replace another file."""

from __future__ import annotations

import errno
import os
import re
import secrets
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from coord.security.private_files import PRIVATE
from coord.storage.backup.deleting import delete_each
from coord.storage.backup.destination import PIECE_SUFFIX, SUFFIX, StoredFile
from coord.storage.backup.errors import BackupError, BackupExistsError
from coord.storage.backup.format import Read

_PARTIAL: Final = re.compile(r"\.(.+)\.[0-9a-f]{8}\.partial")
_FULL: Final = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
# Syncing as we go keeps one large flush from stalling a write-ahead log on the same disk.
_SYNC_BYTES: Final = 8 * 1024 * 1024


class Directory:
    """See `Destination`. The first upload creates the directory."""

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self._path = Path(path).absolute()

    def path(self, name: str) -> str:
        return str(self._path / name)

    def files(self) -> list[StoredFile]:
        found = []
        with _reporting("list", self._path), os.scandir(self._path) as entries:
            for entry in entries:
                with suppress(FileNotFoundError):  # pruned meanwhile
                    if entry.name.endswith((SUFFIX, PIECE_SUFFIX)) and entry.is_file():
                        found.append(StoredFile(entry.name, entry.stat().st_size))
        return found

    def exists(self, name: str) -> bool:
        return os.path.lexists(self._path / name)

    def upload(self, name: str) -> _FileUpload:
        with _reporting("create a backup in", self._path):
            if self._path.exists() and not self._path.is_dir():
                raise BackupError(f"{self._path} is a file; the destination must be a directory")
            missing = [one for one in (self._path, *self._path.parents) if not one.exists()]
            self._path.mkdir(0o700, parents=True, exist_ok=True)
            for created in missing:
                _sync_directory(created.parent)
            return _FileUpload(self._path / name)

    @contextmanager
    def reading(self, name: str, start: int = 0) -> Iterator[Read]:
        path = self._path / name
        with _reporting("read", path):
            if path.is_dir():
                raise BackupError(
                    f"{path} is a directory; name one of the files that 'coord backup list' shows"
                )
            file = path.open("rb")

        def read(count: int) -> bytes:
            with _reporting("read", path):
                return file.read(count)

        with file:
            if start:
                file.seek(start)
            yield read

    def delete(self, name: str) -> None:
        with _reporting("delete", self._path / name):
            (self._path / name).unlink(missing_ok=True)

    def discard_unfinished(self, is_ours: Callable[[str], bool]) -> None:
        with _reporting("list", self._path):
            names = os.listdir(self._path)
        ours = [
            one for one in names if (partial := _PARTIAL.fullmatch(one)) and is_ours(partial[1])
        ]
        if error := delete_each(self.delete, sorted(ours))[1]:
            raise BackupError(str(error))

    def close(self) -> None:
        pass


class _FileUpload:
    def __init__(self, path: Path) -> None:
        self._path = path
        self._partial = path.with_name(f".{path.name}.{secrets.token_hex(4)}.partial")
        handle = os.open(self._partial, os.O_WRONLY | os.O_CREAT | os.O_EXCL, PRIVATE)
        self._file = open(handle, "wb", buffering=0)  # noqa: SIM115 - closed by `abort`
        self._unsynced = 0

    def write(self, data: bytes) -> None:
        with _reporting("write", self._path):
            rest = memoryview(data)
            while rest:
                rest = rest[os.write(self._file.fileno(), rest) :]
            self._unsynced += len(data)
            if self._unsynced >= _SYNC_BYTES:
                os.fsync(self._file.fileno())
                self._unsynced = 0

    def commit(self) -> None:
        with _reporting("write", self._path):
            os.fsync(self._file.fileno())
            self._file.close()
            try:
                os.link(self._partial, self._path)
            except OSError:
                if os.path.lexists(self._path):
                    raise BackupExistsError(str(self._path)) from None
                # SMB, FAT and many FUSE mounts have no links, and each reports another error.
                os.rename(self._partial, self._path)
            self.abort()
            _sync_directory(self._path.parent)

    def abort(self) -> None:
        with suppress(OSError):
            self._file.close()
        with suppress(OSError):
            self._partial.unlink()


def _sync_directory(path: Path) -> None:
    if not hasattr(os, "O_DIRECTORY"):  # Windows
        return
    handle = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(handle)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOTSUP):  # some network file systems
            raise
    finally:
        os.close(handle)


@contextmanager
def _reporting(action: str, path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        remedy = "; free some space or choose another destination" if error.errno in _FULL else ""
        raise BackupError(f"cannot {action} {path}: {error.strerror or error}{remedy}") from error
