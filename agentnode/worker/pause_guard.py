"""Keeps a process's session, locks and leases while it is stopped at a breakpoint.

A thread watches for a debugger and for a blocked event loop. During such a pause, it sends renewals
through a client of its own, and records those that the cluster has confirmed. A blocked loop
without a debugger is tolerated only for as long as the lease keeper tolerates it, so a hung process
still loses its tasks."""

from __future__ import annotations

import asyncio
import contextlib
import math
import threading
from collections.abc import Awaitable
from typing import Final

from agentnode.config import SILENT_LEASES, SILENT_S
from agentnode.interpreter.debuggers import UntracedThread, is_at_breakpoint
from agentnode.worker.worker import Worker
from coord.client import Client, CoordError, LockGrant, TaskState
from coord.client.primitives.methods import REFRESH
from coord.client.tasks.methods import HEARTBEAT
from coord.common import clock
from coord.pb import lock_pb2, task_pb2

Key = tuple[str, int]

_TICK_S: Final = 0.2
_RENEWAL_TIMEOUT_S: Final = 5.0
_MAX_ITEMS: Final = 1_000
_MAX_LISTED: Final = 2_000


class PauseGuard:
    """Guards a client, and the worker that uses it, for the duration of a `with` block on their
    event loop. A `patient` guard tolerates a blocked loop indefinitely."""

    def __init__(
        self, client: Client, worker: Worker | None = None, *, patient: bool = False
    ) -> None:
        self._client, self._worker = client, worker
        self._lease_s = worker._config.lease_ttl_ms / 1_000 if worker else 0.0
        self._patience_s = math.inf if patient else max(SILENT_S, SILENT_LEASES * self._lease_s)
        self._loop = asyncio.get_running_loop()
        self._closed = threading.Event()
        self._has_responded = True
        self._is_blocked = False
        self._is_debugged = False
        self._looked_s = self._alive_s = clock.now_s()
        self._extended_s: dict[Key, float] = {}  # the debugging time that the cluster has added

    def __enter__(self) -> None:
        if not clock.is_virtual():  # virtual time stops at a breakpoint
            UntracedThread(target=self._watch, name="agentnode-pause-guard", daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self._closed.set()

    def _watch(self) -> None:
        while not self._closed.wait(_TICK_S):
            if self._look() and (self._is_debugged or self._is_renewal_due()):
                with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner:
                    runner.run(self._bridge())

    def _look(self) -> bool:
        """Account for the time since the last look, and return whether the process is paused."""
        since_s, now_s = self._looked_s, clock.now_s()
        self._looked_s, self._is_blocked = now_s, not self._has_responded
        self._is_debugged = is_at_breakpoint()
        if self._is_debugged or not self._is_blocked:
            self._alive_s = now_s
        if self._is_debugged and self._worker is not None:
            self._worker._debugged_s += now_s - since_s
        if self._is_blocked:
            clock.note_pause(since_s, now_s)
            return now_s - self._alive_s < self._patience_s
        self._has_responded = False
        try:
            self._loop.call_soon_threadsafe(setattr, self, "_has_responded", True)
        except RuntimeError:  # the loop is closed
            self._closed.set()
        return self._is_debugged

    def _is_renewal_due(self) -> bool:
        """A loop that is only busy for a moment needs no second connection."""
        return self._looked_s - self._alive_s >= self._period_s()

    def _period_s(self) -> float:
        session = self._client._core.keeper.current
        ttls_s = [one.ttl_ms / 1_000 for one in self._client.locks._grants.refreshed.copy()]
        ttls_s += [self._lease_s, session.ttl_ms / 1_000 if session else 0, SILENT_S]
        return min(filter(None, ttls_s)) / 5

    async def _bridge(self) -> None:
        """Renew everything until the pause ends."""
        renewing = asyncio.create_task(self._keep_renewing())
        while not self._closed.is_set():
            await asyncio.sleep(_TICK_S)
            if not self._look():
                break
        renewing.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await renewing

    async def _keep_renewing(self) -> None:
        endpoints, origin = self._client.endpoints, self._client._discovery.access._source.origin
        async with Client(endpoints, credentials=origin, use_session=False) as own:
            while True:
                grants = self._client.locks._grants.refreshed.copy()
                calls = [self._renew_session(own), *(self._renew_lock(own, one) for one in grants)]
                if self._worker is not None:
                    calls.append(self._renew_leases(own, self._worker))
                await asyncio.gather(asyncio.sleep(self._period_s()), *map(_attempt, calls))

    async def _renew_session(self, own: Client) -> None:
        session, sent_s = self._client._core.keeper.current, clock.now_s()
        if session is not None:
            await own.sessions.keep_alive(session.session_id)
            session.extend(sent_s)

    async def _renew_lock(self, own: Client, grant: LockGrant) -> None:
        request = lock_pb2.RefreshLockRequest(name=grant.name, fencing_token=grant.fencing_token)
        request.header.session_id, sent_s = grant.session_id, clock.now_s()
        reply = await own._core.caller.call(REFRESH, request, own._core.deadline(None))
        self._client.locks._grants.extend(grant, sent_s + reply.ttl_ms / 1_000)

    async def _renew_leases(self, own: Client, worker: Worker) -> None:
        unsettled = worker._unsettled.copy().items()
        keys = [key for key, held in unsettled if not held.lost or held.activity.has_locks]
        await self._heartbeat(own, worker, keys)
        if self._is_blocked and self._is_debugged:
            unread = await self._assigned(own, worker) - {*worker._unsettled.copy()}
            await self._heartbeat(own, worker, [*unread])
            keys += unread
        self._extended_s = {key: self._extended_s[key] for key in self._extended_s.keys() & keys}

    async def _assigned(self, own: Client, worker: Worker) -> set[Key]:
        """A node keeps assigning tasks for a few seconds after the loop has stopped reading."""
        return {
            (task.task_id, task.fencing_token)
            for queue in worker._config.queues
            for task in await own.tasks.list(
                queue, [TaskState.CLAIMED], _MAX_LISTED, omit_payload=True, omit_large=True
            )
            if task.session_id == self._client.session_id
        }

    async def _heartbeat(self, own: Client, worker: Worker, keys: list[Key]) -> None:
        """Renew leases, and postpone their timeouts during a breakpoint."""
        for start in range(0, len(keys), _MAX_ITEMS):
            batch, request = keys[start : start + _MAX_ITEMS], task_pb2.HeartbeatRequest()
            is_debugged, debugged_s, sent_s = self._is_debugged, worker._debugged_s, clock.now_s()
            for key in batch:
                item = request.items.add(task_id=key[0], fencing_token=key[1])
                if is_debugged:
                    # The cluster's timeouts stay a lease ahead, to last until the next renewal.
                    added_s = self._extended_s.get(key, debugged_s - self._lease_s)
                    item.paused_ms = math.ceil((debugged_s - added_s) * 1_000)
            reply = await own._core.caller.call(HEARTBEAT, request, own._core.deadline(None))
            for key, result in zip(batch, reply.results, strict=True):
                if result.HasField("error"):
                    continue
                if is_debugged:
                    self._extended_s[key] = debugged_s
                if (held := worker._unsettled.get(key)) is not None:
                    held.lease_start = max(held.lease_start, sent_s)


async def _attempt(renewal: Awaitable[None]) -> None:
    """What cannot be renewed expires as usual, and its owner reports that after the pause."""
    with contextlib.suppress(CoordError, TimeoutError):
        async with asyncio.timeout(_RENEWAL_TIMEOUT_S):  # the client's own deadlines are paused
            await renewal
