"""Files with secrets: written as a whole, and for their owner only."""

from __future__ import annotations

import os
import stat
from pathlib import Path
from typing import Final

from coord.common.atomic_files import replacing

PRIVATE: Final = 0o600
PUBLIC: Final = 0o644


def is_exposed(status: os.stat_result) -> bool:
    """Return whether the permissions of a file are too open for a secret.

    The group may read a file that is read-only (0440, as Kubernetes mounts secrets) or that another
    account provides (root:coord 0640). Windows has access lists instead of modes, and they are not
    checked."""
    if not hasattr(os, "geteuid"):
        return False
    provided = not status.st_mode & stat.S_IWUSR or status.st_uid != os.geteuid()
    allowed = stat.S_IRGRP if provided else 0
    return bool(status.st_mode & (stat.S_IRWXG | stat.S_IRWXO) & ~allowed)


def exposure_advice(path: str | os.PathLike[str]) -> str:
    """Return the remedy for a file that `is_exposed`."""
    return f"mount it with mode 0440, or run: chmod 600 {os.fspath(path)}"


def replace_file(path: Path, content: bytes, mode: int = PRIVATE) -> None:
    """Write a file as a whole, so that a reader finds the old content or the new one. It has `mode`
    from the beginning."""
    with replacing(path, mode=mode, sync=True) as file:
        file.write(content)
