"""Failures of a client's lock requests, before or after the node has applied them. For tests on
virtual time."""

from __future__ import annotations

import asyncio
import contextlib
import copy
from collections.abc import Callable, Iterator
from typing import NamedTuple

from coord.client import Client, CoordError
from coord.client.transport.channel import Connection
from coord.client.transport.errors import from_reason

WRITES = ("/Acquire", "/Join", "/Release", "/Leave")
LATENCY_S = 0.001


class Fault(NamedTuple):
    """The error of one attempt, and what becomes of its request: it is "lost", "applied", or
    "late", which means that it reaches the node at the next `deliver_late`."""

    reason: str
    request: str


class FaultyCalls:
    """Stands between one client and the node. `decide` gives each lock request its fault, or None.
    Other requests pass, so the session survives, as it does when the whole cluster is down."""

    def __init__(self, client: Client, monkeypatch) -> None:
        self.decide: Callable[[object], Fault | None] = lambda request: None
        self._late: list[Callable] = []
        self._unheard: set[asyncio.Task] = set()
        real = Connection.call

        async def call(connection, method, request, timeout_s, *more):
            if not (
                method.path.startswith("/coord.v1.Locks/")
                and method.path.endswith(WRITES)
                and request.header.session_id == client.session_id
            ):
                return await real(connection, method, request, timeout_s, *more)
            request = copy.copy(request)
            fault = self.decide(request)
            if fault is None:
                await asyncio.sleep(LATENCY_S)
                reply = await real(connection, method, request, timeout_s, *more)
                await asyncio.sleep(LATENCY_S)
                return reply

            def send() -> None:
                # The node does not notice that the caller has gone, so it removes no waiter.
                task = asyncio.ensure_future(real(connection, method, request, timeout_s, *more))
                self._unheard.add(task)
                task.add_done_callback(self._hear)

            if fault.request == "applied":
                send()
            elif fault.request == "late":
                self._late.append(send)
            await asyncio.sleep(2 * LATENCY_S)
            raise from_reason(fault.reason, "planted")

        monkeypatch.setattr(Connection, "call", call)

    async def deliver_late(self) -> None:
        late, self._late = self._late, []
        for send in late:
            send()
        await asyncio.sleep(5 * LATENCY_S)

    def _hear(self, task: asyncio.Task) -> None:
        self._unheard.discard(task)
        with contextlib.suppress(CoordError, asyncio.CancelledError):
            task.result()


@contextlib.contextmanager
def cancelled_in_iteration(task: asyncio.Task, number: int) -> Iterator[list[int]]:
    """Cancel a task just before an iteration of the event loop. Yields a list that is empty if the
    task finished first. A task can only be cancelled between iterations or callbacks, so counting
    up from 0 reaches each of its awaits, both while it waits and once its result is ready."""
    loop, hit, count = asyncio.get_running_loop(), [], iter(range(1 << 62))
    run_once = loop._run_once

    def counted() -> None:
        if next(count) == number and task.cancel():
            hit.append(number)
        run_once()

    loop._run_once = counted
    try:
        yield hit
    finally:
        del loop._run_once
