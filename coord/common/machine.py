"""The CPUs and memory that this process may use, according to the machine and its control groups
(cgroups) of versions 1 and 2. `root` is always the root of the file system."""

from __future__ import annotations

import math
import os
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Final

_UNLIMITED: Final = 1 << 60  # cgroup version 1 reports "no limit" as a number of this size
_UNKNOWN_BYTES: Final = 2 * 1024**3


def usable_cpus(root: Path = Path("/")) -> int:
    """Return the number of processes that can compute in parallel: the CPUs in the affinity mask,
    or the smallest quota, rounded up, if that is less."""
    quotas = (cpu_quota(top / group) for top, group in control_groups("cpu", root))
    return min([schedulable_cpus(), *(math.ceil(quota) for quota in quotas if quota)])


def schedulable_cpus() -> int:
    """Return the number of CPUs on which this process may run, regardless of quotas."""
    count = os.cpu_count() or 1
    return min(count, len(os.sched_getaffinity(0))) if hasattr(os, "sched_getaffinity") else count


def cpu_quota(folder: Path) -> float:
    """Return the quota of one control group in CPUs, or 0 if it has none."""
    quota, _, period = _read(folder / "cpu.max").partition(" ")
    if not quota:
        quota, period = _read(folder / "cpu.cfs_quota_us"), _read(folder / "cpu.cfs_period_us")
    return _number(quota) / _number(period) if _number(period) else 0.0


def usable_memory_bytes(root: Path = Path("/")) -> int:
    """Return the smallest of the machine's memory and the limits of its control groups."""
    limits = [
        _number(_read(top / group / name))
        for top, group in control_groups("memory", root)
        for name in ("memory.max", "memory.limit_in_bytes")
    ]
    found = [size for size in (_machine_bytes(root), *limits) if 0 < size < _UNLIMITED]
    return min(found, default=_UNKNOWN_BYTES)


def control_groups(controller: str, root: Path) -> Iterator[tuple[Path, PurePosixPath]]:
    """Yield the mount point and path of each control group that contains this process. In a
    container, only the topmost of these may exist."""
    for line in _read(root / "proc/self/cgroup").splitlines():
        names, _, path = line.partition(":")[2].partition(":")
        if not names or controller in names.split(","):
            top = root / "sys/fs/cgroup" / (controller if names else "")
            own = PurePosixPath(path.lstrip("/"))
            yield from ((top, group) for group in (own, *own.parents))


def _machine_bytes(root: Path) -> int:
    for line in _read(root / "proc/meminfo").splitlines():
        if line.startswith("MemTotal:"):
            return _number(line.split()[1]) * 1024
    try:
        return os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    except AttributeError, OSError, ValueError:  # Windows has no sysconf
        return 0


def _read(path: Path) -> str:
    try:
        return os.fsdecode(path.read_bytes()).strip()
    except OSError:
        return ""


def _number(text: str) -> int:
    """Return the number, or 0 for "max", "-1" and any other text."""
    return int(text) if text.isascii() and text.isdigit() else 0
