"""Long polls for clients that wait for many things concurrently.

A waiting call normally returns every 10 s, only so that the client notices a silent node. With
thousands of them, that is a load of its own. Here they wait longer, and share one periodic probe of
the leader. If the leader is silent, the probe closes the connection, which ends them all.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
from collections import Counter
from collections.abc import Iterator
from typing import Any, Final, NoReturn

from coord.client.transport.channel import ClientMethod, Connection, Rep
from coord.client.transport.errors import CoordError
from coord.client.transport.retry import Caller, Deadline
from coord.common import clock

_LONG_POLL_MS: Final = 60_000
_SHORT_POLLS: Final = 8  # concurrent ones, before the others become long


class LongPolls:
    """The waiting reads of one client."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller
        self._open = 0
        self._watched: Counter[Connection] = Counter()
        self._probes: dict[Connection, asyncio.Task[None]] = {}

    async def poll(
        self, method: ClientMethod[Any, Rep], request: Any, end: Deadline | None, timeout_ms: int
    ) -> Rep:
        """Set the request's `wait_ms`, to `end` at the latest, and return the response. A node has
        `timeout_ms` more to respond. Raises CoordError."""
        self._open += 1
        try:
            wait_ms = _within(_LONG_POLL_MS, end)
            if self._open > _SHORT_POLLS and wait_ms > clock.poll_ms():
                # Only short polls are retried, or an outage would be reported a minute late.
                discovery = self._caller.discovery
                if (connection := discovery.pick()).address == discovery.leader_address:
                    with contextlib.suppress(CoordError), self._watching(connection):
                        return await self._call(method, request, wait_ms, timeout_ms, once=True)
            return await self._call(method, request, _within(clock.poll_ms(), end), timeout_ms)
        finally:
            self._open -= 1

    async def _call(
        self,
        method: ClientMethod[Any, Rep],
        request: Any,
        wait_ms: int,
        timeout_ms: int,
        *,
        once: bool = False,
    ) -> Rep:
        request.wait_ms = wait_ms
        deadline, on_failure = Deadline(timeout_ms + wait_ms), _give_up if once else None
        return await self._caller.call(
            method, request, deadline, reads=True, wait_ms=wait_ms, on_failure=on_failure
        )

    @contextlib.contextmanager
    def _watching(self, connection: Connection) -> Iterator[None]:
        if connection not in self._probes:
            # The empty context keeps the task from counting as a branch of a calling handler.
            probing = self._caller.discovery.liveness.attend(connection)
            self._probes[connection] = contextvars.Context().run(asyncio.create_task, probing)
        self._watched[connection] += 1
        try:
            yield
        finally:
            self._watched[connection] -= 1
            if not self._watched[connection]:
                del self._watched[connection]
                self._probes.pop(connection).cancel()


def _within(wait_ms: int, end: Deadline | None) -> int:
    return wait_ms if end is None else max(0, min(wait_ms, end.remaining_ms))


def _give_up(error: CoordError) -> NoReturn:
    raise error
