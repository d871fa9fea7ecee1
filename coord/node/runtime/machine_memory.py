"""The memory that this process may use, according to the machine and its control groups."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path, PurePosixPath

_UNLIMITED = 1 << 60  # cgroup version 1 reports "no limit" as a number of this size
_UNKNOWN_BYTES = 2 * 1024**3


def usable_memory_bytes(root: Path = Path("/")) -> int:
    """Return the smallest of the machine's memory and the limits of all control groups (versions 1
    and 2) that contain this process. `root` is the root of the file system."""
    found = [size for size in (_machine_bytes(root), *_group_limits(root)) if size]
    return min(found, default=_UNKNOWN_BYTES)


def _machine_bytes(root: Path) -> int:
    for line in _read(root / "proc/meminfo").splitlines():
        if line.startswith("MemTotal:"):
            return _number(line.split()[1]) * 1024
    try:
        return os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    except (AttributeError, OSError, ValueError):  # Windows has no sysconf
        return 0


def _group_limits(root: Path) -> Iterator[int]:
    groups = root / "sys/fs/cgroup"
    for line in _read(root / "proc/self/cgroup").splitlines():
        _, _, rest = line.partition(":")
        controllers, _, path = rest.partition(":")
        if not controllers:
            yield from _limits_above(groups, path, "memory.max")
        elif "memory" in controllers.split(","):
            yield from _limits_above(groups / "memory", path, "memory.limit_in_bytes")


def _limits_above(top: Path, path: str, name: str) -> Iterator[int]:
    """Yield the limits of a group and of all groups that contain it. In a container the path may
    not exist, but the top does."""
    group = PurePosixPath(path.lstrip("/"))
    for one in (group, *group.parents):
        size = _number(_read(top / one / name).strip())
        if 0 < size < _UNLIMITED:
            yield size


def _read(path: Path) -> str:
    try:
        return path.read_text(encoding="ascii", errors="replace")
    except OSError:
        return ""


def _number(text: str) -> int:
    """Return the number, or 0 for "max" and any other text."""
    return int(text) if text.isascii() and text.isdigit() else 0
