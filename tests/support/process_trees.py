"""Processes that are hard to stop, and a view of them that is independent of the product."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

import psutil

# A shell command that leaves an orphan in its own session, which ignores SIGTERM and prints its ID.
DAEMON = """setsid -f sh -c 'trap "" TERM; echo $$; exec sleep 60 <&- >&- 2>&-'"""


@contextmanager
def watched(pids: str) -> Iterator[Callable[[], list[psutil.Process]]]:
    """Yield a function that returns which of these processes still run. Kill them afterwards."""
    processes = []
    for pid in pids.split():
        with suppress(psutil.NoSuchProcess):
            processes.append(psutil.Process(int(pid)))
    try:
        yield lambda: list(filter(_is_running, processes))
    finally:
        for one in processes:
            with suppress(psutil.NoSuchProcess):
                one.kill()  # psutil checks that the ID has not been reused


def _is_running(process: psutil.Process) -> bool:
    with suppress(psutil.NoSuchProcess):
        ended = {psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD}
        return process.is_running() and process.status() not in ended
    return False
