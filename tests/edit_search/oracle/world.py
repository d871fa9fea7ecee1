"""The services that a program calls on a worker, and the probes that fill the ledger."""

from __future__ import annotations

import asyncio
import functools
import inspect
import weakref
from collections import Counter
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from agentnode import (
    Agent,
    Retry,
    SideEffectNotDoneError,
    current_context,
    days,
)
from tests.edit_search.oracle.context import Blocking, Invoke, ProgramContext, finish, resolve
from tests.edit_search.oracle.ledger import (
    Action,
    Answer,
    Call,
    Execution,
    Ledger,
    Observation,
    Outcome,
    Release,
    Scope,
)
from tests.edit_search.oracle.library import is_plain, load

_RETRY = Retry(3, backoff_initial_ms=5_000, max_lost_leases=100)
_current: ContextVar[tuple[Execution, Call]] = ContextVar("current")


@dataclass(frozen=True)
class Service:
    """How the world treats the requests with one label."""

    seconds: float = 0  # that a request of an async handler takes
    failures: int = 0  # the number of requests that fail before the first one succeeds
    is_down: bool = False  # every request fails until an operator has retried the run
    loses_replies: bool = False  # an action that fails has happened nevertheless


@dataclass
class World:
    services: dict[str, Service]
    ledger: Ledger = field(default_factory=Ledger)
    is_repaired: bool = False
    requests: Counter[str] = field(default_factory=Counter)  # by label
    receipts: dict[str, str] = field(default_factory=dict)  # by idempotency key


class Deployment:
    """One release on a worker. It is the `world` and the `agent` of the release's module."""

    def __init__(
        self,
        world: World,
        release: Release,
        agent: Agent,
        count_crashes: Callable[[], int],
        on_activity: Callable[[], None],
    ) -> None:
        self._world, self._release, self._agent = world, release, agent
        self.count_crashes, self._on_activity = count_crashes, on_activity
        self._is_plain = is_plain(release.source)
        self.module = load(release, self, agent=weakref.proxy(self), Retry=Retry)

    def record(self, entry: Any) -> None:
        self._world.ledger.entries.append(entry)
        self._on_activity()

    # ---- handlers

    def task(self) -> Callable[[Any], Any]:
        """Declare a handler, which gets a probe in place of its context."""
        deployment = weakref.proxy(self)

        def declare(function: Any) -> Any:
            async def handler(ctx: Any, *args: Any, **named: Any) -> Any:
                return await deployment.execute(ctx, None, function, (*args, *named.values()))

            def plain_handler(ctx: Any, *args: Any, **named: Any) -> Any:
                return finish(handler(ctx, *args, **named))

            wrapper = functools.wraps(function)(plain_handler if self._is_plain else handler)
            return self._agent.task(retry=_RETRY, retention_ms=days(30))(wrapper)

        return declare

    async def execute(self, ctx: Any, step: Call | None, function: Any, args: Any) -> Any:
        scope = Scope(ctx.task_id, step)
        execution = Execution(scope, function.__name__, args, self._release, self.count_crashes())
        self.record(execution)
        probe = _Probe(self, execution, ctx, self._is_plain)
        try:
            value = await resolve(function(Blocking(probe) if self._is_plain else probe, *args))
        except Exception as error:
            probe.end(Outcome(error=error))
            raise
        probe.end(Outcome(value))
        return value

    # ---- services

    async def nest(self, function: str, data: tuple[Any, ...]) -> Any:
        """Run a function with durable calls of its own, as the body of a step."""
        execution, call = _current.get()
        try:
            body = getattr(self.module, function)
            outcome = Outcome(await self.execute(current_context(), call, body, data))
        except Exception as error:
            outcome = Outcome(error=error)
        self.record(Answer(execution, call, outcome))
        return outcome.unwrap()

    async def answer(self, label: str, *_: object) -> str:
        """A query, which never gives the same answer twice."""
        fails = self._fails(label)
        await self._take_time(label)
        return self._reply(label, ConnectionError if fails else None)

    async def act(self, label: str, data: object, sends_idempotency_key: bool = False) -> str:
        """An action, such as a payment. It happens before the reply is sent."""
        execution, call = _current.get()
        key = current_context().idempotency_key if sends_idempotency_key else None
        fails, receipt = self._fails(label), self._world.receipts.get(key)
        if fails and not self._service(label).loses_replies:
            await self._take_time(label)
            is_certain = call.method == "once" and receipt is None
            return self._reply(label, SideEffectNotDoneError if is_certain else ConnectionError)
        if receipt is None:
            receipt = self._unique(label)
            self.record(Action(execution, call, Outcome(receipt), f"{label}{data}"))
            if key is not None:
                self._world.receipts[key] = receipt
        await self._take_time(label)
        return self._reply(label, ConnectionError if fails else None, receipt)

    def _service(self, label: str) -> Service:
        return self._world.services.get(label, Service())

    def _fails(self, label: str) -> bool:
        service, world = self._service(label), self._world
        world.requests[label] += 1
        is_down = service.is_down and not world.is_repaired
        return is_down or world.requests[label] <= service.failures

    async def _take_time(self, label: str) -> None:
        if (seconds := self._service(label).seconds) and not self._is_plain:
            await asyncio.sleep(seconds)

    def _unique(self, label: str) -> str:
        return f"{label}#{len(self._world.ledger.entries)}"

    def _reply(self, label: str, error: type[Exception] | None, value: str = "") -> str:
        value = value or self._unique(label)
        outcome = Outcome(value) if error is None else Outcome(error=error(self._unique(label)))
        self.record(Answer(*_current.get(), outcome))
        return outcome.unwrap()


class _Semaphore(asyncio.Semaphore):
    """Reports each permit that a branch had to wait for."""

    def __init__(self, permits: int, report: Callable[[], None]) -> None:
        super().__init__(permits)
        self._report = report

    async def acquire(self) -> Any:
        must_wait = self.locked()
        await super().acquire()
        if must_wait:
            self._report()
        return True


class _Probe(ProgramContext):
    """Passes calls to the SDK, and reports what the program sees until its execution has ended."""

    def __init__(self, deployment: Deployment, execution: Execution, ctx: Any, is_plain: bool):
        super().__init__()
        self._record, self._execution, self._ctx = deployment.record, execution, ctx
        self._is_plain, self._count_crashes = is_plain, deployment.count_crashes
        self._timeouts: dict[Call, asyncio.Timeout] = {}
        execution.calls = self.calls

    def end(self, ending: Outcome) -> None:
        self._report_timeouts()
        self._execution.ending, self.has_ended = ending, True
        self._record(f"  {self._execution.function} ends: {ending}")

    def perform(self, call: Call, invoke: Invoke, function: Any) -> Any:
        if self._is_plain:
            return self._follow(call, lambda: invoke(self._ctx))
        if self._count_crashes() > self._execution.crashes:
            raise asyncio.CancelledError  # the test cluster runs `finally` blocks after a crash
        pending = invoke(self._ctx)  # the SDK notes where a call is made, not where it is awaited
        following = self._follow(call, lambda: pending)
        if inspect.iscoroutine(pending):  # its task may be cancelled before it starts
            weakref.finalize(following, pending.close)
        return following

    def retrying(self, retry: Retry) -> Any:
        return self._ctx.retrying(retry)

    def timeout(self, name: str, seconds: float) -> asyncio.Timeout:
        timeout = self._timeouts[self.count("timeout", name)] = asyncio.timeout(seconds)
        return timeout

    def semaphore(self, permits: int) -> asyncio.Semaphore:
        return _Semaphore(permits, lambda: self._observe(Call("permit", ""), Outcome()))

    async def pause(self, name: str, seconds: float) -> None:
        """Wait for something that is not durable, such as a rate limiter."""
        await self._follow(self.count("pause", name), lambda: asyncio.sleep(seconds))

    async def _follow(self, call: Call, begin: Callable[[], Any]) -> Any:
        _current.set((self._execution, call))
        try:
            value = await resolve(begin())
        except (Exception, asyncio.CancelledError) as error:
            self._observe(call, Outcome(error=error))
            raise
        self._observe(call, Outcome(None if call.method in ("start", "send") else value))
        return value

    def _observe(self, call: Call, outcome: Outcome) -> None:
        if not self.has_ended:
            self._report_timeouts()
            self._record(Observation(self._execution, call, outcome))

    def _report_timeouts(self) -> None:
        expired = [call for call, timeout in self._timeouts.items() if timeout.expired()]
        for call in sorted(expired, key=lambda one: self._timeouts[one].when()):
            del self._timeouts[call]
            self._record(Observation(self._execution, call, Outcome()))
