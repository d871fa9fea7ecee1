"""The directory of an embedded store. Its permissions are the store's only access control."""

from __future__ import annotations

import errno
import os
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

from coord.embedded.sockets import OUTSIDE, endpoint_of, private_directory, socket_of

VARIABLE: Final = "COORD_DIR"
DEFAULT: Final = ".coord"

LOCK: Final = "node.lock"  # held by the running node; it also marks the directory as a store
LOG: Final = "node.log"
CONTROL: Final = "control.sock"
DATA: Final = "data"
OWNERS: Final = "owners"

GONE: Final = "it was deleted or moved while in use; restart the program"
KEEP_INSIDE: Final = (
    "To move its sockets from /tmp into the store, stop the programs that use it, and delete its"
    f" file {OUTSIDE}"
)

_HARMLESS: Final = frozenset(
    {"lost+found", ".snapshot", ".zfs", ".DS_Store", ".gitignore", ".gitkeep", OUTSIDE}
)


class StoreError(OSError):
    """The embedded store cannot be used."""


def chosen_directory() -> Path:
    """Return the directory that the environment selects. A worker passes its store to child
    processes in COORD_ENDPOINTS."""
    if inherited := directory_of(os.environ.get("COORD_ENDPOINTS", "").strip()):
        return inherited
    named = os.environ.get(VARIABLE, "").strip()
    try:
        return Path(os.path.realpath(os.path.expanduser(named or DEFAULT)))
    except FileNotFoundError:
        raise StoreError(
            "cannot locate the embedded store: the working directory was deleted; change to "
            f"another one, or set {VARIABLE} to an absolute path"
        ) from None


def directory_of(endpoint: str) -> Path | None:
    """Return the directory of the store at this endpoint, or None for a network address."""
    path = socket_of(endpoint)
    return None if path is None else path.parent


def api_socket(inode: int) -> str:
    """Return the name of the gRPC socket. It includes the directory's inode, so that the clients
    of a deleted store never take their sessions and tokens to a new one at the same path."""
    return f"{inode:x}.sock"


def holds_store(path: Path) -> bool:
    """Return whether there is a store at this path. One that cannot be read counts, so that the
    caller reports it instead of silently using another cluster."""
    try:
        return (path / LOCK).exists() or ((path / OWNERS).is_dir() and (path / DATA).is_dir())
    except PermissionError:
        return os.path.isdir(path)


class Directory:
    """An open store directory, which is created if necessary. Raises StoreError."""

    def __init__(self, path: Path) -> None:
        self.path = path
        if sys.platform == "win32":
            raise self.error("it needs Linux or macOS; on Windows, use WSL 2 or a container")
        try:
            self._prepare()
            self._fd = os.open(path, os.O_RDONLY)  # keeps the inode from being reused
        except StoreError:
            raise
        except OSError as error:
            raise self.unusable(error) from None
        self._identity = os.fstat(self._fd)
        self.endpoint = endpoint_of(path / api_socket(self._identity.st_ino))

    def _prepare(self) -> None:
        path = self.path
        if not path.exists():
            path.mkdir(0o700, parents=True, exist_ok=True)
        found = path.stat()
        if found.st_uid != os.geteuid():
            raise self.error(
                f"it belongs to another user (UID {found.st_uid}); run as that user, or set "
                f"{VARIABLE} to a directory of your own"
            )
        if set(os.listdir(path)) - _HARMLESS and not holds_store(path):
            raise self.error(
                f"the directory contains other files; set {VARIABLE} to a new or empty directory"
            )
        if found.st_mode & 0o077:
            path.chmod(found.st_mode & 0o700)
        if (path.parent / "HEAD").is_file() and not holds_store(path):  # new, in a git directory
            with suppress(OSError):  # the sockets then stay in the store
                private_directory()
                (path / OUTSIDE).touch(0o600)
        os.close(os.open(path / LOCK, os.O_WRONLY | os.O_CREAT, 0o600))
        (path / OWNERS).mkdir(0o700, exist_ok=True)
        if not (path / ".gitignore").exists():
            (path / ".gitignore").write_text("*\n", encoding="ascii")

    def is_in_place(self) -> bool:
        """Return whether the path still leads to the store that was opened."""
        try:
            return os.path.samestat(self.path.stat(), self._identity) and holds_store(self.path)
        except OSError:
            return False

    def error(self, why: str) -> StoreError:
        """Return an error that names this store."""
        return StoreError(f"cannot use the embedded store in {self.path}: {why}")

    def unusable(self, error: OSError) -> StoreError:
        """Return the error for a failed file operation."""
        why = (error.strerror or str(error)).lower()
        # Another directory would be another store, without the locks that the caller must see.
        if error.errno in (errno.EPERM, errno.EACCES, errno.EROFS) and ".git" in self.path.parts:
            remedy = "in a sandbox, allow writes and Unix sockets in the store's directory"
            if os.path.exists(self.path / OUTSIDE):
                remedy += f". {KEEP_INSIDE}"
            return self.error(f"{why}; {remedy}")
        return self.error(f"{why}; set {VARIABLE} to a writable directory on a local disk")

    def close(self) -> None:
        os.close(self._fd)
