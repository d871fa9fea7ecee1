"""The exit of a drained worker whose locks or workspaces still have work running.

Only the end of the interpreter stops a thread. So the worker replaces itself with this small
program, which kills the remaining commands and then lets the keeper release the tasks. Because the
process keeps its ID and its children, a container or a service manager waits for all of that."""

from __future__ import annotations

import contextlib
import json
import math
import os
import signal
import sys
import time
from typing import Final, NoReturn

from agentnode.base.process_groups import Kind, own_groups, read_groups
from agentnode.base.work.trees import kill_trees
from coord.common.processes.guard import set_subreaper
from coord.common.processes.table import Status, has_proc

_LOADED_S: Final = time.monotonic()  # before the application was imported


def exit_worker(link: int, work_began_s: float) -> NoReturn:
    """`link` is the socket to the keeper, or -1. The oldest attempt began at `work_began_s`."""
    set_subreaper(True)  # a shell may die of its closed pipes before it is found
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, signal.SIG_IGN)
    with contextlib.suppress(OSError):
        os.set_inheritable(link, True)
    plan = json.dumps(
        [
            link,
            *map(_start_time, (_LOADED_S, work_began_s)),
            [*read_groups(own_groups().fd).items()],
        ]
    )
    os.execv(sys.executable, [sys.executable, "-P", "-m", "agentnode.worker.exiting", plan])


def _start_time(monotonic_s: float) -> int:
    """Convert a time to the unit of `Status.started`."""
    age_s = time.monotonic() - monotonic_s
    if not has_proc():
        return math.floor(time.time() - age_s)
    return math.floor((time.clock_gettime(time.CLOCK_BOOTTIME) - age_s) * os.sysconf("SC_CLK_TCK"))


def main() -> None:
    link, loaded, began, groups = json.loads(sys.argv[1])
    keepers = {pid for pid, kind in groups if kind == Kind.KEEPER}
    own = {os.getpgrp(), os.getsid(0), *(pid for pid, _ in groups)} - {0}

    def is_work(pid: int, one: Status) -> bool:
        """A child that is older than the application stems from a start script, as a proxy may. One
        that is older than the attempts and has its own session is a daemon."""
        since = loaded if one.session in own or one.group in own else began
        return one.parent == os.getpid() and pid not in keepers and one.started >= since

    kill_trees(is_work)
    with contextlib.suppress(OSError):  # without a keeper, the leases expire
        os.write(link, b'{"stopped":true}\n')
        for pid in keepers:
            os.waitpid(pid, 0)
    from agentnode.workspace.disk import remove_leftovers  # a slow import

    remove_leftovers()


if __name__ == "__main__":
    main()
