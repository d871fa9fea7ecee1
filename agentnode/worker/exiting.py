"""The exit of a drained worker whose locks or workspaces still have work running.

Only the end of the interpreter stops a thread. So the worker replaces itself with this small
program, which kills the remaining commands and then lets the keeper release the tasks. Because the
process keeps its ID and its children, a container or a service manager waits for all of that."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import sys
import time
from typing import Final, NoReturn

from agentnode.base.process_groups import Kind, own_groups, read_groups
from agentnode.base.work.trees import has_detached_child, kill_trees, start_time
from coord.common.processes.guard import set_subreaper
from coord.common.processes.table import Status

_LOADED_S: Final = time.monotonic()  # before the application was imported


def can_end_work(began_s: float) -> bool:
    """Return whether an exit would end all commands of the attempts since a time. This blocks."""
    handlers = [pid for pid, kind in read_groups(own_groups().fd).items() if kind is Kind.HANDLERS]
    return not has_detached_child({os.getpid(), *handlers}, began_s)


def exit_worker(link: int) -> NoReturn:
    """`link` is the socket to the keeper, or -1."""
    set_subreaper(True)  # a shell may die of its closed pipes before it is found
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, signal.SIG_IGN)
    with contextlib.suppress(OSError):
        os.set_inheritable(link, True)
    plan = json.dumps(
        [
            link,
            start_time(_LOADED_S),
            [*read_groups(own_groups().fd).items()],
        ]
    )
    os.execv(sys.executable, [sys.executable, "-P", "-m", "agentnode.worker.exiting", plan])


def main() -> None:
    link, loaded, groups = json.loads(sys.argv[1])
    keepers = {pid for pid, kind in groups if kind == Kind.KEEPER}
    helpers = {pid for pid, kind in groups if pid and kind != Kind.KEEPER}

    def is_work(pid: int, one: Status) -> bool:
        """A child from before the application belongs to a start script, as a proxy may."""
        is_attached = one.session == os.getsid(0) or one.group == os.getpgrp()
        is_child = one.parent == os.getpid() and one.started >= loaded
        return (is_child and is_attached) or (one.session or one.group) in helpers

    kill_trees(is_work)
    with contextlib.suppress(OSError):  # without a keeper, the leases expire
        os.write(link, b'{"stopped":true}\n')
        for pid in keepers:
            os.waitpid(pid, 0)
    from agentnode.workspace.disk import remove_leftovers  # a slow import

    remove_leftovers()


if __name__ == "__main__":
    main()
