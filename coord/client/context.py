"""The context that the parts of the client share."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cached_property, partial

from coord.client.durations import Duration, to_ms
from coord.client.session import SessionKeeper, Writer
from coord.client.transport.channel import ClientMethod, Rep, Req
from coord.client.transport.errors import ClientClosedError
from coord.client.transport.forks import check_same_process
from coord.client.transport.ignored_filters import CONFIRMED_FIELDS, check_filtered
from coord.client.transport.long_polls import LongPolls
from coord.client.transport.preconditions import expectation
from coord.client.transport.retry import Caller, Deadline
from coord.client.transport.stale import Stale
from coord.pb import common_pb2
lazy from coord.client.tasks.cleanup import TaskCleanup
lazy from coord.client.transport.shared_waits import SharedWaits


@dataclass
class ClientContext:
    """The wired-up middle of a client. It is made on the client's event loop, and closed with the
    client."""

    caller: Caller
    keeper: SessionKeeper
    writer: Writer
    timeout_ms: int
    name: str = ""
    closed: bool = False
    made_after_forks: int = 0
    # Receives the revision of each request that deletes a prefix or a queue; 0 if it is unknown.
    on_deletion: Callable[[int], None] | None = None
    polls: LongPolls = field(init=False)

    def __post_init__(self) -> None:
        self.polls = LongPolls(self.caller)

    @cached_property
    def waits(self) -> SharedWaits:
        return SharedWaits(self.polls)

    @cached_property
    def task_cleanup(self) -> TaskCleanup:
        return TaskCleanup(self.caller, self.keeper, self.writer, self.timeout_ms)

    def deadline(self, timeout_ms: Duration | None, *, wait_ms: int = 0) -> Deadline:
        """Return the deadline of a call that starts now. Raises ClientClosedError when the call
        must not be made."""
        self.check_usable()
        return Deadline(self.timeout_or_default(timeout_ms) + wait_ms)

    def timeout_or_default(self, timeout_ms: Duration | None) -> int:
        return self.timeout_ms if timeout_ms is None else to_ms(timeout_ms)

    def check_usable(self) -> None:
        if self.closed:
            raise ClientClosedError("the client is closed", "CLIENT_CLOSED")
        check_same_process(self.made_after_forks)

    async def read(
        self,
        method: ClientMethod[Req, Rep],
        request: Req,
        timeout_ms: Duration | None,
        *,
        wait_ms: int = 0,
        stale: Stale | None = None,
    ) -> Rep:
        deadline = self.deadline(timeout_ms, wait_ms=wait_ms)
        if stale is not None:
            stale.begin()
        return await self.ask(method, request, deadline, stale, wait_ms=wait_ms)

    async def ask(
        self,
        method: ClientMethod[Req, Rep],
        request: Req,
        deadline: Deadline,
        stale: Stale | None,
        *,
        wait_ms: int = 0,
    ) -> Rep:
        """Make one call of a read that may take several."""
        if stale is None:
            reply = await self.caller.call(method, request, deadline, reads=True, wait_ms=wait_ms)
        else:
            reply = await self.caller.call_nearest(method, request, deadline, stale)
        if method.path in CONFIRMED_FIELDS:
            check_filtered(method.path, request, reply)
        return reply

    async def write(
        self,
        method: ClientMethod[Req, Rep],
        build: Callable[[common_pb2.RequestHeader], Req],
        timeout_ms: Duration | None,
    ) -> Rep:
        deadline, expected = self.deadline(timeout_ms), expectation.get()
        if expected is None:
            return await self.writer.write(method, build, deadline)
        reply = await self.writer.write(method, partial(expected.attach, build), deadline)
        expected.succeeded()
        return reply
