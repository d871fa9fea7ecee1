"""Fetch, which waits: nothing is logged until there is something to deliver.

The calls that wait for one subscription form a line. Only the first watches the state. When it can
be served, it reserves its messages and leaves the line, so one new message wakes one call, and a
hundred messages let up to a hundred calls into the same log entry."""

from __future__ import annotations

import asyncio
from typing import Final

from coord.core.base.names import Name
from coord.core.base.request import RequestId
from coord.core.cluster.hold import HoldEvent
from coord.core.topics.consuming import Fetch, Fetched
from coord.core.topics.pending import available
from coord.core.topics.queries import find_subscription
from coord.core.topics.records import Subscription, TopicEvent
from coord.core.topics.state import topic_tables
from coord.node.codec.topics.commands import TopicKind
from coord.node.rpc.call import Call
from coord.node.rpc.services.context import Backend, accepted, checked
from coord.node.runtime.watches import Watch, subject

_KIND: Final = TopicKind.FETCH_MESSAGES
_NOTHING: Final = Fetched(0, (), False, False, ())
_NO_EVENT: Final = subject(TopicEvent.READY, "")  # such a watch still ends with the leadership


class _Line:
    """The calls for one subscription. `places` are those that wait, in order, each with its current
    watch. `reserved` is the number of messages that the others are about to take."""

    __slots__ = ("calls", "places", "reserved")

    def __init__(self) -> None:
        self.calls = 0
        self.places: dict[Call, Watch] = {}
        self.reserved = 0

    def is_first(self, call: Call) -> bool:
        return next(iter(self.places)) is call

    def wake_first(self) -> None:
        if self.places:
            next(iter(self.places.values())).all_changed()


class Fetching:
    """The Fetch method."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._lines: dict[tuple[Name, str], _Line] = {}

    async def fetch(self, call: Call) -> bytes:
        """Return deliveries, or none when the wait has ended."""
        backend = self._backend
        command, request_id = backend.decode(_KIND, call)
        assert isinstance(command, Fetch)
        if command.acks or backend.is_repeat(request_id):
            reply = accepted(await backend.submit(_KIND, call, command, request_id))
        else:
            backend.authorize(call, command)
            async with backend.until_repeated(call, request_id) as is_repeat:
                reply = _NOTHING
                if is_repeat:
                    reply = accepted(await backend.submit(_KIND, call, command, request_id))
                assert isinstance(reply, Fetched)
                if not reply.deliveries:
                    reply = await self._in_line(call, command, request_id)
        response = await backend.respond_with_values(call, _KIND, command, reply)
        await call.room(len(response), applied=True)
        return response

    async def _in_line(self, call: Call, command: Fetch, request_id: RequestId | None) -> Fetched:
        key = ((call.namespace, command.topic), command.subscription)
        line = self._lines.setdefault(key, _Line())
        line.calls += 1
        try:
            return await self._serve(line, call, command, request_id)
        finally:
            line.calls -= 1
            if not line.calls:
                del self._lines[key]

    async def _serve(
        self, line: _Line, call: Call, command: Fetch, request_id: RequestId | None
    ) -> Fetched:
        backend = self._backend
        until = backend.wait_until(call, command.wait_ms)
        while True:
            found = topic_tables(backend.state).find(
                (call.namespace, command.topic), command.subscription
            )
            share = 0 if found is None else self._unreserved(line, found)
            if not share:
                share = await self._wait(line, call, command, request_id, until)
            # A repeated request may have its answer already, although nothing is ready any more.
            if not share and not backend.is_repeat(request_id):
                return _NOTHING
            share = min(share, command.max_messages)
            line.reserved += share
            try:
                reply = accepted(await backend.submit(_KIND, call, command, request_id))
            finally:
                line.reserved -= share
                line.wake_first()
            assert isinstance(reply, Fetched)
            if reply.deliveries or asyncio.get_running_loop().time() >= until:
                return reply

    def _unreserved(self, line: _Line, subscription: Subscription) -> int:
        return max(0, available(self._backend.state.ctx, subscription) - line.reserved)

    async def _wait(
        self, line: _Line, call: Call, command: Fetch, request_id: RequestId | None, until: float
    ) -> int:
        """Return how many messages are there for this call, or 0 if the wait has ended."""
        backend, loop = self._backend, asyncio.get_running_loop()
        await backend.newest()  # a new leader may not have applied everything yet
        if backend.is_repeat(request_id):
            return 0
        found = self._find(call, command)
        if loop.time() >= until:  # a reservation may be for a fetch that is already applied
            return available(backend.state.ctx, found)
        if share := self._unreserved(line, found):
            return share
        try:
            with backend.parked(call):
                with backend.watches.watch((_NO_EVENT,)) as watch:
                    line.places[call] = watch
                    while not line.is_first(call):
                        if not await watch.wait(until - loop.time()):
                            return 0
                return await self._wait_first(line, call, command, request_id, until)
        finally:
            if call in line.places:
                was_first = line.is_first(call)
                del line.places[call]
                if was_first:
                    line.wake_first()

    async def _wait_first(
        self, line: _Line, call: Call, command: Fetch, request_id: RequestId | None, until: float
    ) -> int:
        backend, loop = self._backend, asyncio.get_running_loop()
        while True:
            found = self._find(call, command)
            if backend.is_repeat(request_id):
                return 0
            if share := self._unreserved(line, found):
                return share
            subjects = (
                subject(TopicEvent.CHANGED, found.topic.name),
                subject(TopicEvent.READY, str(found.id)),
                subject(HoldEvent.LIFTED, ""),
            )
            with backend.watches.watch(subjects) as watch:
                line.places[call] = watch
                if not await watch.wait(until - loop.time()):
                    return 0

    def _find(self, call: Call, command: Fetch) -> Subscription:
        tables, name = topic_tables(self._backend.state), (call.namespace, command.topic)
        return checked(find_subscription(tables, name, command.subscription))
