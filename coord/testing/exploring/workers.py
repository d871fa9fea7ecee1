"""Workers that pass points, and that can be frozen and replaced."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Protocol, cast

from agentnode.base.held import HeldTask
from agentnode.base.outcome import Outcome
from agentnode.base.services import ContextServices, Observation
from agentnode.base.task_warnings import TaskWarnings
from agentnode.handler.registry import Handler
from coord.client import Client
from coord.testing.exploring import exposure
from coord.testing.exploring.exposure import Moment
from coord.testing.exploring.faults import Kind
from coord.testing.exploring.places import Place, defining_place
from coord.testing.exploring.scheduling import SerialThreadLoop, SerialTime, host
from coord.testing.threads import ThreadLoop
from coord.testing.workers import Fleet, MortalRunner, Process


@dataclass(eq=False)
class Attempt:
    """One run of a handler. `actor` names its task in a way that does not depend on task IDs."""

    held: HeldTask
    handler: Handler | None
    process: ExposedProcess
    actor: str = ""
    place: Place | None = None  # the last line that it is known to have reached
    faults: set[Kind] = field(default_factory=set)
    outcome: Outcome | None = None

    @property
    def spare(self) -> int:
        """The number of attempts that the task has left after this one."""
        return self.held.claim.max_attempts - self.held.claim.attempt


current_attempt: ContextVar[Attempt | None] = ContextVar("attempt", default=None)


class Observer(Protocol):
    """What the workers report to."""

    warnings: TaskWarnings

    async def reach(self, process: ExposedProcess | None, moment: Moment) -> None: ...

    def began(self, attempt: Attempt) -> None: ...

    async def ended(self, attempt: Attempt) -> None: ...


class _Runner(MortalRunner):
    def __init__(self, process: ExposedProcess, client: Client) -> None:
        super().__init__(process.fleet, process.life, client, process._pass_point)
        self._process, self._observer = process, process.fleet.observer
        self._serial_time = cast(SerialTime, process.fleet.time)

    async def _run(self, held: HeldTask, services: ContextServices) -> Outcome:
        handler, observer, report = self.handler_of(held), self._observer, services.observe
        attempt = Attempt(held, handler, self._process)
        attempt.place = None if handler is None else defining_place(handler.function)
        current_attempt.set(attempt)
        observer.began(attempt)

        def observe(one: Observation) -> None:
            # What a handler sees after its task has moved on is no part of the task's history.
            if report is not None and not (Kind.FREEZE in attempt.faults and held.is_cancelled):
                report(one)

        await observer.reach(self._process, exposure.at_start())
        if handler is not None and not handler.is_async:
            await self._serial_time.turn()
        services = replace(services, observe=observe, warnings=observer.warnings)
        attempt.outcome = await super()._run(held, services)
        await observer.ended(attempt)
        return attempt.outcome

    async def _start(self, held: HeldTask, services: ContextServices) -> Outcome:
        reach = partial(self._observer.reach, self._process)
        expose = partial(exposure.exposed_call, services=services, reach=reach)
        try:
            work = super()._start(held, replace(services, expose=expose))
            return await exposure.exposed_handler(work, reach)
        finally:
            thread = getattr(services.loop, "thread", None)
            if thread is not None and self._life.over:
                self._serial_time.wait_for_end(thread)

    def _thread_loop(self, loop: asyncio.AbstractEventLoop) -> ThreadLoop:
        return SerialThreadLoop(loop, self._serial_time)


class ExposedProcess(Process):
    """A worker process whose steps and requests are points."""

    def __init__(self, fleet: ExposedFleet, name: str) -> None:
        self.fleet = fleet
        self.on_crash: Callable[[], None] = lambda: None
        super().__init__(fleet, name)

    def crash(self) -> None:
        """See `Process.crash`."""
        super().crash()
        self.on_crash()

    def lose_replies(self, seconds: float) -> None:
        """See `InMemoryChannel.lose_replies`."""
        for channel in self._channels:
            channel.lose_replies(seconds)

    async def _run(self) -> None:
        host.set(self)
        await super()._run()

    def _new_runner(self, client: Client) -> MortalRunner:
        exposure.expose_requests(client, partial(self.fleet.observer.reach, self), of_worker=True)
        return _Runner(self, client)

    async def _pass_point(self, where: str) -> None:
        await super()._pass_point(where)
        await self.fleet.observer.reach(self, exposure.at_record(where))


class ExposedFleet(Fleet):
    """Workers that are started together. `successor` has replaced them in a deploy."""

    def __init__(self, observer: Observer, *args: Any, **options: Any) -> None:
        self.observer = observer
        self.successor: Fleet | None = None
        super().__init__(*args, **options)

    async def stop(self) -> None:
        """See `Workers.stop`."""
        await super().stop()
        if self.successor is not None:
            await self.successor.stop()

    def kill(self) -> None:
        """See `Workers.kill`."""
        super().kill()
        if self.successor is not None:
            self.successor.kill()

    def retire(self, *, by_kill: bool) -> None:
        """End the workers, and do not restart them."""
        self._stopping = True
        for process in tuple(self.processes):
            if by_kill:
                self.crash(process)
            else:
                process.stop()

    def stand_in_for(self, process: Process) -> asyncio.Task[None] | None:
        """Start another worker for a frozen one. Return the task that ends the latter's session."""
        if not self._stopping:
            name = f"{self.config.name}-standby-{len(self.processes)}"
            self.processes.append(self._context.copy().run(self._new_process, name))
        return self._context.copy().run(self._expire_session, process)

    def _new_process(self, name: str) -> Process:
        return ExposedProcess(self, name)
