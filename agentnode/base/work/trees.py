"""Signals for processes that an application has started. Both functions block."""

from __future__ import annotations

import contextlib
import os
import signal
import time
from collections.abc import Callable

from coord.common.processes.table import Status, running_processes, send
from coord.common.processes.tree import Tree


def kill_trees(is_root: Callable[[int, Status], bool]) -> None:
    """Kill the selected processes and all below them, and return when they are gone."""
    tree, pause_s = Tree(is_root), 0.005
    while tree.send(signal.SIGKILL):
        time.sleep(pause_s := min(2 * pause_s, 1))


def hang_up(directory: str) -> None:
    """Send SIGHUP to the processes of this process group that work in a directory. As when a
    terminal closes, those under `nohup` or `setsid` stay, and so does an operator's shell."""
    for pid, status in running_processes().items():
        if status.group == os.getpgrp() and pid not in (os.getpid(), os.getppid()):
            with contextlib.suppress(OSError):
                if f"{os.readlink(f'/proc/{pid}/cwd')}/".startswith(f"{directory}/"):
                    send(pid, status, signal.SIGHUP)
