"""The workers of an in-memory cluster. They are real workers, each with its own client, and can be
crashed.

A crashed worker restarts immediately under the same name, as it would under a supervisor. Its tasks
stay claimed until their leases expire.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import itertools
import math
from collections.abc import Callable, Coroutine
from dataclasses import replace
from typing import Any, Final, cast

from agentnode.base.held import HeldTask
from agentnode.base.outcome import Outcome
from agentnode.config import WorkerConfig
from agentnode.handler.context import ContextServices
from agentnode.handler.registry import Registry
from agentnode.runners.in_process import RegistryRunner, in_task
from agentnode.worker.worker import Worker, WorkerClient
from coord.client import Client, CoordError, Credentials
from coord.security.channels import served_in_process
from coord.testing import lives
from coord.testing.crashes import Crashes, Exposed, ExposedTasks
from coord.testing.replays import Replays
from coord.testing.threads import ThreadLoop
from coord.testing.transport import InMemoryChannel
from coord.testing.virtual_time import VirtualTime

# The longest that there is: the cluster need not hear from an idle worker for hours.
SESSION_TTL_MS: Final = 86_400_000
# The usual one, after which the session of a crashed worker ends.
_USUAL_SESSION_S: Final = 15

_numbers = itertools.count(1)

Connect = Callable[[str], InMemoryChannel]


class MortalRunner(RegistryRunner):
    """A runner whose handlers end with the life of their worker."""

    def __init__(
        self, fleet: Fleet, life: lives.Life, client: Client, pass_point: Callable[[str], Any]
    ) -> None:
        super().__init__(fleet.registry)
        self._pass_point = pass_point
        self._life, self._time, self._client = life, fleet.time, client
        self._replays = fleet.replays

    async def run(self, held: HeldTask, services: ContextServices) -> Outcome:
        """See `Runner.run`."""
        lives.current.set(self._life)
        run = self._replays.begin(held.claim)
        services = replace(
            services, client=lambda: self._client, observe=run.observe, pass_point=self._pass_point
        )
        self._life.on_end.add(held.cancelled.set)  # so that a `finally` block starts no step
        try:
            run.outcome = await self._run(held, services)
        finally:
            self._life.on_end.discard(held.cancelled.set)
        return run.outcome

    async def _run(self, held: HeldTask, services: ContextServices) -> Outcome:
        handler = self.handler_of(held)
        if handler is None or handler.is_async:
            return await in_task(self._start(held, services))  # a task that has this life
        loop = cast(asyncio.AbstractEventLoop, self._thread_loop(services.loop))
        self._time.thread_works()
        try:
            return await self._start(held, replace(services, loop=loop))
        finally:
            self._time.thread_rests()

    async def _start(self, held: HeldTask, services: ContextServices) -> Outcome:
        return await super().run(held, services)

    def _thread_loop(self, loop: asyncio.AbstractEventLoop) -> ThreadLoop:
        return ThreadLoop(loop, self._time)


class Process:
    """What would be one process: a worker from its start to its end."""

    def __init__(self, fleet: Fleet, name: str) -> None:
        self._fleet = fleet
        self.name = name
        self._config = replace(fleet.config, name=name)
        self._address = f"process-{next(_numbers)}:1"
        self._channels: list[InMemoryChannel] = []
        self._worker: Worker | None = None
        self.life = lives.Life()
        self.client: Client | None = None
        self.running = asyncio.get_running_loop().create_task(self._run())

    def stop(self) -> None:
        """Let the worker drain and leave."""
        if self._worker is not None:
            self._worker.stop()
        else:
            self.running.cancel()

    def crash(self) -> None:
        """End everything, as SIGKILL does."""
        self.life.end()
        for channel in self._channels:
            channel.cut()
        self.running.cancel()

    async def _run(self) -> None:
        config = self._config
        with served_in_process(self._address, self._connect):
            async with Client(
                self._address,
                credentials=self._fleet.credentials,
                name=config.name,
                session_ttl_ms=SESSION_TTL_MS,
                kind="worker",
                labels=config.labels,
                queues=config.queues,
                slots=config.slots,
            ) as self.client:
                await self.client.open_session()
                await self._work(self.client)

    async def _work(self, client: Client) -> None:
        self._worker = Worker(self._exposed(client), self._new_runner(client), self._config)
        self._worker._live_waits.min_entries = 0 if self._fleet.keep_alive else math.inf
        await self._worker.run()

    def _new_runner(self, client: Client) -> MortalRunner:
        return MortalRunner(self._fleet, self.life, client, self._pass_point)

    def _connect(self) -> Any:
        channel = self._fleet.connect(self._config.name)
        if self.life.over:
            channel.cut()
        self._channels.append(channel)
        return channel

    def _exposed(self, client: Client) -> WorkerClient:
        return cast(WorkerClient, _ExposedClient(client, self._pass_point))

    async def _pass_point(self, where: str) -> None:
        """Crash here, or go on. Nothing returns from a crash."""
        if self.life.over or self._fleet.crashes.strikes(where):
            self._fleet.crash(self)
            await asyncio.get_running_loop().create_future()


class _ExposedClient:
    """The client of a worker, with the points at which the worker can crash."""

    def __init__(self, client: Client, pass_point: Callable[[str], Any]) -> None:
        self.tasks = ExposedTasks(client.tasks, pass_point)
        self.journal = Exposed(client.journal, pass_point)
        self.limits = Exposed(client.limits, pass_point)
        self.topics = Exposed(client.topics, pass_point)
        self.mailboxes, self.queues = client.mailboxes, client.queues
        self.workers, self.kv = client.workers, client.kv
        self.workflows, self.report_stuck = client.workflows, client.report_stuck
        self.auth, self.blobs = client.auth, client.blobs
        self.schedules = client.schedules
        self.deployments = client.deployments
        self.open_session, self._core = client.open_session, client._core


class Fleet:
    """The workers that are started together."""

    def __init__(
        self,
        registry: Registry,
        config: WorkerConfig,
        count: int,
        *,
        connect: Connect,
        time: VirtualTime,
        crashes: Crashes,
        replays: Replays,
        end_session: Callable[[int], Coroutine[Any, Any, None]],
        credentials: Credentials,
        keep_alive: bool,
    ) -> None:
        self.registry, self.config, self.keep_alive = registry, config, keep_alive
        self.connect, self.time, self.crashes = connect, time, crashes
        self.credentials, self.replays = credentials, replays
        self._end_session = end_session
        self._context = contextvars.copy_context()
        self._stopping = False
        self._dead: list[asyncio.Task[None]] = []  # what is left of crashed workers
        self._sessions: set[asyncio.Task[None]] = set()
        self.processes = [self._new_process(name) for name in _names(config.name, count)]

    async def stop(self) -> None:
        """See `Workers.stop`."""
        self._stopping = True
        for process in self.processes:
            process.stop()
        await asyncio.wait([process.running for process in self.processes])
        self._check()

    def kill(self) -> None:
        """See `Workers.kill`."""
        for process in tuple(self.processes):
            self.crash(process)

    def crash(self, process: Process) -> None:
        """Let one worker crash, and start it again."""
        if not process.life.over:
            # Its handler may be the caller. What begins here must not end with it.
            self._context.copy().run(self._crash, process)

    async def close(self) -> None:
        """End at once. Raises the error of a worker that could not work."""
        self._stopping = True
        try:
            self._check()
        finally:
            for process in self.processes:
                process.crash()
                self._dead.append(process.running)
            for waiting in self._sessions:
                waiting.cancel()
            await asyncio.gather(*self._dead, *self._sessions, return_exceptions=True)

    def _check(self) -> None:
        for process in self.processes:
            if process.running.done() and not process.running.cancelled():
                process.running.result()

    def _crash(self, process: Process) -> None:
        process.crash()
        self._dead.append(process.running)
        self._expire_session(process)
        if not self._stopping:
            place = self.processes.index(process)
            self.processes[place] = self._new_process(process.name)

    def _new_process(self, name: str) -> Process:
        return Process(self, name)

    def _expire_session(self, process: Process) -> asyncio.Task[None] | None:
        """Start the task that ends the session of a worker that has fallen silent."""
        if process.client is None or not process.client.session_id:
            return None
        ending = self._session_runs_out(process.client.session_id)
        task = asyncio.get_running_loop().create_task(ending)
        self._sessions.add(task)
        task.add_done_callback(self._sessions.discard)
        return task

    async def _session_runs_out(self, session_id: int) -> None:
        await asyncio.sleep(_USUAL_SESSION_S)
        with contextlib.suppress(CoordError):
            await self._end_session(session_id)


class Workers:
    """The workers started by `LocalCluster.work`. They stop with the cluster, or gracefully at the
    end of an `async with` block."""

    def __init__(self, fleet: Fleet) -> None:
        self._fleet = fleet

    async def stop(self) -> None:
        """Stop the workers after they finish their current tasks."""
        await self._fleet.stop()

    def kill(self) -> None:
        """Crash all workers, as SIGKILL would. They restart immediately."""
        self._fleet.kill()

    async def __aenter__(self) -> Workers:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()


def _names(name: str, count: int) -> list[str]:
    return [f"{name}-{number}" for number in range(1, count + 1)] if count > 1 else [name]
