"""Unix sockets as endpoints, with paths of any length."""

from __future__ import annotations

import atexit
import os
from functools import cache
from pathlib import Path
from typing import Final
from urllib.parse import quote, unquote_to_bytes

SCHEME: Final = "unix:"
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


def short_path(path: Path) -> Path:
    """Return a path to the same socket that fits in a socket address, for this process only."""
    if len(os.fsencode(path)) <= _MAX_PATH_BYTES and "," not in str(path):  # gRPC splits at commas
        return path
    try:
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
