"""The CPU and memory that this process tree uses, and what its machine and container have left."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from coord.common.machine import control_groups, cpu_quota

_MEMORY_RESERVE: Final = 0.1  # of each limit; all workers under it see the same free memory
_MEMORY_FILES: Final = (  # of cgroup versions 2 and 1: limit, use, and the prefix in memory.stat
    ("memory.max", "memory.current", ""),
    ("memory.high", "memory.current", ""),
    ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_"),
)
# A file that was read twice stays "active" until memory runs short, but is just as reclaimable.
_PAGE_CACHE: Final = ("inactive_file", "active_file")


class Usage(NamedTuple):
    """One measurement. A capacity is the use plus what is free, or 0 if that is unknown."""

    interpreter_cores: float = 0.0  # without subprocesses
    cores: float = 0.0
    capacity_cores: float = 0.0
    memory_bytes: int = 0
    capacity_bytes: int = 0


class Meter:
    """Reads /proc and the control groups below `root`. Without /proc, it knows only the CPU time
    of this process."""

    def __init__(self, now_s: float, root: Path = Path("/")) -> None:
        self._root = root
        self._tick_s = 1 / os.sysconf("SC_CLK_TCK")
        self._parents: dict[int, int] = {}
        self._totals_s: dict[object, float] = {}
        self._measured_s = now_s
        self._elapsed_s = 0.0
        self._memory_groups = list(control_groups("memory", root))
        self._cpu_groups = list(control_groups("cpu", root))
        self.measure(now_s)

    def measure(self, now_s: float) -> Usage:
        """Return the usage since the previous call."""
        self._elapsed_s, self._measured_s = max(now_s - self._measured_s, 0.001), now_s
        interpreter = self._rate("interpreter", time.process_time())
        tree = list(self._tree())
        if not tree:
            return Usage(interpreter, interpreter)
        # User and system time, with that of the children that each process has waited for.
        cores = self._rate("tree", sum(int(n) for one in tree for n in one[11:15]) * self._tick_s)
        memory = sum(int(one[21]) for one in tree) * os.sysconf("SC_PAGE_SIZE")
        capacity_cores = min((cores + max(0, free) for free in self._free_cores()), default=0)
        capacity_bytes = min((memory + max(0, free) for free in self._free_bytes()), default=0)
        return Usage(interpreter, cores, capacity_cores, memory, capacity_bytes)

    def _rate(self, key: object, total_s: float) -> float:
        before_s, self._totals_s[key] = self._totals_s.get(key, total_s), total_s
        return max(0.0, total_s - before_s) / self._elapsed_s

    def _tree(self) -> Iterator[list[str]]:
        """Yield the status of this process and its descendants. Others are read only once."""
        try:
            pids = [int(name) for name in os.listdir(self._root / "proc") if name.isdecimal()]
        except OSError:
            return
        known, self._parents = self._parents, {}
        children: dict[int, list[int]] = {}
        for pid in pids:
            parent = known[pid] if pid in known else _number(self._status(pid), 1)
            self._parents[pid] = parent
            children.setdefault(parent, []).append(pid)
        pending = [os.getpid()]
        while pending:
            pid = pending.pop()
            pending += children.pop(pid, ())
            if status := self._status(pid):
                yield status

    def _status(self, pid: int) -> list[str]:
        return _read(self._root / f"proc/{pid}/stat").rpartition(")")[2].split()

    def _free_cores(self) -> Iterator[float]:
        allowed = {f"cpu{number}" for number in os.sched_getaffinity(0)}
        rows = [line.split() for line in _read(self._root / "proc/stat").splitlines()]
        if idle := sum(int(row[4]) + int(row[5]) for row in rows if row and row[0] in allowed):
            yield self._rate("idle", idle * self._tick_s)
        for top, group in self._cpu_groups:
            folder = top / group
            if quota := cpu_quota(folder):
                used_s = (
                    _field(_read(folder / "cpu.stat"), "usage_usec") / 1e6  # version 2
                    or _value(top.with_name("cpuacct") / group / "cpuacct.usage") / 1e9
                )
                yield quota - self._rate(folder, used_s)

    def _free_bytes(self) -> Iterator[int]:
        machine = _read(self._root / "proc/meminfo")
        if total_kb := _field(machine, "MemTotal:"):
            yield round(_field(machine, "MemAvailable:") - total_kb * _MEMORY_RESERVE) * 1024
        for top, group in self._memory_groups:
            folder = top / group
            for limit_file, use_file, prefix in _MEMORY_FILES:
                if limit := _value(folder / limit_file):
                    stat = _read(folder / "memory.stat")
                    cache = sum(_field(stat, prefix + name) for name in _PAGE_CACHE)
                    used = _value(folder / use_file) - cache
                    yield round(limit * (1 - _MEMORY_RESERVE)) - used


def _read(path: Path) -> str:
    try:
        return path.read_bytes().decode(errors="replace")
    except OSError:
        return ""


def _number(words: list[str], index: int = 0) -> int:
    """Return 0 for a missing word, and for "max" and "-1", which mean that there is no limit."""
    return int(words[index]) if index < len(words) and words[index].isdecimal() else 0


def _value(path: Path) -> int:
    return _number(_read(path).split())


def _field(text: str, name: str) -> int:
    words = text.split()
    return _number(words, words.index(name) + 1) if name in words else 0
