"""Finding and signalling the processes that an application has started. This blocks."""

from __future__ import annotations

import contextlib
import math
import os
import signal
import time
from collections.abc import Callable, Collection

from agentnode.base.process_groups import own_groups, read_groups
from coord.common.processes.table import Status, has_proc, running_processes, send
from coord.common.processes.tree import Tree


def kill_trees(is_root: Callable[[int, Status], bool]) -> None:
    """Kill the selected processes and all below them, and return when they are gone."""
    tree, pause_s = Tree(is_root), 0.005
    while tree.send(signal.SIGKILL):
        time.sleep(pause_s := min(2 * pause_s, 1))


def start_time(monotonic_s: float) -> int:
    """Convert a time to the unit of `Status.started`."""
    age_s = time.monotonic() - monotonic_s
    if not has_proc():
        return math.floor(time.time() - age_s)
    return math.floor((time.clock_gettime(time.CLOCK_BOOTTIME) - age_s) * os.sysconf("SC_CLK_TCK"))


def has_detached_child(parents: Collection[int], since_s: float) -> bool:
    """Return whether the application has started a child with its own session since a time. That
    may be a step's command or a daemon, so it can be neither killed nor left behind."""
    since, ours = start_time(since_s), read_groups(own_groups().fd)
    return any(
        one.parent in parents and one.started >= since and pid not in ours
        for pid, one in running_processes(or_ps=True).items()
        if pid == (one.session or one.group)
    )


def hang_up(directory: str) -> None:
    """Send SIGHUP to the processes of this process group that work in a directory. As when a
    terminal closes, those under `nohup` or `setsid` stay, and so does an operator's shell."""
    for pid, status in running_processes().items():
        if status.group == os.getpgrp() and pid not in (os.getpid(), os.getppid()):
            with contextlib.suppress(OSError):
                if f"{os.readlink(f'/proc/{pid}/cwd')}/".startswith(f"{directory}/"):
                    send(pid, status, signal.SIGHUP)
