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
from typing import NoReturn

from agentnode.base.process_groups import Kind, own_groups, read_groups
from agentnode.base.work.trees import kill_trees
from coord.common.processes.guard import set_subreaper
from coord.common.processes.table import Status


def exit_worker(link: int, work_age_s: float) -> NoReturn:
    """`link` is the socket to the keeper, or -1. The oldest attempt began `work_age_s` ago."""
    since = math.floor(time.time() - work_age_s)  # in the unit of `Status.started`
    if set_subreaper(True):  # a shell may die of its closed pipes before it is found
        since_s = time.clock_gettime(time.CLOCK_BOOTTIME) - work_age_s
        since = math.floor(since_s * os.sysconf("SC_CLK_TCK"))
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, signal.SIG_IGN)
    with contextlib.suppress(OSError):
        os.set_inheritable(link, True)
    plan = json.dumps([link, since, [*read_groups(own_groups().fd).items()]])
    os.execv(sys.executable, [sys.executable, "-P", "-m", "agentnode.worker.exiting", plan])


def main() -> None:
    link, since, groups = json.loads(sys.argv[1])
    keepers = {pid for pid, kind in groups if kind == Kind.KEEPER}
    own = {os.getpgrp(), os.getsid(0), *(pid for pid, _ in groups)} - {0}

    def is_work(pid: int, one: Status) -> bool:
        """A child with its own session that is older than the attempts is a daemon."""
        is_attached = one.session in own or one.group in own or one.started >= since
        return one.parent == os.getpid() and pid not in keepers and is_attached

    kill_trees(is_work)
    with contextlib.suppress(OSError):  # without a keeper, the leases expire
        os.write(link, b'{"stopped":true}\n')
        for pid in keepers:
            os.waitpid(pid, 0)
    from agentnode.workspace.disk import remove_leftovers  # a slow import

    remove_leftovers()


if __name__ == "__main__":
    main()
