"""Access to the files below a root that never follows a symbolic link.

Every operation names one path component relative to an open directory. A link that replaces a
directory therefore cannot redirect it, and paths may be longer than PATH_MAX."""

from __future__ import annotations

import contextlib
import errno
import os
import stat
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final, Self

from coord.client.files.jobs import Job, run_here

GONE: Final = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ENXIO)
"""The errors that mean that a path was removed, or replaced with another kind of entry."""

_KEEP_ATIME: Final[int] = getattr(os, "O_NOATIME", 0)  # Scans on tmpfs rely on access times.
_MAX_OPEN_DIRECTORIES: Final = 32
_COARSEST_TICK_NS: Final = 2_000_000_000


class Disk:
    """Opens paths below a root, and keeps the most recently used directories open.

    With `unlock`, it gives the owner full access to each directory that it opens."""

    def __init__(self, root: Path, *, unlock: bool = False) -> None:
        self.root = root
        self._unlock = unlock
        self._open: dict[str, int] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the open directories. They are opened again when they are needed."""
        while self._open:
            os.close(self._open.popitem()[1])

    def directory(self, path: str) -> int:
        """Return a descriptor of a directory ("" is the root). It is valid until the next call."""
        missing = []
        while path and path not in self._open:
            path, _, name = path.rpartition("/")
            missing.append(name)
        fd = self._open.pop(path) if path in self._open else self._enter(str(self.root), None)
        self._open[path] = fd
        for name in reversed(missing):
            path = f"{path}/{name}" if path else name
            fd = self._open[path] = self._enter(name, fd)
            if len(self._open) > _MAX_OPEN_DIRECTORIES:
                os.close(self._open.pop(next(iter(self._open))))
        return fd

    def locate(self, path: str) -> tuple[int, str]:
        """Return a descriptor of a path's parent, and the path's last component."""
        parent, _, name = path.rpartition("/")
        return self.directory(parent), name

    def open(self, path: str, flags: int) -> int:
        """Open a file. This does not block if a FIFO has taken its place."""
        parent, name = self.locate(path)
        return os.open(name, flags | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600, dir_fd=parent)

    @contextlib.contextmanager
    def reading(self, path: str) -> Iterator[tuple[int, os.stat_result]]:
        """Open a regular file for reading, and yield its descriptor and status."""
        parent, name = self.locate(path)
        status = _require_file(os.lstat(name, dir_fd=parent))  # Opening a device has side effects.
        fd = self.open(path, os.O_RDONLY | (_KEEP_ATIME if status.st_uid == os.geteuid() else 0))
        try:
            yield fd, _require_file(os.fstat(fd))
        finally:
            os.close(fd)

    def now(self) -> int:
        """Return a time that is no later than the ctime of any future change.

        File systems have a coarser clock than the process, so this reads theirs: it sets the
        root's mode to its current value, which updates only the root's ctime."""
        root = self.directory("")
        try:
            os.fchmod(root, stat.S_IMODE(os.fstat(root).st_mode))
        except OSError:
            return time.time_ns() - _COARSEST_TICK_NS
        return os.fstat(root).st_ctime_ns

    def remove(self, path: str) -> Job[None]:
        """Remove a path and everything below it."""
        pending = [(path, False)]
        while pending:
            path, is_emptied = pending.pop()
            with contextlib.suppress(FileNotFoundError):
                parent, name = self.locate(path)
                if is_emptied:
                    os.rmdir(name, dir_fd=parent)
                    if path in self._open:
                        os.close(self._open.pop(path))
                elif stat.S_ISDIR(os.lstat(name, dir_fd=parent).st_mode):
                    pending.append((path, True))
                    pending += [(f"{path}/{n}", False) for n in os.listdir(self.directory(path))]
                else:
                    os.unlink(name, dir_fd=parent)
            yield

    def _enter(self, name: str, parent: int | None) -> int:
        flags = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW
        if self._unlock:
            mode = os.lstat(name, dir_fd=parent).st_mode
            if stat.S_ISDIR(mode) and ~mode & stat.S_IRWXU:
                # Python raises the last two if the path has become a link, or the C library cannot
                # tell. Whatever needed the permission then fails with a better message.
                with contextlib.suppress(PermissionError, NotImplementedError, ValueError):
                    unlocked = stat.S_IMODE(mode) | stat.S_IRWXU
                    os.chmod(name, unlocked, dir_fd=parent, follow_symlinks=False)
        return os.open(name, flags, dir_fd=parent)


def _require_file(status: os.stat_result) -> os.stat_result:
    if not stat.S_ISREG(status.st_mode):
        raise FileNotFoundError(errno.ENOENT, "no longer a regular file")
    return status


def remove_tree(path: str | os.PathLike[str]) -> None:
    """Remove a path, if it exists, with everything below it, including read-only directories."""
    root = Path(path)
    with contextlib.suppress(FileNotFoundError):
        if not stat.S_ISDIR(root.lstat().st_mode):
            root.unlink()
            return
        with Disk(root, unlock=True) as disk:
            for name in os.listdir(disk.directory("")):
                run_here(disk.remove(name))
        root.rmdir()
