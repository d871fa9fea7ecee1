"""All processes below one process, whatever their process groups and sessions.

A process group is not enough to find a worker's processes: its lease keeper and its subprocesses
run in sessions of their own.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import time
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

STOP_WITHIN_S = 1.0  # a process in uninterruptible sleep stops only when it wakes up
_HALTED = frozenset("TtZX")


class Entry(NamedTuple):
    """A row of the process table. `state` is the letter that `ps` shows."""

    pid: int
    parent: int
    state: str


def children_by_parent() -> dict[int, list[Entry]]:
    """Read the process table."""
    found: dict[int, list[Entry]] = {}
    for entry in _from_proc() if os.path.exists("/proc/self/stat") else _from_ps():
        found.setdefault(entry.parent, []).append(entry)
    return found


def descendants(root: int, table: Mapping[int, list[Entry]] | None = None) -> list[Entry]:
    """Return the processes below `root`, parents before their children."""
    table = children_by_parent() if table is None else table
    found = list(table.get(root, ()))
    for entry in found:
        found.extend(table.get(entry.pid, ()))
    return found


def freeze(root: int) -> list[Entry]:
    """Stop the processes below `root` with SIGSTOP, including those that they are just starting,
    and return them."""
    deadline = time.monotonic() + STOP_WITHIN_S
    signalled: set[int] = set()
    while True:
        tree = descendants(root)
        pids = {entry.pid for entry in tree}
        is_halted = all(entry.state in _HALTED for entry in tree)
        if pids <= signalled and (is_halted or time.monotonic() > deadline):
            return tree
        _send(tree, signal.SIGSTOP)
        signalled |= pids


def resume(root: int) -> None:
    """Continue the processes below `root`."""
    _send(reversed(descendants(root)), signal.SIGCONT)


def kill(root: int) -> None:
    """Kill the processes below `root`. They are frozen first, so that none can react to the death
    of another, as when their machine loses power."""
    _send(reversed(freeze(root)), signal.SIGKILL)


def _send(entries: Iterable[Entry], number: signal.Signals) -> None:
    for entry in entries:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.kill(entry.pid, number)


def _from_proc() -> Iterator[Entry]:
    for name in filter(str.isdecimal, os.listdir("/proc")):
        try:
            with open(f"/proc/{name}/stat", "rb") as stat:
                state, parent, _ = stat.read().rpartition(b")")[2].split(maxsplit=2)
        except (OSError, ValueError):  # it has just exited
            continue
        yield Entry(int(name), int(parent), state.decode())


def _from_ps() -> Iterator[Entry]:
    command = ["ps", "-A", "-o", "pid=", "-o", "ppid=", "-o", "stat="]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as ps:
        rows = [line.split() for line in ps.stdout or ()]
    for pid, parent, state in rows:
        if int(pid) not in (0, ps.pid):
            yield Entry(int(pid), int(parent), state[0])
