"""Unix sockets as endpoints, with paths of any length.

An endpoint always names a file in the store's directory. `shutil.copytree` fails on sockets and on
links to them, so a store with the file OUTSIDE keeps its sockets in a private directory in /tmp."""

from __future__ import annotations

import atexit
import errno
import os
import stat
from functools import cache
from pathlib import Path
from typing import Final
from urllib.parse import quote, unquote_to_bytes

SCHEME: Final = "unix:"
OUTSIDE: Final = "sockets-in-tmp"
_TMP: Final = Path("/tmp")  # not TMPDIR, which differs between a shell and an MCP server
_MAX_PATH_BYTES: Final = 103  # on macOS; Linux allows 107
_OPEN_FILES: Final = Path("/proc/self/fd")


def endpoint_of(path: Path) -> str:
    """Return the endpoint of the socket at an absolute path. It has no commas or spaces."""
    return SCHEME + quote(os.fsencode(path))


def socket_of(endpoint: str) -> Path | None:
    """Return the path in an endpoint, or None for a network address."""
    if not endpoint.startswith(f"{SCHEME}/"):
        return None
    return Path(os.fsdecode(unquote_to_bytes(endpoint.removeprefix(SCHEME))))


def private_directory() -> Path:
    """Return this user's directory for sockets, and create it if necessary. Raises OSError."""
    path = _TMP / f"coord-sockets-{os.geteuid()}"
    path.mkdir(0o700, exist_ok=True)
    found = path.lstat()
    if found.st_uid != os.geteuid() or found.st_mode & 0o077 or not stat.S_ISDIR(found.st_mode):
        raise OSError(errno.EACCES, f"{path} is not a private directory of this user", str(path))
    return path


def socket_directory(store: Path) -> Path:
    """Return where a store has its sockets. A copy of the store gets its own. Raises OSError."""
    if not (store / OUTSIDE).exists():
        return store
    found = store.stat()
    return private_directory() / f"{found.st_dev:x}-{found.st_ino:x}"


def short_path(path: Path) -> Path:
    """Return a path to a store's socket that fits in a socket address, for this process only."""
    try:
        path = socket_directory(path.parent) / path.name
        if len(os.fsencode(path)) <= _MAX_PATH_BYTES and "," not in str(path):  # gRPC splits at ","
            return path
        return _alias(path.parent, path.parent.stat().st_ino) / path.name
    except OSError:
        return Path(os.devnull)  # the directory is gone, and connections are refused


@cache
def _alias(directory: Path, _inode: int) -> Path:
    if _OPEN_FILES.is_dir():
        return _OPEN_FILES / str(os.open(directory, os.O_RDONLY))
    import tempfile

    link = Path(tempfile.mkdtemp(prefix="coord-")) / "store"
    link.symlink_to(directory)
    atexit.register(_remove, link, os.getpid())
    return link


def _remove(link: Path, creator_pid: int) -> None:
    if os.getpid() == creator_pid and link.is_symlink():
        link.unlink()
        link.parent.rmdir()
