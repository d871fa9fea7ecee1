"""The processes that outlive a worker. Its keeper waits for them before it releases the tasks."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from collections.abc import Mapping
from typing import Final

from agentnode.base.process_groups import Kind
from coord.common.processes.table import running_processes, status_of

_POLL_S: Final = 0.1


def adopted_from(worker: int, group: int, parent: int) -> set[int]:
    """Return the subprocesses that handlers started from a dead worker, which had this process
    group and parent. They are in that group, and were adopted together with the calling keeper."""
    own = status_of(os.getpid())
    if own is None or (own.parent == parent and group != worker):
        return set()  # they cannot be distinguished from the worker's siblings
    return {
        pid
        for pid, one in running_processes().items()
        if (one.parent, one.group) == (own.parent, group)
        and (one.started, pid) > (own.started, os.getpid())
    }


async def wait_for_orphans(groups: Mapping[int, Kind], pids: set[int]) -> None:
    """Return once these process groups and processes have ended."""
    for leader, kind in groups.items():
        if kind is Kind.HANDLERS:  # it exits by itself, unless a handler blocks its event loop
            with contextlib.suppress(OSError):
                os.kill(leader, signal.SIGKILL)
    left = set(groups)
    while True:
        if running := running_processes():
            left &= {one.group for one in running.values()}
            pids = pids & running.keys()
        else:
            left = set(filter(_exists, left))
        if not left and not pids:
            return
        await asyncio.sleep(_POLL_S)


def _exists(group: int) -> bool:
    try:
        os.killpg(group, 0)
    except OSError as error:
        return not isinstance(error, ProcessLookupError)
    return True
