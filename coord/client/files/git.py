"""The git repositories in a directory.

This never runs git, because a repository's configuration can name commands for it to execute."""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import Final

from coord.client.files.disk import Disk
from coord.client.files.git_index import GitIndex, Record, load
from coord.client.files.jobs import Job
from coord.client.files.tree import PIECE_BYTES, Entry

_INSIDE: Final = re.compile(r"(^|/)\.git/|\.git/(objects/|refs/|packed-refs)")
_MAX_READ_BYTES: Final = 64 * 1024 * 1024
_MTIME, _MODE, _SIZE = 2, 6, 9  # in `Record.status`


def is_inside(path: str) -> bool:
    """Return whether a path is below `.git`, or among the objects and refs of a bare `NAME.git`."""
    return ".git/" in path and _INSIDE.search(path) is not None


def indexes(disk: Disk, paths: Iterable[str]) -> Iterator[tuple[str, str, GitIndex]]:
    """For each `.git` among the paths, yield its work tree's prefix, index path and index."""
    prefixes: dict[str, str] = {}
    for path in sorted(one for one in paths if one == ".git" or one.endswith("/.git")):
        prefix, folder = path.removesuffix(".git"), path
        if link := os.fsdecode(_read(disk, prefix, ".git")):  # a submodule or a linked work tree
            target = disk.root / prefix / link.removeprefix("gitdir: ").rstrip("\r\n")
            folder = os.path.relpath(target, disk.root)
        if ".." not in folder.split("/"):
            prefixes.setdefault(f"{folder}/", prefix)
    for folder, prefix in prefixes.items():
        if index := load(partial(_read, disk, folder)):
            yield prefix, f"{folder}index", index


def _read(disk: Disk, prefix: str, name: str) -> bytes:
    with contextlib.suppress(OSError, ValueError), disk.reading(prefix + name) as (fd, status):
        if status.st_size <= _MAX_READ_BYTES:
            return os.read(fd, status.st_size)
    return b""


def refresh(disk: Disk, prefix: str, index: GitIndex, entries: Mapping[str, Entry]) -> Job[bool]:
    """Give restored files their new inode and ctime in an index. Return whether it has changed."""
    before = index.records.copy()
    for at, record in enumerate(before):
        if entry := entries.get(path := prefix + os.fsdecode(record.name)):
            with contextlib.suppress(OSError):  # Git then compares the content itself.
                status = _status(disk, path, entry.kind == "symlink", record, index.algorithm)
                index.records[at] = record._replace(status=status)
        yield
    return index.records != before


def _status(
    disk: Disk, path: str, is_link: bool, record: Record, algorithm: str
) -> tuple[int, ...]:
    """Return the status that makes git take a file as unchanged only if its content is."""
    parent, name = disk.locate(path)
    now, old = os.lstat(name, dir_fd=parent), record.status
    times = (*divmod(now.st_ctime_ns, 10**9), *divmod(now.st_mtime_ns, 10**9))
    fields = (*times, now.st_dev, now.st_ino, old[_MODE], now.st_uid, now.st_gid, now.st_size)
    new = tuple(one & 0xFFFFFFFF for one in fields)
    if new == old or new[_SIZE] != old[_SIZE] or not (is_link or old[_MTIME] in (0, new[_MTIME])):
        return old

    def is_staged(size: int, parts: Iterable[bytes]) -> bool:
        digest = hashlib.new(algorithm, b"blob %d\0" % size)
        for part in parts:
            digest.update(part)
        return digest.digest() == record.object_id

    if is_link:
        content = os.readlink(os.fsencode(name), dir_fd=parent)
    else:
        with disk.reading(path) as (fd, _):
            if is_staged(now.st_size, iter(partial(os.read, fd, PIECE_BYTES), b"")):
                return new
        content = _read(disk, "", path).replace(b"\r\n", b"\n")  # Git may convert line endings.
    # The times are cleared, because a modified file can have the old inode, size and mtime.
    return new if is_staged(len(content), [content]) else (0, 0, 0, 0, *old[len(times) :])
