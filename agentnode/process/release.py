"""The supervisor's release of a dead worker's tasks, in case its keeper has died too."""

from __future__ import annotations

import asyncio
import contextlib

from agentnode.base.process_groups import Kind, read_groups, read_session
from agentnode.worker.orphans import wait_for_orphans
from agentnode.worker.subprocesses import end_subprocesses
from coord.client import Client, CoordError
from coord.security.credentials import CredentialsError, Origin


async def release_tasks(endpoints: str, origin: Origin, pid: int, groups_fd: int) -> None:
    """Close the session of the worker `pid` once nothing of it runs. That includes its keeper,
    which therefore acts first. If this fails, the leases expire as usual."""
    (session_id, ttl_ms), groups = read_session(groups_fd), read_groups(groups_fd)
    if not session_id or 0 in groups:
        return
    groups[pid] = Kind.COMMAND  # the worker's own group has the subprocesses of its handlers
    with contextlib.suppress(CoordError, CredentialsError, TimeoutError):
        async with asyncio.timeout(ttl_ms / 1_000):
            await end_subprocesses(groups_fd)
            await wait_for_orphans(groups, set())
            async with Client(endpoints, credentials=origin, use_session=False) as client:
                await client.sessions.close(session_id)
