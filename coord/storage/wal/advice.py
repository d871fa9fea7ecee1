"""The advice for each error of the operating system.

Only the loss of a disk is a reason to give up a data directory. After every other error, the data
is as good as it was."""

from __future__ import annotations

import errno
from typing import Final

_KEEP: Final = "keep the data directory as it is"
_BROKEN_DISK: Final = (
    "check the system log (dmesg) and the disk's health (smartctl), fix the fault and restart this "
    f"node; until then, {_KEEP}. If the disk is lost, start the node with an empty directory on "
    "another disk, and it copies the state from the other nodes"
)
_NO_MEMORY: Final = "free memory on this machine, then restart this node"

_ADVICE: Final[dict[int, str]] = {
    errno.EACCES: (
        "give the user that runs this node read and write access to the data directory and its "
        "contents, and access to its parent directories (ls -ld, chown, chmod), then restart this "
        "node"
    ),
    errno.EPERM: (
        "find out what denies access (an immutable attribute: lsattr; a security module: the "
        "system log; a different owner: chown), fix it, then restart this node"
    ),
    errno.EROFS: (
        "the file system is mounted read-only: check the system log (dmesg) for an error that "
        "caused this, fix it, remount it read-write, then restart this node"
    ),
    errno.EMFILE: (
        "this process has too many open files: raise its limit (ulimit -n, or LimitNOFILE of its "
        "service), then restart this node"
    ),
    errno.ENFILE: (
        "this machine has too many open files: stop the processes that hold them, or raise the "
        "limit (sysctl fs.file-max), then restart this node"
    ),
    errno.ENOSPC: "free up disk space, or enlarge the file system",
    errno.EDQUOT: (
        "raise the disk quota of the user that runs this node, or delete some of that user's files"
    ),
    errno.EFBIG: "raise the file size limit (ulimit -f), then restart this node",
    errno.EIO: _BROKEN_DISK,
    errno.ENXIO: _BROKEN_DISK,
    errno.ENODEV: _BROKEN_DISK,
    errno.ENOENT: (
        "check that the right file system is mounted, that the path is correct and that nothing "
        "else deletes files there, then restart this node"
    ),
    errno.ENOTDIR: (
        "a component of this path is a file, not a directory: correct the path (data_dir) or move "
        "the file, then restart this node"
    ),
    errno.EISDIR: (
        "a directory is in the place of a file: rename it, restore the file if there was one, "
        "then restart this node"
    ),
    errno.ELOOP: (
        "the symbolic links on this path form a loop: correct them, then restart this node"
    ),
    errno.ENAMETOOLONG: "the path is too long: choose a shorter one (data_dir)",
    errno.ESTALE: (
        "the network file system reports a stale file handle: remount it, then restart this node; "
        "a local disk is a better place for a data directory"
    ),
    errno.ETIMEDOUT: (
        "the storage for this file system is not responding: check its connection, then restart "
        "this node"
    ),
    errno.EBUSY: "find out what is using it (fuser, lsof, mount), then restart this node",
    errno.ENOMEM: _NO_MEMORY,
    errno.ENOLCK: "enable file locking on this file system (mount options), or use a local disk",
    errno.EOPNOTSUPP: (
        "use a local disk: this file system does not support an operation that the node needs"
    ),
}
_OTHERWISE: Final = (
    f"check the system log for the cause, and {_KEEP}: there is no sign that it is damaged; "
    "restart this node once the cause is fixed"
)


def advice_on(error: OSError) -> str:
    """Return the advice as one clause, without a full stop."""
    return _ADVICE.get(error.errno or 0, _OTHERWISE)
