"""The lease keeper: a separate process that renews a worker's leases and session, so that
neither depends on the interpreter that the handlers share.

    python -m agentnode.worker.lease_keeper FD GROUPS_FD PARENT_PID ENDPOINTS

Standard input brings the credentials of the worker. FD is a socket to it. Each message on it is a
line of JSON. The worker says which tasks it holds (`hold`, `drop`), and which session it has. A
message without news shows that its event loop still runs. The keeper says which leases it has
renewed, from when they count, and which ones were refused. It keeps sending heartbeats for those
until the worker drops them, because they hold back the locks of an attempt that is still stopping.

The keeper renews nothing for a worker that is gone or suspended. It also stops when the event loop
of the worker has been silent for so long that the worker will hardly finish its tasks: other
workers should get them then. Under `--debug`, it renews for as long as the worker exists.

When the worker dies, the keeper waits for the processes that it left behind (GROUPS_FD lists them),
and closes its session. Other workers then get its tasks without waiting for the leases to expire.
It first kills the subprocesses of the worker (`agentnode.worker.subprocesses`).
A worker that has exited to stop its work (`agentnode.worker.exiting`) says `stopped`. Its tasks are
released without losing a lease.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
import sys
import time
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final

from agentnode.base import identity
from agentnode.base.ports import CoordError, HeartbeatItem
from agentnode.base.process_groups import read_groups
from agentnode.config import SILENT_LEASES, SILENT_S
from agentnode.worker.keeper_link import Link, Standing
from agentnode.worker.orphans import adopted_from, wait_for_orphans
from agentnode.worker.subprocesses import end_subprocesses
from coord.client import Client, SessionExpiredError, TaskHandle
from coord.common.processes.table import status_of

Key = tuple[str, int]

_PARENT_CHECK_S: Final = 0.2
_LEAST_PERIOD_S: Final = 0.02
_MIN_TIMEOUT_MS: Final = 250
_RETRY_S: Final = 0.1
_FIRST_CONTACT_MS: Final = 2_000
_MAX_ITEMS: Final = 1_000
_EXIT_S: Final = 1.0
_RELEASE_MS: Final = 5_000


@dataclass(slots=True)
class Lease:
    """A lease to keep. Times are on the monotonic clock, which all processes of a machine share."""

    ttl_s: float
    due_s: float  # the next renewal
    standing: Standing


class Keeper:
    """The tasks that one worker holds, and the renewal of their leases."""

    def __init__(self, client: Client, link: socket.socket, parent_pid: int) -> None:
        self._client = client
        self._link = Link(link, self.take)
        self._family = (0, 0)  # the worker's process group and parent
        self._parent_pid = parent_pid
        self._leases: dict[Key, Lease] = {}
        self._session_id = 0
        self._is_patient = False
        self._has_stopped = False
        self._session_period_s = 5.0
        self._heard_s = time.monotonic()
        self._news = asyncio.Event()
        self._wake_at_s = 0.0  # the time until which `keep_leases` sleeps

    def take(self, message: dict[str, Any]) -> None:
        """Handle a message of the worker."""
        self._heard_s = time.monotonic()
        for task_id, token in message.get("drop", ()):
            self._leases.pop((task_id, token), None)
        for task_id, token, ttl_ms, since_s, standing in message.get("hold", ()):
            ttl_s = ttl_ms / 1_000
            due_s = since_s + ttl_s / 4
            self._leases[task_id, token] = Lease(ttl_s, due_s, Standing(standing))
            if due_s < self._wake_at_s:  # every wake-up examines all leases
                self._news.set()
        self._family = message.get("family", self._family)
        self._is_patient = message.get("patient", self._is_patient)
        if "stopped" in message:
            self._has_stopped = True
            self._link.close()
        if "session" in message:
            self._session_id, ttl_ms = message["session"]
            self._session_period_s = ttl_ms / 4_000

    async def begin(self) -> None:
        """Find the cluster, and tell the worker that its leases are kept from now on."""
        with contextlib.suppress(CoordError):
            await self._client.cluster.status(timeout_ms=_FIRST_CONTACT_MS)
        self._link.send({"renewed": [], "at": 0.0, "refused": []})

    async def keep_leases(self) -> None:
        """Renew leases when they are due, until cancelled."""
        while True:
            now_s = time.monotonic()
            due = [key for key, lease in self._leases.items() if lease.due_s <= now_s]
            if due and self._may_act():
                # Leases that are due soon are renewed with the others.
                due = [k for k, one in self._leases.items() if one.due_s <= now_s + one.ttl_s / 8]
                await self._renew(due[:_MAX_ITEMS])
            await self._until_due()

    async def keep_session(self) -> None:
        """Keep the session alive, until cancelled."""
        while True:
            await asyncio.sleep(self._session_period_s)
            session_id = self._session_id
            if not session_id or not self._may_act():
                continue
            try:
                timeout_ms = max(int(self._session_period_s * 1_000), _MIN_TIMEOUT_MS)
                await self._client.sessions.keep_alive(session_id, timeout_ms=timeout_ms)
            except SessionExpiredError:
                if self._session_id == session_id:
                    self._session_id = 0  # the worker finds out, and names its next session
            except CoordError:
                continue

    async def worker_died(self) -> bool:
        """Wait until the worker is gone. Return False if its process has only closed the socket."""
        while self._has_parent() and not self._link.closed.is_set():
            # A child that a handler has forked may keep the socket open.
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_PARENT_CHECK_S):
                    await self._link.closed.wait()
        if self._has_stopped:
            return True
        until_s = time.monotonic() + _EXIT_S
        while self._has_parent() and time.monotonic() < until_s:  # noqa: ASYNC110 - has no event
            await asyncio.sleep(_LEAST_PERIOD_S)
        return not self._has_parent()

    async def release_tasks(self, groups_fd: int) -> None:
        """Close the dead worker's session once nothing of it runs. If that is uncertain or fails,
        the leases expire as usual."""
        self._link.read()
        groups = read_groups(groups_fd)
        groups.pop(os.getpid(), None)
        with contextlib.suppress(CoordError, TimeoutError):
            if self._has_stopped:
                await self._release([*self._leases], "worker is leaving")
            else:
                async with asyncio.timeout(4 * self._session_period_s):  # until the session expires
                    await end_subprocesses(groups_fd)
                    if not self._session_id or 0 in groups:
                        return
                    await wait_for_orphans(groups, adopted_from(self._parent_pid, *self._family))
                await self._spare_bystanders()
            await self._client.sessions.close(self._session_id, timeout_ms=_RELEASE_MS)

    async def _spare_bystanders(self) -> None:
        """Keep a task's second crash from killing isolated tasks that allow fewer losses."""
        if any(one.standing is Standing.LOST_ONCE for one in self._leases.values()):
            keys = [k for k, one in self._leases.items() if one.standing is Standing.LAST_CHANCE]
            await self._release(keys, "its worker died while it ran in isolation")

    async def _release(self, keys: list[Key], why: str) -> None:
        release = self._client.tasks.release
        calls = [release(TaskHandle(*key), reason=why, timeout_ms=_RELEASE_MS) for key in keys]
        await asyncio.gather(*calls, return_exceptions=True)

    def _has_parent(self) -> bool:
        return os.getppid() == self._parent_pid

    async def _until_due(self) -> None:
        now_s = time.monotonic()
        wait_s = min((lease.due_s for lease in self._leases.values()), default=now_s + 60) - now_s
        self._wake_at_s = now_s + wait_s
        self._news.clear()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(max(wait_s, _LEAST_PERIOD_S)):
                await self._news.wait()

    def _may_act(self) -> bool:
        if self._is_patient:
            return self._has_parent()
        longest_s = max((lease.ttl_s for lease in self._leases.values()), default=0.0)
        patience_s = max(SILENT_S, SILENT_LEASES * longest_s)
        if time.monotonic() - self._heard_s > patience_s:
            return False
        return self._has_parent() and not _is_suspended(self._parent_pid)

    async def _renew(self, keys: list[Key]) -> None:
        items = [HeartbeatItem(task_id, token) for task_id, token in keys]
        shortest_s = min(self._leases[key].ttl_s for key in keys)
        timeout_ms = max(int(shortest_s * 250), _MIN_TIMEOUT_MS)
        sent_s = time.monotonic()
        try:
            results = await self._client.tasks.heartbeat(items, timeout_ms=timeout_ms)
        except CoordError:
            self._postpone(keys)
            return
        renewed, refused = [], []
        for key, result in zip(keys, results, strict=True):
            if (lease := self._leases.get(key)) is not None:
                lease.due_s = sent_s + lease.ttl_s / 4
            if result.error is not None:
                refused.append([*key, result.error.reason])
            elif lease is not None:
                renewed.append(key)
        self._link.send({"renewed": renewed, "at": sent_s, "refused": refused})

    def _postpone(self, keys: Iterable[Key]) -> None:
        again_s = time.monotonic() + _RETRY_S
        for key in keys:
            if key in self._leases:
                self._leases[key].due_s = again_s


def _is_suspended(pid: int) -> bool:
    """Return whether the process stands still or has ended, on systems that tell it."""
    status = status_of(pid)
    return status is not None and status.state in {b"T", b"t", b"Z", b"X"}


async def keep(fd: int, groups_fd: int, parent_pid: int, endpoints: str) -> None:
    """Serve one worker until it ends."""
    async with Client(endpoints, name=f"keeper of {parent_pid}", use_session=False) as client:
        keeper = Keeper(client, socket.socket(fileno=fd), parent_pid)
        died: asyncio.Future[Any] = asyncio.create_task(keeper.worker_died())
        renewing = asyncio.gather(keeper.begin(), keeper.keep_leases(), keeper.keep_session())
        await asyncio.wait([died, renewing], return_when=asyncio.FIRST_COMPLETED)
        if died.done() and died.result():
            await keeper.release_tasks(groups_fd)
    # End at once: nobody waits for anything, and a renewal that is under way must not delay the
    # end.
    os._exit(0)


def main() -> None:
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)  # they are for the worker; this process ends with it
    fd, groups_fd, parent_pid, endpoints = sys.argv[1:]
    identity.receive()
    asyncio.run(keep(int(fd), int(groups_fd), int(parent_pid), endpoints))


if __name__ == "__main__":
    main()
