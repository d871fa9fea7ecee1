"""All processes below one process, whatever their process groups and sessions.

A process group is not enough to find a worker's processes: its lease keeper and its subprocesses
run in sessions of their own.
"""

from __future__ import annotations

import signal
import time
from collections.abc import Iterable

from coord.common.processes.table import Status, descendants, send

STOP_WITHIN_S = 1.0  # a process in uninterruptible sleep stops only when it wakes up
_HALTED = frozenset({b"T", b"t"})


def freeze(root: int) -> dict[int, Status]:
    """Stop the processes below `root` with SIGSTOP, including those that they are just starting,
    and return them."""
    deadline = time.monotonic() + STOP_WITHIN_S
    signalled: set[int] = set()
    while True:
        tree = descendants(root)
        pids = set(tree)
        is_halted = all(entry.state in _HALTED for entry in tree.values())
        if pids <= signalled and (is_halted or time.monotonic() > deadline):
            return tree
        _send(tree.items(), signal.SIGSTOP)
        signalled |= pids


def resume(root: int) -> None:
    """Continue the processes below `root`."""
    _send(reversed(descendants(root).items()), signal.SIGCONT)


def kill(root: int) -> None:
    """Kill the processes below `root`. They are frozen first, so that none can react to the death
    of another, as when their machine loses power."""
    _send(reversed(freeze(root).items()), signal.SIGKILL)


def _send(processes: Iterable[tuple[int, Status]], number: signal.Signals) -> None:
    for pid, status in processes:
        send(pid, status, number)
