"""Killing of the subprocesses that a worker leaves behind, on Linux.

A dead worker's children have a new parent, and may share their process group with its shell
pipeline, so neither identifies them. The worker therefore marks itself with a random number that
only its descendants inherit: the soft value of RLIMIT_LOCKS, a limit that Linux does not enforce.
Unlike an environment variable, it also reaches a fork and a command with an `env` of its own.

A descendant that has started its own POSIX session is a daemon, and is left alone."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import signal
import sys
from pathlib import Path
from typing import Final

from agentnode.base.process_groups import Kind, own_groups, read_groups, read_mark
from coord.common.processes.table import running_processes, send

_RLIMIT_LOCKS: Final = 10  # the module `resource` has no name for it
_POLL_S: Final = 0.05


def mark_subprocesses() -> None:
    """Mark the processes that this one starts from now on, if the system allows it."""
    if sys.platform == "linux":
        import resource  # Windows has no such module

        mark = 1 << 62 | secrets.randbits(62)
        with contextlib.suppress(OSError, ValueError, OverflowError):
            resource.setrlimit(_RLIMIT_LOCKS, (mark, resource.getrlimit(_RLIMIT_LOCKS)[1]))
            own_groups().set_mark(mark)


def _kill_marked(groups_fd: int) -> bool:
    """Send SIGKILL to the marked processes of the worker that has this table of process groups.
    Return whether there were any."""
    mark, own_session = read_mark(groups_fd)
    if not mark:
        return False
    handlers = (pid for pid, kind in read_groups(groups_fd).items() if kind is Kind.HANDLERS)
    sessions = {own_session, *handlers}
    found = [
        (one.started, pid, one)
        for pid, one in running_processes().items()
        if one.session in sessions and _is_marked(pid, mark)
    ]
    for _, pid, one in sorted(found):  # parents first, or a script would run its next command
        send(pid, one, signal.SIGKILL)
    return bool(found)  # a process that may not be signalled still counts


async def end_subprocesses(groups_fd: int) -> None:
    """Kill a dead worker's marked processes, and any that they start, until none is left."""
    while _kill_marked(groups_fd):  # noqa: ASYNC110 - only a parent is notified of an exit
        await asyncio.sleep(_POLL_S)


def _is_marked(pid: int, mark: int) -> bool:
    try:
        return str(mark) in Path(f"/proc/{pid}/limits").read_text(encoding="ascii").split()
    except OSError:
        return False
