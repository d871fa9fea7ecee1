"""An in-memory cluster: the real server, state machine, client and workers on one event loop."""

from __future__ import annotations

import asyncio
import contextvars
import itertools
import random
import threading
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from types import TracebackType
from typing import Any, Final, cast

from agentnode.base.durations import Duration, Share, to_ms, to_permille
from agentnode.config import DEFAULT_LEASE_TTL_MS, WorkerConfig
from agentnode.handler.registry import Registry
from agentnode.hosting.agent import Agent
from agentnode.sdk.connections import provided, provided_workers
from coord.client import Client, Credentials
from coord.client.name_lists import name_list
from coord.client.transport.stand_in import StandIn, standing_in
from coord.common.durations import to_seconds
from coord.core.base.levels import HIGHEST_LEVEL
from coord.node.rpc.server import RpcServer, ServerSettings
from coord.node.runtime.cluster_clock import ClusterClock
from coord.replication.host.local import LocalReplicator
from coord.replication.port import Role
from coord.security.channels import served_in_process
from coord.security.tokens import TokenKind, new_token
from coord.testing import lives
from coord.testing.crashes import Crashes
from coord.testing.replays import Replays
from coord.testing.threads import ThreadChannel, ThreadLoop
from coord.testing.transport import InMemoryChannel
from coord.testing.virtual_time import VirtualTime
from coord.testing.workers import SESSION_TTL_MS, Fleet, Process, Workers

START: Final = datetime(2030, 1, 1, tzinfo=UTC)
_ADDRESS: Final = "local-cluster:1"
_WORKER: Final = "worker"  # the user of all workers, if there are rules
_MOST_SECONDS: Final = 30 * 86_400
_IDLE_CHECK_S: Final = 600
_MEMORY_BYTES: Final = 1 << 30


class LocalCluster:
    """An in-memory cluster for tests: `async with LocalCluster(seed=1) as cluster:`.

    It runs the same code as a real node, without disks or peers. Time is virtual: whenever
    everything is waiting, the clock jumps to the next timer. `await handle.result()` therefore
    returns immediately, however long the task sleeps. Use `advance` to move the clock explicitly.
    Everything on the event loop uses this clock, including `asyncio.sleep`. `start` is the initial
    date and time.

    `seed` determines all random choices, and also seeds the `random` module. `crash_permille` is
    the probability, in thousandths, that a worker crashes each time it contacts the cluster.
    `crash_at` crashes a worker at exactly one numbered crash point; `crash_everywhere` tries each
    point in turn.

    `roles` enables access control, as in a secured cluster. Workers then run as a user with only
    those roles, such as `["worker", "submitter"]`, and `client` is an administrator.

    Every wait suspends its task, so that the handler is replayed as it would be after a crash. With
    `keep_alive`, workers keep handlers alive through short waits, as real ones do in long runs.

    While the cluster runs, every client without explicit endpoints connects to it, in any thread,
    regardless of COORD_ENDPOINTS or a credentials file.
    """

    def __init__(
        self,
        *,
        seed: int = 0,
        crash_permille: Share = 0,
        crash_at: int | None = None,
        start: datetime = START,
        roles: Iterable[str] = (),
        keep_alive: bool = False,
    ) -> None:
        self._keep_alive = keep_alive
        self.seed = seed
        self._crashes = Crashes(seed, to_permille(crash_permille), crash_at)
        self._replays = Replays()
        self._start = start
        self._roles = name_list("roles", roles)
        self._worker_token = ""
        self._stack = AsyncExitStack()
        self._fleets: list[Fleet] = []
        self._peers = itertools.count(1)

    # ---- what a test uses

    @property
    def client(self) -> Client:
        """A client connected to the cluster. Inside a handler, this is the worker's client, whose
        session ends if the worker crashes."""
        _, process = self._caller()
        return self._client if process is None or process.client is None else process.client

    @property
    def now(self) -> datetime:
        """The current virtual date and time."""
        return self._start + timedelta(milliseconds=self._time.now_ms - self._began_ms)

    @property
    def points(self) -> Sequence[str]:
        """The crash points passed so far, in order."""
        return self._crashes.points

    @property
    def crashes(self) -> Sequence[str]:
        """The points at which a worker crashed."""
        return self._crashes.happened

    def work(
        self,
        tasks: Agent | Registry,
        *,
        workers: int = 1,
        slots: int = 4,
        queues: Sequence[str] = (),
        name: str = "worker",
        labels: Mapping[str, str] | None = None,
        resources: Mapping[str, int] | None = None,
        lease_ttl_ms: Duration = DEFAULT_LEASE_TTL_MS,
    ) -> Workers:
        """Start workers for an agent or registry, like `agentnode run`.

        The workers run until the cluster stops. With `async with cluster.work(agent):`, they finish
        their current tasks and stop at the end of the block.
        """
        registry = tasks.registry if isinstance(tasks, Agent) else tasks
        config = WorkerConfig(
            queues=name_list("queues", queues) or tuple(registry.queues) or ("default",),
            slots=slots,
            name=name,
            labels=dict(labels or {}),
            resources=dict(resources or {}),
            lease_ttl_ms=to_ms(lease_ttl_ms),
        )
        return self._start_workers(registry, config, workers)

    @asynccontextmanager
    async def _hosted_worker(self, registry: Registry, config: WorkerConfig) -> AsyncIterator[None]:
        async with self._start_workers(registry, replace(config, name=_WORKER), 1):
            await self.settle()
            yield

    def _start_workers(self, registry: Registry, config: WorkerConfig, workers: int) -> Workers:
        fleet = self._new_fleet(
            registry,
            config,
            workers,
            connect=self._connect,
            time=self._time,
            crashes=self._crashes,
            replays=self._replays,
            end_session=self._client.sessions.close,
            credentials=Credentials(self._worker_token),
            keep_alive=self._keep_alive,
        )
        self._fleets.append(fleet)
        return Workers(fleet)

    def _new_fleet(self, *args: Any, **options: Any) -> Fleet:
        return Fleet(*args, **options)

    async def advance(
        self,
        seconds: float | timedelta = 0,
        *,
        minutes: float = 0,
        hours: float = 0,
        days: float = 0,
    ) -> None:
        """Advance virtual time. Everything that falls due runs in order before this returns."""
        if not isinstance(seconds, timedelta) and seconds > _MOST_SECONDS:
            raise ValueError(
                f"advance({seconds}) is {seconds / 86400:.0f} days: it takes seconds, not "
                "milliseconds; for long periods, write advance(days=3)"
            )
        time = timedelta(seconds=to_seconds(seconds), minutes=minutes, hours=hours, days=days)
        if time < timedelta():
            raise ValueError(f"time can only move forward, not by {time.total_seconds()} seconds")
        await self._time.sleep_until(self._time.now_ms + round(time.total_seconds() * 1_000))
        while self._is_behind():
            await self._time.sleep_until(self._time.now_ms + 1)

    async def settle(self) -> None:
        """Run everything that is ready, without advancing time."""
        await self._time.quiet()

    async def crash(self) -> None:
        """Crash the current worker. Await this inside a handler; it never returns."""
        fleet, process = self._caller()
        if fleet is None or process is None:
            raise RuntimeError(
                "only a handler can crash its worker; in a test, call Workers.kill()"
            )
        self._crashes.happened.append("where the handler requested it")
        fleet.crash(process)
        await asyncio.get_running_loop().create_future()

    def check_replays(self) -> None:
        """Raise AssertionError if a restarted handler made different durable calls, or observed
        different outcomes, than in an earlier run. `crash_everywhere` calls this automatically."""
        self._replays.check()

    async def lose_leader(self, seconds: float | timedelta = 1) -> None:
        """Leave the cluster without a leader for `seconds`, as during a failover."""
        self._replicator.set_role(Role.FOLLOWER)
        try:
            await self.advance(seconds)
        finally:
            self._replicator.set_role(Role.LEADER)
        await self.settle()

    # ---- its beginning and its end

    async def __aenter__(self) -> LocalCluster:
        loop = asyncio.get_running_loop()
        enter = self._stack.enter_context
        try:
            self._time = enter(self._new_time(loop).running())
            self._time.why_stuck = self._replays.parked
            self._began_ms = self._time.now_ms
            enter(_seeded(self.seed))
            enter(lives.mortal_tasks(loop))
            self._context = contextvars.copy_context()
            admin = new_token(TokenKind.ACCESS) if self._roles else None
            await self._serve(admin.secret_hash if admin else b"")
            enter(served_in_process(_ADDRESS, lambda: self._channel_to(loop)))
            self._client = await self._stack.enter_async_context(
                Client(
                    _ADDRESS,
                    credentials=Credentials(admin.text if admin else ""),
                    name="test",
                    session_ttl_ms=SESSION_TTL_MS,
                )
            )
            if self._roles:
                await self._client.auth.put_user(_WORKER, self._roles)
                self._worker_token = (await self._client.auth.create_token(_WORKER)).text
            self._admin_token = admin.text if admin else ""
            for_threads = cast(asyncio.AbstractEventLoop, self._thread_loop(loop))
            thread = threading.get_ident()
            enter(standing_in(StandIn(_ADDRESS, self._token, for_threads, thread, self._wall_ns)))
            enter(provided(lambda: self.client))
            enter(provided_workers(self._hosted_worker))
            await self._client.open_session()
        except BaseException:
            await self._stack.aclose()
            raise
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        try:
            await asyncio.gather(*(fleet.close() for fleet in self._fleets))
        finally:
            await self._stack.aclose()

    def _new_time(self, loop: asyncio.AbstractEventLoop) -> VirtualTime:
        return VirtualTime(loop)

    def _thread_loop(self, loop: asyncio.AbstractEventLoop) -> ThreadLoop:
        return ThreadLoop(loop, self._time)

    async def _serve(self, admin_token_hash: bytes) -> None:
        clock = ClusterClock(lambda: self._time.now_ms * 1_000_000, self._wall_ns)
        settings = ServerSettings(
            "local",
            "n1",
            "",
            hold_back_ms=0,
            records_time=False,
            memory_bytes=_MEMORY_BYTES,
            admin_token_hash=admin_token_hash,
        )
        self._server = RpcServer(
            settings,
            lambda machine: LocalReplicator("n1", machine, highest_level=HIGHEST_LEVEL),
            clock,
        )
        self._server.check_idle_streams_every(_IDLE_CHECK_S)
        replicator = self._server.replicator
        assert isinstance(replicator, LocalReplicator)
        # A node hides the original exception from its log, but a test should show it.
        replicator.on_fatal(lambda error: self._time.fail(error.__cause__ or error))
        self._replicator = replicator
        self._stack.push_async_callback(self._stop)
        await replicator.start()
        self._server.leadership.refresh()
        await self._time.quiet()

    async def _stop(self) -> None:
        self._server.refuse_calls()
        await self._server.stop(0)
        await self._replicator.stop()

    def _caller(self) -> tuple[Fleet, Process] | tuple[None, None]:
        """Return the worker whose handler calls this, if one does."""
        life = lives.current.get()
        found = ((fleet, process) for fleet in self._fleets for process in fleet.processes)
        return next((one for one in found if one[1].life is life), (None, None))

    def _token(self) -> str:
        """Return the token of a new client: in a handler, it has the rights of a worker."""
        return self._admin_token if lives.current.get() is None else self._worker_token

    def _channel_to(self, loop: asyncio.AbstractEventLoop) -> Any:
        if asyncio.get_running_loop() is loop:
            return self._connect("client")
        return ThreadChannel(loop, lambda: self._connect("client"))

    def _connect(self, name: str) -> Any:
        peer = f"{name}:{next(self._peers)}"
        return InMemoryChannel(self._server.handlers, peer, self._context)

    def _wall_ns(self) -> int:
        return round(self.now.timestamp() * 1_000) * 1_000_000

    def _is_behind(self) -> bool:
        """Return whether something is due that has not happened: deadlines that are close together
        share an entry of the log."""
        now_ms = self._server.clock.stamp_ms()
        due_ms = self._server.state_machine.next_deadline_ms(now_ms)
        return self._server.leadership.is_leader and due_ms is not None and due_ms <= now_ms


@contextmanager
def _seeded(seed: int) -> Iterator[None]:
    before = random.getstate()
    random.seed(seed)
    try:
        yield
    finally:
        random.setstate(before)
