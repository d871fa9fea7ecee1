"""Corrects the absolute paths in restored files, which still name a former directory."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

_MAX_TEXT_BYTES: Final = 16 * 1024**2


def relocate(
    root: Path, paths: Iterable[str], relocated: Callable[[bytes], bytes], stale: list[str]
) -> set[str]:
    """Rewrite links and text files, and return those that have changed. A binary file may have
    offsets or checksums, so it is added to `stale` instead."""
    changed = set()
    for name in paths:
        status = (path := root / name).lstat()
        if stat.S_ISLNK(status.st_mode):
            old = os.fsencode(os.readlink(path))
            if (new := relocated(old)) != old:
                _relink(path, os.fsdecode(new))
                changed.add(name)
        elif status.st_size <= _MAX_TEXT_BYTES:
            path.chmod(0o600)
            new = relocated(old := path.read_bytes())
            if new != old and b"\0" in old:
                stale.append(name)
            elif new != old:
                path.write_bytes(new)
                os.utime(path, ns=(status.st_mtime_ns, status.st_mtime_ns))
                changed.add(name)
            path.chmod(stat.S_IMODE(status.st_mode))
    return changed


def _relink(path: Path, target: str) -> None:
    mode = stat.S_IMODE(path.parent.stat().st_mode)
    path.parent.chmod(mode | stat.S_IRWXU)
    path.unlink()
    path.symlink_to(target)
    path.parent.chmod(mode)
