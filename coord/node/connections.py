"""The number of connections that a node takes, and the memory that they leave behind.

Each connection needs an open file, and so do the log and the peers. So clients get most of the open
files that the process may have, and never all of them."""

from __future__ import annotations

import asyncio
import os
import resource
from typing import Final

_SHARE_OF_CLIENTS: Final = 0.75
_MAX_CONNECTIONS: Final = 32_768  # one takes some 30 KB
_LOOK_AGAIN_S: Final = 5.0
_MANY: Final = 1_000


def max_client_connections() -> int:
    """Return how many connections of clients this process can have at the same time."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY:
        return _MAX_CONNECTIONS
    return min(int(soft * _SHARE_OF_CLIENTS), _MAX_CONNECTIONS)


async def return_memory() -> None:
    """Give memory back to the system whenever very many connections have ended, until cancelled.
    The C library would keep it. Does nothing where there is no such library."""
    import ctypes  # an embedded node does without it

    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if trim is None or not os.path.isdir("/proc/self/fd"):  # noqa: ASYNC240 - not on a disk
        return
    most = 0
    while True:
        await asyncio.sleep(_LOOK_AGAIN_S)
        present = len(os.listdir("/proc/self/fd"))
        most = max(most, present)
        if most - present >= _MANY:
            most = present
            await asyncio.get_running_loop().run_in_executor(None, trim, 0)
