"""Finds out what a directory holds, and reads only the files whose status has changed."""

from __future__ import annotations

import contextlib
import errno
import hashlib
import math
import os
import re
import stat
from bisect import bisect_left
from collections.abc import Callable, Container, Iterator, Mapping
from functools import cache
from itertools import islice
from operator import attrgetter
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

from coord.client.files import git
from coord.client.files.disk import GONE, Disk
from coord.client.files.errors import FilesError
from coord.client.files.ignore import Ignore
from coord.client.files.jobs import Job
from coord.client.files.limits import Limits, too_large
from coord.client.files.spool import Spool
from coord.client.files.tree import MODE_BITS, PIECE_BYTES, Entry, Piece, file_entry

Signature: TypeAlias = tuple[int, int, int, int, int]
"""The status of a path, which every change alters. It is a plain tuple for speed."""

signature_of: Final[Callable[[os.stat_result], Signature]] = attrgetter(
    "st_mode", "st_size", "st_ctime_ns", "st_mtime_ns", "st_ino"
)
MODE, SIZE, CTIME, MTIME = range(4)

BatchKey: TypeAlias = tuple[str, str, int]
"""A folder, the names of some of its entries, and a 64-bit hash of their signatures."""

_FAR_FUTURE_NS: Final = 2**63
_BATCH_ENTRIES: Final = 1_000
_FILES_BEYOND_LIMIT: Final = 20_000
"""How far a walk continues after it has exceeded a limit, to find the largest folders."""


class Batch(NamedTuple):
    """What a walk found among some entries of one directory."""

    found: dict[str, Signature]
    ignored: list[str]
    special: list[str]
    folders: list[tuple[str, bool]]  # each with whether its untracked entries are ignored
    size: int


class Walk:
    """Lists the files, directories and links below a root, without reading any file.

    Paths in `tracked` are never ignored. If `only` is given, no other directory is entered."""

    def __init__(
        self,
        disk: Disk,
        ignore: Ignore,
        tracked: Container[str],
        *,
        limits: Limits | None = None,
        only: Container[str] | None = None,
    ) -> None:
        self.ignored: set[str] = set()
        self.special: set[str] = set()
        self.batches: dict[BatchKey, Batch] = {}
        self._disk = disk
        self._ignore = ignore
        self._tracked = tracked
        self._in_git: list[str] = []  # sorted, each with a final slash
        self._limits = limits
        self._only = only

    def run(self, earlier: Mapping[BatchKey, Batch]) -> Job[None]:
        """Fill the public attributes, or raise `TooLargeError`. Equal batches of an earlier walk
        are reused, so an unchanged file costs little more than its system call."""
        limits, count, size = self._limits, 0, 0
        stop_at = limits.max_files + _FILES_BEYOND_LIMIT if limits else math.inf
        pending = [("", False)]
        while pending and count < stop_at:
            folder, is_ignored = pending.pop()
            for names, signatures in self._list(folder):
                key = (folder, "/".join(names), hash(tuple(signatures)))
                batch = earlier.get(key) or self._classify(folder, is_ignored, names, signatures)
                self.batches[key] = batch
                self.ignored.update(batch.ignored)
                self.special.update(batch.special)
                pending += batch.folders
                count += len(batch.found)
                size += batch.size
                if limits and size > limits.max_bytes:
                    stop_at = min(stop_at, count + _FILES_BEYOND_LIMIT)
                if count >= stop_at:
                    break
                yield
        if limits and (size > limits.max_bytes or count > limits.max_files):
            found = self.found()
            sizes = {p: s[SIZE] if stat.S_ISREG(s[MODE]) else 0 for p, s in found.items()}
            raise too_large(limits, sizes, is_complete=count < stop_at)

    def add_git_files(self) -> Job[None]:
        """Walk again while git tracks an ignored path. Each pass may find further submodules."""
        while self.ignored:
            names = set(self._in_git)
            for prefix, _, index in git.indexes(self._disk, self.found()):
                names.update(f"{prefix}{os.fsdecode(one.name)}/" for one in index.records)
                yield
            self._in_git = sorted(names)
            if not any(map(self._is_in_git, self.ignored)):
                return
            self.ignored, self.special, self.batches = set(), set(), {}
            yield from self.run({})

    def _is_in_git(self, path: str) -> bool:
        at = bisect_left(self._in_git, f"{path}/")
        return at < len(self._in_git) and self._in_git[at].startswith(f"{path}/")

    def found(self) -> dict[str, Signature]:
        """Return every path that is neither ignored nor special."""
        found: dict[str, Signature] = {}
        for batch in self.batches.values():
            found.update(batch.found)
        return found

    def _list(self, folder: str) -> Iterator[tuple[list[str], list[Signature]]]:
        try:
            fd = self._disk.directory(folder)
            hides_writes = _is_tmpfs(os.fstat(fd).st_dev) and not git.is_inside(f"{folder}/")
            sign = _signature_on_tmpfs if hides_writes else signature_of
            with os.scandir(fd) as listing:
                while items := list(islice(listing, _BATCH_ENTRIES)):
                    try:
                        signatures = [sign(i.stat(follow_symlinks=False)) for i in items]
                    except FileNotFoundError:
                        items = [item for item in items if _still_exists(item)]
                        signatures = [sign(i.stat(follow_symlinks=False)) for i in items]
                    yield [item.name for item in items], signatures
        except OSError as error:
            if error.errno not in GONE or not folder:
                raise unreadable(folder, error) from error

    def _classify(
        self, folder: str, is_ignored: bool, names: list[str], signatures: list[Signature]
    ) -> Batch:
        found, ignored, special, folders, size = {}, [], [], [], 0
        for name, signature in zip(names, signatures, strict=True):
            path, kind = f"{folder}/{name}" if folder else name, stat.S_IFMT(signature[MODE])
            is_folder = kind == stat.S_IFDIR
            is_kept = path in self._tracked or self._is_in_git(path)
            matches = (is_folder or not is_kept) and self._ignore.matches(
                path, is_folder, is_ignored
            )
            if matches and not is_kept:
                ignored.append(path)
            elif kind in (stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK):
                found[path] = signature
                size += signature[SIZE] if kind == stat.S_IFREG else 0
                if is_folder and (self._only is None or path in self._only):
                    folders.append((path, matches))
            else:
                special.append(path)
        return Batch(found, ignored, special, folders, size)


@cache
def _is_tmpfs(device: int) -> bool:
    with contextlib.suppress(OSError):
        mount = rb"(?m)^\d+ \d+ %d:%d .* - tmpfs " % (os.major(device), os.minor(device))
        return re.search(mount, Path("/proc/self/mountinfo").read_bytes()) is not None
    return False


def _signature_on_tmpfs(status: os.stat_result) -> Signature:
    """On tmpfs, a write through mmap may update only the atime, and that only once. A file that was
    accessed since its last change therefore gets a ctime that `Index` never trusts."""
    mode, size, ctime, mtime, inode = signature_of(status)
    was_accessed = status.st_atime_ns > ctime and stat.S_ISREG(mode)
    return mode, size, _FAR_FUTURE_NS if was_accessed else ctime, mtime, inode


def _still_exists(item: os.DirEntry[str]) -> bool:
    try:
        item.stat(follow_symlinks=False)  # The item caches the result.
    except FileNotFoundError:
        return False
    return True


class Index:
    """The last known entry of each path, and the signature for which that entry is valid."""

    def __init__(self) -> None:
        self.entries: dict[str, Entry] = {}
        self.signatures: dict[str, Signature] = {}
        self.spool: Spool | None = None  # receives a copy of everything that is read

    def record(self, path: str, entry: Entry, signature: Signature, now: int) -> None:
        """Remember an entry that was correct at the file system's time `now`."""
        self.entries[path] = entry
        if signature[CTIME] < now:
            self.signatures[path] = signature
        else:  # Another edit within the same clock tick would leave the signature unchanged.
            self.signatures.pop(path, None)

    def discard(self, path: str) -> None:
        """Drop what is known about a path."""
        self.signatures.pop(path, None)
        self.entries.pop(path, None)

    def refresh(self, disk: Disk, found: dict[str, Signature], *, strict: bool) -> Job[None]:
        """Make `entries` describe the found paths. Unless `strict`, omit unreadable ones."""
        for path in self.entries.keys() - found.keys():
            self.discard(path)
        known, now = self.signatures.get, disk.now()
        for path in [path for path, signature in found.items() if known(path) != signature]:
            self.discard(path)
            try:
                entry = yield from _read_entry(disk, path, found[path], self.spool)
            except OSError as error:
                if error.errno in (errno.ENOSPC, errno.EDQUOT):
                    raise
                # EINVAL comes from a link that has been replaced.
                if strict and error.errno not in (*GONE, errno.EINVAL):
                    raise unreadable(path, error) from error
            else:
                self.record(path, entry, found[path], now)
            yield


def _read_entry(disk: Disk, path: str, signature: Signature, spool: Spool | None) -> Job[Entry]:
    """Describe a path. If it changes during the read, the next scan sees a new signature."""
    if stat.S_ISDIR(signature[MODE]):
        return Entry("directory", signature[MODE] & MODE_BITS, mtime_ns=signature[MTIME])
    if stat.S_ISLNK(signature[MODE]):
        parent, name = disk.locate(path)
        return Entry("symlink", target=os.readlink(name, dir_fd=parent))
    pieces = []
    with disk.reading(path) as (fd, status):
        for offset in range(0, status.st_size, PIECE_BYTES):
            data = os.pread(fd, min(PIECE_BYTES, status.st_size - offset), offset)
            if data:
                pieces.append(Piece(hashlib.sha256(data).digest(), len(data)))
                if spool:
                    spool.add(pieces[-1], data)
            if len(data) < PIECE_BYTES:
                break
            yield
    return file_entry(status.st_mode & MODE_BITS, status.st_mtime_ns, tuple(pieces))


def unreadable(path: str, error: OSError) -> FilesError:
    """Return the error for a path that cannot be read."""
    if not path:
        return FilesError(
            f"cannot read the root directory: {error.strerror}. Do not remove, replace or lock it"
        )
    return FilesError(
        f"cannot read {path!r}: {error.strerror}. Make it readable, remove it, or ignore it"
    )
