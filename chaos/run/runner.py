"""One run: start a cluster, apply workloads and faults, heal everything, let clients read the final
state, and let the checkers judge.

Nothing is left behind, however the run ends.
"""

from __future__ import annotations

import asyncio
import contextlib
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, TextIO

from chaos.about import about_now
from chaos.checkers.holders import check_rejections
from chaos.checkers.result import CheckResult
from chaos.histories.history import HistoryEvent
from chaos.histories.lateness import Lateness, Sleeper
from chaos.histories.recorder import HungCall, Recorder
from chaos.run.application import Application, ApplicationOptions, ApplicationRecord, CommandResult
from chaos.run.faults import Fault, FaultDriver, FaultSource
from chaos.run.probe import Probe
from chaos.run.schedule import Spec, needs_of, plan, replaces_members, settings_for, steered
from chaos.run.services import ACCOMPANIED, Services
from chaos.run.settle import CheckedAfter, read_final_state, settle
from chaos.testbed.cluster import ClusterUnderTest, to_the_end
from chaos.testbed.disk_image import DISK_IMAGES
from chaos.workloads import WORKLOADS
from chaos.workloads.base import Surroundings, WorkloadOptions
from coord.client import Client
from coord.client.keys.confinement import unconfined
from coord.localcluster.launch import Setting

ROLES_EVERY_S = 1.0
CONNECT_S = 15.0
DRAIN_S = 15.0
USER_DRAIN_S = 60.0
CHECK_S = 60.0
WORKLOAD_NAMESPACE = "chaos"  # keeps the tasks of built-in workloads apart from the user's


@dataclass(frozen=True, slots=True)
class RunOptions:
    """The options of a run.

    `quiet_s` is the minimum and maximum time between faults, unless `every_s` sets the seconds from
    the beginning of one fault to that of the next. `min_available` is the share of windows in which
    writes must succeed. With `max_faults`, the load ends early after that many faults. `hold_s`
    is the minimum and maximum length of a fault. `cluster` has the endpoints of a deployed cluster
    to test instead of a local one. After the last fault, the user's load, runs and `fault_command`
    get `drain_s` seconds to finish. `check_s` limits each check.
    """

    nodes: int
    workloads: tuple[str, ...]
    nemesis: str
    specs: tuple[Spec, ...]
    duration_s: float
    seed: int
    out: Path
    workload: WorkloadOptions = field(default_factory=WorkloadOptions)
    quiet_s: tuple[float, float] = (1.5, 4.0)
    settings: Mapping[str, Setting] = field(default_factory=dict)
    network: str = "proxy"
    every_s: float = 0.0
    min_available: float = 0.0
    secure: bool = False
    max_faults: int = 0
    hold_s: tuple[float, float] | None = None
    application: ApplicationOptions | None = None
    cluster: str = ""
    fault_command: str = ""
    drain_s: float = USER_DRAIN_S
    check_s: float = CHECK_S
    base_port: int = 0


@dataclass(slots=True)
class DeployedRecord:
    """The deployed cluster that a run has tested, and the last run of the fault command."""

    cluster_id: str
    namespace: str
    fault_command: CommandResult | None = None


@dataclass(slots=True)
class RunRecord:
    """Everything that a run leaves for the judge and the report. Times are nanoseconds of the
    recorder's clock."""

    options: RunOptions
    events: list[HistoryEvent]
    faults: list[Fault]
    probe: Probe
    hung: list[HungCall]
    roles: list[tuple[int, dict[str, str]]]
    load_ns: tuple[int, int]  # the time at which clients and faults began, and at which they ended
    after: CheckedAfter
    interrupted: bool
    lateness: Lateness = field(default_factory=Lateness)
    about: Mapping[str, str] = field(default_factory=dict)
    application: ApplicationRecord | None = None
    deployed: DeployedRecord | None = None
    # The verdicts on `Services`. They are trivially valid if the run had none.
    holders: CheckResult = field(default_factory=lambda: CheckResult(True))
    rejections: CheckResult = field(default_factory=lambda: CheckResult(True))


class Run:
    """A run. `go` does everything; the other attributes are for observers."""

    def __init__(self, options: RunOptions, on_tick: Callable[[Run], None] | None = None) -> None:
        self.options = options
        self.phase = "starting"
        self.interrupted = asyncio.Event()
        self.probe = Probe()
        self.roles: list[tuple[int, dict[str, str]]] = []
        self.recorder = Recorder()
        self.driver: FaultSource | None = None
        self.application: Application | None = None
        self.cluster: ClusterUnderTest | None = None
        self.load_ns = (0, 0)
        self._on_tick = on_tick
        self._about: dict[str, str] = {}
        self._services: Services | None = None
        self._workloads = [
            WORKLOADS[name](options.workload, options.seed) for name in options.workloads
        ]

    async def go(self) -> RunRecord:
        """Carry out the run. Raise ClusterError or NetworkError if the cluster does not come up."""
        self._about = await asyncio.to_thread(about_now)
        out = self.options.out
        out.mkdir(parents=True, exist_ok=True)
        with (
            tempfile.TemporaryDirectory(prefix="chaos-") as directory,
            (out / "history.jsonl").open("w", encoding="utf-8") as history,
            unconfined(),  # the keys of the workloads do not start with WORKLOAD_NAMESPACE
        ):
            cluster = ClusterUnderTest(
                Path(directory),
                self.options.nodes,
                seed=self.options.seed,
                settings={**settings_for(self.options.specs), **self.options.settings},
                steered=steered(self.options.specs),
                network=self.options.network,
                secure=self.options.secure,
                disk_images=DISK_IMAGES in needs_of(self.options.specs),
                base_port=self.options.base_port,
                spare_hosts=self.options.nodes if replaces_members(self.options.specs) else 0,
            )
            self.cluster = cluster
            try:
                async with self._ticking():
                    try:
                        return await self._on_cluster(cluster, history)
                    finally:
                        self.phase = "stopping"
                        await to_the_end(self._stop(cluster))
            finally:
                cluster.keep_logs(out / "logs")

    async def _stop(self, cluster: ClusterUnderTest) -> None:
        if self.application is not None:
            await self.application.close()
        await cluster.down()

    async def _on_cluster(self, cluster: ClusterUnderTest, history: TextIO) -> RunRecord:
        options = self.options
        await cluster.up()
        for one in self._workloads:
            if one.agents:
                cluster.agents.up(one.agents, cluster.endpoints, one.name)
        if options.application is not None:
            self.application = Application(
                options.application, cluster, options.out, options.duration_s
            )
            await self.application.start_workers()
        recorder = self.recorder = Recorder(history)
        around = Surroundings(self._connect, recorder, asyncio.Event())
        for workload in self._workloads:
            await workload.prepare(around)
        await cluster.until_agents_serve()
        verdicts: dict[str, Any] = {}
        with Sleeper() as sleeper:
            async with contextlib.AsyncExitStack() as stack:
                if ACCOMPANIED.intersection(options.workloads):
                    rate = options.workload.rate
                    self._services = Services(self._connect, around, rate, options.seed)
                    await stack.enter_async_context(self._services.connected())
                if self.application is not None:
                    await stack.enter_async_context(
                        _in_background(self.application.watch(recorder.now_ns))
                    )
                await self._inject(cluster, around)
                self.phase = "healing"
                await cluster.heal()
                healed_ns = recorder.now_ns()
                write_ms = await self._read_final_state(around)
                if self._services is not None:
                    verdicts["holders"] = await self._services.compare()
                    verdicts["rejections"] = check_rejections(self._services.ledger)
                if self.application is not None:
                    self.phase = "finishing the runs"
                    await self.application.finish(
                        recorder.now_ns, options.drain_s, options.check_s, self.interrupted
                    )
                    self.phase = "stopping"
                    await cluster.workers.down()  # or the nodes might never be at one index
            after = await settle(cluster, recorder, healed_ns, write_ms)
        return replace(self._record(after, sleeper.so_far), **verdicts)

    async def _read_final_state(self, around: Surroundings) -> float | None:
        client = self._client("after", use_session=False)
        return await read_final_state(client, self._workloads, around, self.options.workload.prefix)

    def _record(self, after: CheckedAfter, lateness: Lateness) -> RunRecord:
        return RunRecord(
            options=self.options,
            events=self.recorder.events,
            faults=self.driver.faults if self.driver else [],
            probe=self.probe,
            hung=self.recorder.hung,
            roles=self.roles,
            load_ns=self.load_ns,
            after=after,
            interrupted=self.interrupted.is_set(),
            lateness=lateness,
            about=self._about,
            application=self.application.record if self.application else None,
        )

    async def _inject(self, cluster: ClusterUnderTest, around: Surroundings) -> None:
        """Carry out the schedule of faults under load."""
        options = self.options
        planned = plan(
            options.specs,
            options.duration_s,
            options.seed,
            options.quiet_s,
            options.every_s,
            hold_s=options.hold_s,
            for_workers=self.application is not None,
        )[: options.max_faults or None]
        self.driver = driver = FaultDriver(cluster, around.recorder)
        self.phase = "load and faults" if planned else "load"
        is_counted = bool(planned) and len(planned) == options.max_faults
        await self._load(around, lambda: driver.run(planned), ends_with_faults=is_counted)

    async def _load(
        self, around: Surroundings, inject: Callable[[], Awaitable[None]], *, ends_with_faults: bool
    ) -> None:
        """Run clients and faults for the duration, or until interrupted or the user's load
        fails."""
        begun = around.recorder.now_ns()
        self.load_ns = (begun, begun)
        clients = asyncio.ensure_future(self._clients(around))
        ends: set[asyncio.Future[Any]] = {clients, asyncio.ensure_future(self.interrupted.wait())}
        ready = self.probe.connected
        if self.application is not None:
            ends.add(asyncio.ensure_future(self.application.run_load()))
            ready = self.application.is_busy
        tasks = {*ends, asyncio.ensure_future(ready.wait())}
        try:
            # On a busy machine, the faults could otherwise use up a short run before any client
            # has connected. This wait still counts as a gap in the writes.
            await asyncio.wait(tasks, timeout=CONNECT_S, return_when="FIRST_COMPLETED")
            faults = asyncio.ensure_future(inject())
            tasks.add(faults)
            if ends_with_faults:
                ends.add(faults)
            await asyncio.wait(ends, timeout=self.options.duration_s, return_when="FIRST_COMPLETED")
            self.phase = "ending the load"
            faults.cancel()
            await asyncio.wait({faults})
            for task in {*ends, faults} - {clients}:
                _raise_failure(task)
            self.load_ns = (begun, around.recorder.now_ns())
            around.stopping.set()
            await asyncio.wait({clients}, timeout=DRAIN_S)
            if clients.done():
                clients.result()
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _clients(self, around: Surroundings) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self.probe.run(around))
            for workload in self._workloads:
                group.create_task(workload.run(around))
            if self._services is not None:
                group.create_task(self._services.run())

    def _connect(self, name: str, **options: object) -> Client:
        workload = self.options.workload
        settings: dict[str, object] = {
            "timeout_ms": workload.timeout_ms,
            "session_ttl_ms": workload.session_ttl_ms,
            **options,
        }
        return self._client(name, **settings)

    def _client(self, name: str, **settings: object) -> Client:
        assert self.cluster is not None
        namespace = WORKLOAD_NAMESPACE if self.options.application else ""
        return self.cluster.client(name, namespace=namespace, **settings)

    def _ticking(self) -> contextlib.AbstractAsyncContextManager[None]:
        return _in_background(self._tick())

    async def _tick(self) -> None:
        """Sample the states of nodes and workers regularly, and let an observer look at the run."""
        while True:
            at_ns = self.recorder.now_ns()
            states = await self._states(at_ns)
            if self.load_ns[0] and self.phase != "stopping":
                self.roles.append((at_ns, states))
            if self._on_tick is not None:
                self._on_tick(self)
            await asyncio.sleep(ROLES_EVERY_S / 2)

    async def _states(self, at_ns: int) -> dict[str, str]:
        assert self.cluster is not None
        self.cluster.note_unexpected_ends(at_ns)
        workers = self.cluster.workers.states()
        answers = await self.cluster.roles()
        nodes = {
            node_id: answers[node_id][0] if node_id in answers else str(self.cluster.state(node_id))
            for node_id in self.cluster.node_ids
        }
        return nodes | workers


@contextlib.asynccontextmanager
async def _in_background(work: Coroutine[Any, Any, None]) -> AsyncIterator[None]:
    task = asyncio.create_task(work)
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait({task})
        _raise_failure(task)


def _raise_failure(task: asyncio.Future[None]) -> None:
    """Raise an error of the harness itself. A cancelled task is not an error."""
    if task.done() and not task.cancelled() and (error := task.exception()) is not None:
        raise error
