"""The process groups that a worker has started: handler processes and commands.

The worker records them in an unnamed file, which its keeper reads after the worker has died. Unlike
a message, a record cannot be stuck in the worker's buffers at that moment. A supervisor provides
the file itself, so that it can take over from a keeper that dies with its worker. Handler processes
add their commands to their worker's file."""

from __future__ import annotations

import contextlib
import functools
import os
import struct
import tempfile
from enum import IntEnum
from typing import Final

_VARIABLE: Final = "_AGENTNODE_GROUPS"
_HEADER: Final = struct.Struct("QQ")  # the worker's session (0 if none), and its TTL in ms
_MARK: Final = struct.Struct("QQ")  # the mark of its subprocesses (0 if none), its POSIX session
_RECORDS_OFFSET: Final = _HEADER.size + _MARK.size
_RECORD: Final = struct.Struct(
    "iii"
)  # kind (0 if free), ID of the group's leader, ID of the writer


class Kind(IntEnum):
    """What runs in a process group."""

    HANDLERS = 1
    COMMAND = 2
    KEEPER = 3


def new_file() -> int:
    """Return the descriptor of an empty file for a table."""
    if hasattr(os, "memfd_create"):  # needs no writable directory
        return os.memfd_create("process-groups")
    fd, path = tempfile.mkstemp()
    os.unlink(path)
    return fd


def variables_for(fd: int, *, shared: bool = False) -> dict[str, str]:
    """Return the environment variables that make a child keep its table in this inherited file."""
    return {_VARIABLE: f"{os.getpid()}:{fd}:{os.fstat(fd).st_ino}:{shared:d}"}


class GroupTable:
    """The writing side of the file. Threads and processes allocate records by advancing the file's
    offset, which is atomic."""

    def __init__(self, fd: int, *, shared: bool = False) -> None:
        if not shared:
            os.ftruncate(fd, 0)  # a worker that restarts itself inherits its old table
            os.lseek(fd, 0, os.SEEK_SET)
        self.fd = fd
        self._session = (0, 0)
        self._free: list[int] = []

    def set_session(self, session: tuple[int, int]) -> None:
        if session != self._session:
            self._session = session
            os.pwrite(self.fd, _HEADER.pack(*session), 0)

    def set_mark(self, mark: int) -> None:
        """Record how to recognize the worker's subprocesses (`agentnode.worker.subprocesses`)."""
        os.pwrite(self.fd, _MARK.pack(mark, os.getsid(0)), _HEADER.size)

    def add(self, kind: Kind, pid: int = 0) -> int:
        """Record a group, and return its index. Without a `pid`, the group is about to start."""
        try:
            index = self._free.pop()
        except IndexError:
            index = os.lseek(self.fd, 1, os.SEEK_CUR) - 1
        self.update(index, kind, pid)
        return index

    def update(self, index: int, kind: int, pid: int) -> None:
        record = _RECORD.pack(kind, pid, os.getpid())
        os.pwrite(self.fd, record, _RECORDS_OFFSET + index * _RECORD.size)

    def remove(self, index: int) -> None:
        self.update(index, 0, 0)
        self._free.append(index)

    def left_by(self, writer: int) -> dict[int, int]:
        """Return the groups of a handler process that has ended, by index."""
        return {at: pid for at, (_, pid, by) in enumerate(_records(self.fd)) if by == writer}


@functools.cache
def own_groups() -> GroupTable:
    """Return the table of this process."""
    with contextlib.suppress(OSError, ValueError):
        parent, fd, inode, shared = map(int, os.environ.get(_VARIABLE, "").split(":"))
        if (parent, inode) == (os.getppid(), os.fstat(fd).st_ino):
            return GroupTable(fd, shared=bool(shared))
    return GroupTable(new_file())


def read_session(fd: int) -> tuple[int, int]:
    """Return the ID of the worker's session, or 0, and its TTL in ms."""
    return _HEADER.unpack(os.pread(fd, _HEADER.size, 0) or bytes(_HEADER.size))


def read_mark(fd: int) -> tuple[int, int]:
    """Return the mark of the worker's subprocesses, or 0, and the ID of its POSIX session."""
    return _MARK.unpack(os.pread(fd, _MARK.size, _HEADER.size) or bytes(_MARK.size))


def read_groups(fd: int) -> dict[int, Kind]:
    """Return the recorded groups by ID. ID 0 means that a group was being started."""
    return {pid: Kind(kind) for kind, pid, _ in _records(fd) if kind}


def _records(fd: int) -> list[tuple[int, ...]]:
    return list(
        _RECORD.iter_unpack(
            os.pread(fd, max(0, os.fstat(fd).st_size - _RECORDS_OFFSET), _RECORDS_OFFSET)
        )
    )
