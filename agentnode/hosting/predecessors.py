"""Takes over from killed processes on this machine, without waiting for their leases to expire."""

from __future__ import annotations

import asyncio
import functools
import hashlib
import os
import socket
import uuid
from contextlib import suppress
from pathlib import Path
from typing import Final

from coord.client import Client, CoordError, SessionInfo, TaskHandle
from coord.common.processes.table import status_of

_PROCESS_LABEL: Final = "process"
_SCRIPT_LABEL: Final = ("started_by", "agent.run")  # the embedded store applies the same rule
_MAX_SESSIONS: Final = 100_000


def own_process() -> str:
    """Return a name for this process that is unique across machines and containers."""
    return f"{os.getpid()}@{_machine()}"


def session_labels(*, is_server: bool) -> dict[str, str]:
    """Return the labels by which a successor recognizes the session of this process's worker."""
    return {_PROCESS_LABEL: own_process()} | dict([] if is_server else [_SCRIPT_LABEL])


def has_exited(process: str) -> bool:
    """Return whether the process with this name has certainly exited."""
    pid, _, machine = process.partition("@")
    if machine != _machine() or not pid.isdecimal() or len(pid) > 9:
        return False
    try:
        os.kill(int(pid), 0)
    except OSError as error:
        return isinstance(error, ProcessLookupError)
    status = status_of(int(pid))
    return status is not None and status.state == b"Z"


async def take_over(client: Client, queues: tuple[str, ...]) -> None:
    """Close the sessions of dead workers of these queues. The tasks of a server lose a lease,
    which limits how often one can crash it. After an error, leases just expire."""
    with suppress(CoordError):
        for one in await client.sessions.list("worker", _MAX_SESSIONS):
            if set(queues) & set(one.queues) and has_exited(one.labels.get(_PROCESS_LABEL, "")):
                with suppress(CoordError):
                    if _SCRIPT_LABEL in one.labels.items():
                        await _release_all(client, one)
                    await client.sessions.close(one.session_id)


async def _release_all(client: Client, session: SessionInfo) -> None:
    async def release(task_id: str) -> None:
        task = await client.tasks.get(task_id, omit_payload=True, omit_large=True)
        if task.session_id == session.session_id and not task.spec.max_lost_leases:
            handle = TaskHandle(task_id, task.fencing_token)
            await client.tasks.release(handle, reason="its process has exited")

    seen: set[str] = set()
    while held := set((await client.workers.explain(session.session_id)).task_ids) - seen:
        seen |= held
        await asyncio.gather(*map(release, held), return_exceptions=True)


@functools.cache
def _machine() -> str:
    """Identify the scope of process IDs. Containers can share a host name."""
    try:
        boot = Path("/proc/sys/kernel/random/boot_id").read_bytes()
        scope = f"{boot!r} {Path('/proc/self/ns/pid').readlink()}"
    except OSError:
        scope = str(uuid.getnode())
    return hashlib.sha256(f"{socket.gethostname()} {scope}".encode()).hexdigest()[:16]
