"""The process groups that a worker has started: handler processes and commands.

The worker records them in an unnamed file, which its keeper reads after the worker has died. Unlike
a message, a record cannot be stuck in the worker's buffers at that moment."""

from __future__ import annotations

import functools
import heapq
import os
import struct
import tempfile
from enum import IntEnum
from typing import Final

_RECORD: Final = struct.Struct("ii")  # kind (0 in a free record), ID of the group's leader


class Kind(IntEnum):
    """What runs in a process group."""

    HANDLERS = 1
    COMMAND = 2


class GroupTable:
    """The worker's side of the file."""

    def __init__(self) -> None:
        if hasattr(os, "memfd_create"):  # needs no writable directory
            self.fd = os.memfd_create("process-groups")
        else:
            self.fd, path = tempfile.mkstemp()
            os.unlink(path)
        self._free: list[int] = []
        self._size = 0

    def add(self, kind: Kind, pid: int = 0) -> int:
        """Record a group, and return its index. Without a `pid`, the group is about to start."""
        index = heapq.heappop(self._free) if self._free else self._size
        self._size = max(self._size, index + 1)
        self.update(index, kind, pid)
        return index

    def update(self, index: int, kind: int, pid: int) -> None:
        os.pwrite(self.fd, _RECORD.pack(kind, pid), index * _RECORD.size)

    def remove(self, index: int) -> None:
        self.update(index, 0, 0)
        heapq.heappush(self._free, index)


@functools.cache
def own_groups() -> GroupTable:
    """Return the table of this process."""
    return GroupTable()


def read_groups(fd: int) -> dict[int, Kind]:
    """Return the recorded groups by ID. ID 0 means that a group was being started."""
    records = _RECORD.iter_unpack(os.pread(fd, os.fstat(fd).st_size, 0))
    return {pid: Kind(kind) for kind, pid in records if kind}
