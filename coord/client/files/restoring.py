"""Makes a directory equal to a stored tree."""

from __future__ import annotations

import contextlib
import errno
import os
import stat
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from typing import Final

from coord.client.files import git
from coord.client.files.disk import GONE, Disk
from coord.client.files.encoding import decompress
from coord.client.files.errors import ChangedError, FilesError
from coord.client.files.ignore import Ignore
from coord.client.files.jobs import Job
from coord.client.files.packs import extract
from coord.client.files.scanning import CTIME, MODE, SIZE, Index, Signature, Walk, signature_of
from coord.client.files.tree import MODE_BITS, PIECE_BYTES, Entry, Frame, Tree, parents_of

_CREATE: Final = os.O_WRONLY | os.O_CREAT | os.O_EXCL
_BAD_NAME: Final = (errno.EEXIST, errno.ENAMETOOLONG, errno.EILSEQ, errno.EINVAL)
_MAX_TICK_MS: Final = 20


def ensure_root(root: Path) -> None:
    """Create the root again if it was removed or replaced."""
    with contextlib.suppress(FileNotFoundError):
        if stat.S_ISDIR(root.lstat().st_mode):
            return
        root.unlink()
    root.mkdir(0o700)


class Restore:
    """One restore, in three phases: `prepare`, `write` for each of `frames`, and `finish`.

    A file is always replaced, never overwritten, because it may have hard links elsewhere."""

    def __init__(self, disk: Disk, index: Index, tree: Tree, mark: bytes) -> None:
        self.frames: dict[Frame, list[tuple[str, int]]] = defaultdict(list)
        """The paths and piece numbers that each frame has to supply."""
        self.marked: set[str] = set()
        """The written files and links that contain `mark`, unless that is empty."""
        self._mark = mark
        self._disk = disk
        self._index = index
        self._entries = tree.entries
        self._pieces_written: Counter[str] = Counter()
        self._written: dict[str, Signature] = {}

    def prepare(self, ignore: Ignore, previous: Tree, spared: Collection[str]) -> Job[None]:
        """Remove what differs, and create everything that needs no stored data."""
        entries, disk = self._entries, self._disk
        folders = {path for path, entry in entries.items() if entry.kind == "directory"}
        above = {one for path in spared for one in parents_of(path)} - folders
        tracked = entries.keys() | previous.entries.keys()
        walk = Walk(disk, ignore, tracked, only=folders.union(above, spared))
        yield from walk.run({})
        yield from walk.add_git_files()
        found = walk.found()
        if spared:
            present = {path for path, signature in found.items() if stat.S_ISDIR(signature[MODE])}
            spared = (above & present).union(spared)
            leaves = spared - present  # Nothing can be restored below these.
            found = {path: signature for path, signature in found.items() if path not in spared}
            entries = self._entries = {
                path: entry
                for path, entry in entries.items()
                if path not in spared and leaves.isdisjoint(parents_of(path))
            }
        similar = {p: s for p, s in found.items() if _may_match(entries.get(p), s)}
        yield from self._index.refresh(disk, similar, strict=False)
        kept = set()
        for path in [*found, *walk.special.intersection(entries)]:
            with _naming(path):
                if path in similar and self._keep(path):
                    kept.add(path)
                else:
                    self._index.discard(path)
                    yield from disk.remove(path)
            yield
        for path in sorted(entries.keys() - kept):
            with _naming(path):
                self._create(path, entries[path])
            yield

    def _keep(self, path: str) -> bool:
        """Return whether a path can stay, after correcting its mode and time if necessary."""
        present, wanted = self._index.entries.get(path), self._entries[path]
        if present is None or (present.digest, present.target) != (wanted.digest, wanted.target):
            return False
        if wanted.kind == "file" and (
            present.mode != wanted.mode or present.mtime_ns != wanted.mtime_ns
        ):
            self._index.discard(path)
            try:
                with self._disk.reading(path) as (fd, status):
                    if status.st_nlink > 1:
                        return False
                    self._complete(path, fd)
            except PermissionError:  # It belongs to another user, such as root in a container.
                return False
        else:
            self._index.entries[path] = wanted
            if wanted.kind == "directory":  # `finish` sets its mode.
                self._index.discard(path)
        return True

    def _create(self, path: str, entry: Entry) -> None:
        if entry.pieces:
            for number, piece in enumerate(entry.pieces):
                self.frames[piece.frame].append((path, number))
        elif entry.kind == "file":
            self._write_piece(path, 0, b"")
        else:
            parent, name = self._disk.locate(path)
            if entry.kind == "directory":
                os.mkdir(name, 0o700, dir_fd=parent)
            else:
                os.symlink(entry.target, name, dir_fd=parent)
                self._look_for_mark(path, os.fsencode(entry.target))

    def _look_for_mark(self, path: str, data: bytes) -> None:
        if self._mark and self._mark in data:
            self.marked.add(path)

    def write(self, batch: list[tuple[Frame, bytes]]) -> Job[None]:
        """Write the pieces that some compressed frames hold."""
        for frame, packed in batch:
            content = decompress(frame, packed)
            for path, number in self.frames[frame]:
                data = extract(self._entries[path].pieces[number], content)
                with _naming(path):
                    self._write_piece(path, number, data)
                self._look_for_mark(path, data)
                yield

    def _write_piece(self, path: str, number: int, data: bytes) -> None:
        written = self._pieces_written.pop(path, 0)
        fd = self._disk.open(path, os.O_WRONLY if written else _CREATE)
        try:
            done = 0
            while done < len(data):
                done += os.pwrite(fd, data[done:], number * PIECE_BYTES + done)
            if written + 1 < len(self._entries[path].pieces):
                self._pieces_written[path] = written + 1
            else:
                self._complete(path, fd)
        finally:
            os.close(fd)

    def _complete(self, path: str, fd: int) -> None:
        entry = self._entries[path]
        os.fchmod(fd, entry.mode)
        os.utime(fd, ns=(entry.mtime_ns, entry.mtime_ns))
        self._written[path] = signature_of(os.fstat(fd))

    def _refresh_git(self) -> Job[None]:
        """Update git's indexes. Each counts as the stored one until git replaces it."""
        for prefix, path, index in git.indexes(self._disk, self._entries):
            is_stored = path in self._entries
            if is_stored and (yield from git.refresh(self._disk, prefix, index, self._entries)):
                with _naming(path):
                    yield from self._disk.remove(path)
                    with open(self._disk.open(path, _CREATE), "wb") as file:
                        file.write(index.encode())
                        file.flush()
                        self._complete(path, file.fileno())
                signature = self._written.pop(path)
                self._index.record(path, self._entries[path], signature, signature[CTIME] + 1)

    def finish(self, rewrite: Callable[[set[str]], set[str]] | None) -> Job[None]:
        """Set the modes and times of directories, children first, and record the written files."""
        for path in rewrite(self.marked) if rewrite and self.marked else ():
            self._written.pop(path, None)
            self._index.discard(path)
        yield from self._refresh_git()
        folders = [path for path, entry in self._entries.items() if entry.kind == "directory"]
        for path in sorted(folders, reverse=True):
            with _naming(path):
                fd = self._disk.directory(path)
                status, entry = os.fstat(fd), self._entries[path]
                if entry.mtime_ns not in (0, status.st_mtime_ns):  # 0: the tree records no time
                    with contextlib.suppress(PermissionError):  # It belongs to another user.
                        os.utime(fd, ns=(entry.mtime_ns, entry.mtime_ns))
                if status.st_mode & MODE_BITS != entry.mode:
                    os.fchmod(fd, entry.mode)
            yield
        # The index trusts a signature only after the clock has moved on. Waiting for one tick
        # is cheaper than reading the newest files again.
        newest = max((signature[CTIME] for signature in self._written.values()), default=0)
        for _ in range(_MAX_TICK_MS):
            if (now := self._disk.now()) > newest:
                break
            time.sleep(0.001)
        for path, signature in self._written.items():
            self._index.record(path, self._entries[path], signature, now)


def _may_match(entry: Entry | None, signature: Signature) -> bool:
    if entry is None:
        return False
    if entry.kind == "file":
        return stat.S_ISREG(signature[MODE]) and signature[SIZE] == entry.size
    return (stat.S_ISDIR if entry.kind == "directory" else stat.S_ISLNK)(signature[MODE])


@contextlib.contextmanager
def _naming(path: str) -> Iterator[None]:
    """Explain the errors that a path causes. Those of the disk, such as ENOSPC, pass through."""
    try:
        yield
    except OSError as error:
        if error.errno in _BAD_NAME:
            raise (ChangedError if error.errno == errno.EEXIST else FilesError)(
                f"cannot restore {path!r}: {error.strerror}. This file system rejects the name, "
                "or treats it as equal to another one. Use a file system like the one that the "
                "files came from, and stop any process that creates the same path"
            ) from error
        if error.errno in (*GONE, errno.ENOTEMPTY):
            raise ChangedError(
                f"cannot restore {path!r}: it or its folder was replaced during the restore. "
                "Stop the process that writes to the directory"
            ) from error
        error.filename = path
        raise
