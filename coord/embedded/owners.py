"""File locks that show whether the process behind a session is alive.

A client locks a file in the store's directory and names it in its sessions' nonces. The kernel
releases the lock when the process ends. Unlike heartbeats and process IDs, that is reliable at a
breakpoint, across containers, after a reboot and in a copy of the directory.
"""

from __future__ import annotations

import contextlib
import os
import socket
from io import FileIO
from pathlib import Path
from typing import Final, TypeVar
from weakref import WeakSet

from coord.embedded.directory import OWNERS

_PREFIX: Final = b"embedded:"  # see `Session.is_embedded` in the core
_NAME_LENGTH: Final = 24

Handle = TypeVar("Handle", FileIO, socket.socket)

_handles: WeakSet[FileIO | socket.socket] = WeakSet()


def closed_on_fork(handle: Handle) -> Handle:
    """Close this handle in forked children, which would make their dead parent look alive."""
    _handles.add(handle)
    return handle


def _close_inherited() -> None:
    for handle in list(_handles):
        handle.close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_inherited)


def try_lock(file: FileIO) -> bool:
    """Lock a file until it is closed. Return False if it is locked already."""
    import fcntl  # clients also run on Windows

    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


class Owner:
    """The lock of one client. Without a `directory`, its sessions only expire by their TTL."""

    def __init__(self, directory: Path | None) -> None:
        self._directory = directory
        self._file: FileIO | None = None
        self._mark = b""

    def mark(self) -> bytes:
        """Take the lock if necessary, and return the prefix for this client's nonces."""
        with contextlib.suppress(OSError):  # on a full disk, for example, the TTL still applies
            while self._directory is not None and self._file is None:
                name = os.urandom(_NAME_LENGTH // 2).hex()
                path = self._directory / OWNERS / name
                file = closed_on_fork(FileIO(path, "x"))
                if try_lock(file) and path.exists():
                    self._file, self._mark = file, _PREFIX + name.encode()
                else:  # the node found the file before it was locked
                    file.close()
        return self._mark

    def close(self) -> None:
        if self._file is not None:
            self._file.close()


def owner_in(nonce: bytes) -> str:
    """Return the name of the lock file in a session's nonce, or "" if there is none."""
    if not nonce.startswith(_PREFIX):
        return ""
    return nonce.removeprefix(_PREFIX)[:_NAME_LENGTH].decode("latin-1")


def live_owners(directory: Path) -> set[str]:
    """Return the names of the files that may be locked, and delete the others."""
    alive = set(os.listdir(directory / OWNERS))
    for name in tuple(alive):
        path = directory / OWNERS / name
        with contextlib.suppress(OSError), FileIO(path, "r+") as file:
            if try_lock(file):
                alive.remove(name)
                path.unlink()
    return alive
