"""TakeLimit, which waits: it is logged once the limit has room.

Calls that wait for one limit, or for one key of it, stand in line, and only the first one looks at
the limit and goes to the log. So a slot that becomes free leads to one entry, however many calls
wait for it. If ready tasks need the limit too, the first call also logs that it waits, once a
second, so that they leave the capacity to it."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from coord.core.base.names import Name
from coord.core.base.request import RequestId
from coord.core.scheduling.state import SchedulingEvent
from coord.core.tasks.commands.limits import LimitTaken, TakeLimit, awaited, opens_in_ms
from coord.node.codec.scheduling import SchedulingKind
from coord.node.rpc.call import Call
from coord.node.rpc.services.context import Backend, accepted
from coord.node.runtime.watches import Watch, subject
from coord.pb import scheduling_pb2 as pb

KIND = SchedulingKind.TAKE_LIMIT


class TakingLimits:
    """The TakeLimit method."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        # By what `awaited` says. Calls stand in the order of their arrival.
        self._lines: dict[Name, dict[Watch, None]] = {}
        self._under_way: Counter[Name] = Counter()  # costs that were proposed

    async def take(self, call: Call) -> bytes:
        """Take a limit, or wait for it."""
        backend = self._backend
        command, request_id = backend.decode(KIND, call, keep=True)
        assert isinstance(command, TakeLimit)
        wait_ms = call.parse(pb.TakeLimitRequest).wait_ms
        if command.for_request and not wait_ms:  # the log must have its refusal too
            answer = accepted(await backend.submit(KIND, call, command, request_id))
            return backend.respond(call, KIND, command, answer)
        until = backend.wait_until(call, wait_ms)
        with backend.parked(call), backend.open_takes.during(command):
            async with backend.until_repeated(call, request_id) as is_repeat:
                reply = None
                if is_repeat:
                    reply = accepted(await backend.submit(KIND, call, command, request_id))
                if not (isinstance(reply, LimitTaken) and reply.taken):
                    reply = await self._take(call, command, request_id, until)
        if wait_ms and not reply.taken:
            backend.open_takes.expect_repeat(command)
        return backend.respond(call, KIND, command, reply)

    async def _take(
        self, call: Call, command: TakeLimit, request_id: RequestId | None, until: float
    ) -> LimitTaken:
        backend, loop = self._backend, asyncio.get_running_loop()
        limit = (call.namespace, command.name)
        in_front = False
        while True:
            name = awaited(backend.state, command, limit)
            freed = [
                subject(SchedulingEvent.LIMIT_FREED, limit),
                subject(SchedulingEvent.KEY_FREED, name),
            ]
            with backend.watches.watch(freed) as watch:
                has_turn = await self._wait_for_turn(watch, command, limit, name, until, in_front)
            if has_turn is None:
                continue  # the limit goes by another label now
            if not has_turn:
                return LimitTaken(False, backend.state.revision)
            with self._proposing(name, command.cost):
                reply = accepted(await backend.submit(KIND, call, command, request_id))
            assert isinstance(reply, LimitTaken)
            if reply.taken or loop.time() >= until:
                return reply
            in_front = True  # another task was quicker

    async def _wait_for_turn(
        self,
        watch: Watch,
        command: TakeLimit,
        limit: Name,
        name: Name,
        until: float,
        in_front: bool,
    ) -> bool | None:
        """Stand in line until the limit seems to have room; return whether it has in time. None:
        this is not the right line any more."""
        loop = asyncio.get_running_loop()
        with self._in_line(name, watch, in_front):
            while awaited(self._backend.state, command, limit) == name:
                opens_ms = None
                left_s = until - loop.time()
                if self._first(name) is watch:
                    opens_ms = self._opens_in_ms(command, limit, name, waits=left_s > 0)
                if opens_ms == 0:
                    return True
                if left_s <= 0:
                    return False
                await watch.wait(left_s if opens_ms is None else min(left_s, opens_ms / 1_000))
        return None

    def _opens_in_ms(
        self, command: TakeLimit, limit: Name, name: Name, *, waits: bool
    ) -> int | None:
        now_ms, under_way = self._backend.clock.now_ms(), self._under_way[name]
        return opens_in_ms(self._backend.state, command, limit, now_ms, under_way, waits=waits)

    def _first(self, name: Name) -> Watch | None:
        return next(iter(self._lines.get(name, ())), None)

    def _wake_first(self, name: Name) -> None:
        first = self._first(name)
        if first is not None:
            first.happened(name)

    @contextmanager
    def _in_line(self, name: Name, watch: Watch, in_front: bool) -> Iterator[None]:
        line = self._lines.setdefault(name, {})
        others = list(line) if in_front else []
        line[watch] = None
        for other in others:  # behind it
            del line[other]
            line[other] = None
        try:
            yield
        finally:
            del line[watch]
            if line:
                self._wake_first(name)
            else:
                del self._lines[name]

    @contextmanager
    def _proposing(self, name: Name, cost: int) -> Iterator[None]:
        self._under_way[name] += cost
        try:
            yield
        finally:
            self._under_way[name] -= cost
            if not self._under_way[name]:
                del self._under_way[name]
            self._wake_first(name)
