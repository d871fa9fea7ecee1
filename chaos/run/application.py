"""The user's application in a run: its workers, the command that puts load on them, and the command
that checks the outcome."""

from __future__ import annotations

import asyncio
import contextlib
import tempfile
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from chaos.run.survey import Activity, Leftovers, activity_of, is_idle, leftovers_of
from chaos.testbed.cluster import ClusterUnderTest
from chaos.testbed.commands import UserCommand, last_lines
from chaos.testbed.workers import WorkerExit
from coord.client import CoordError

SAMPLE_EVERY_S = 0.25
IDLE_FOR_S = 1.0  # a finished task may cause the next one a moment later
SURVEY_TIMEOUT_MS = 20_000


@dataclass(frozen=True, slots=True)
class ApplicationOptions:
    """The user's shell commands. Each of `workers` runs `replicas` times. `load` and `check` may be
    empty."""

    workers: tuple[str, ...]
    load: str = ""
    check: str = ""
    replicas: int = 2


@dataclass(frozen=True, slots=True)
class CommandResult:
    """How a command ended. `exit_code` is None if the harness had to kill it."""

    command: str
    exit_code: int | None
    last_lines: tuple[str, ...]


@dataclass(slots=True)
class ApplicationRecord:
    """What happened to the application. `load` and `check` are None if they did not run, and
    `leftovers` if the cluster did not answer. `is_drained` means that the runs were given the time
    to finish, with the load complete."""

    directory: Path
    workers: dict[str, str] = field(default_factory=dict)  # the command of each, by name
    activity: list[Activity] = field(default_factory=list)
    exits: list[WorkerExit] = field(default_factory=list)
    load: CommandResult | None = None
    check: CommandResult | None = None
    leftovers: Leftovers | None = None
    is_drained: bool = False


class Application:
    """Call `start_workers`, run `watch` and `run_load` alongside the faults, heal the cluster, and
    call `finish`. Call `close` in any case. The commands' files go into a new folder of `out`."""

    def __init__(
        self, options: ApplicationOptions, cluster: ClusterUnderTest, out: Path, duration_s: float
    ) -> None:
        self._options, self._cluster = options, cluster
        # A new name each time, so that a check never reads the ledger of an earlier run.
        directory = Path(tempfile.mkdtemp(prefix="files-", dir=out)).resolve()
        self.record = ApplicationRecord(directory)
        self._variables = {"CHAOS_DIR": str(directory), "CHAOS_DURATION": f"{duration_s:.0f}"}
        self._commands: dict[str, UserCommand] = {}
        self.is_busy = asyncio.Event()  # set once a worker has claimed a task

    async def start_workers(self) -> None:
        """Raises ClusterError if a worker exits or does not connect."""
        for command in self._options.workers:
            for _ in range(self._options.replicas):
                self.record.workers[self._cluster.workers.add(command, self._variables)] = command
        await self._cluster.until_workers_connect()

    async def watch(self, now_ns: Callable[[], int]) -> None:
        """Sample the number of tasks until cancelled."""
        async with self._cluster.client("activity", use_session=False, timeout_ms=3_000) as client:
            while True:
                with contextlib.suppress(CoordError):
                    sample = activity_of(await client.queues.list(), now_ns())
                    self.record.activity.append(sample)
                    if sample.running or sample.completed:
                        self.is_busy.set()
                await asyncio.sleep(SAMPLE_EVERY_S)

    async def run_load(self) -> None:
        """Start the load, and return only if it fails."""
        load = self._options.load
        if not load or await self._start("load", load).wait(float("inf")) == 0:
            await asyncio.Event().wait()

    async def finish(
        self, now_ns: Callable[[], int], drain_s: float, check_s: float, stop: asyncio.Event
    ) -> None:
        """Give the load and the runs `drain_s` seconds to finish, and look at what is left. Then
        run the check, unless the load is incomplete. `stop` ends the waits early."""
        record, clock = self.record, asyncio.get_running_loop().time
        deadline = clock() + drain_s
        if self._options.load:
            record.load = await self._result("load", self._options.load, deadline, stop)
        is_complete = record.load is None or record.load.exit_code == 0
        if is_complete:
            await self._drain(deadline, stop)
            record.is_drained = not stop.is_set()
        settings = {"use_session": False, "timeout_ms": SURVEY_TIMEOUT_MS}
        async with self._cluster.client("survey", **settings) as client:
            with contextlib.suppress(CoordError):
                record.activity.append(activity_of(await client.queues.list(), now_ns()))
                record.leftovers = await leftovers_of(client)
        if self._options.check and record.is_drained:
            self._start("check", self._options.check)
            record.check = await self._result("check", self._options.check, clock() + check_s, stop)
        record.exits = self._cluster.workers.unexpected_exits()

    async def close(self) -> None:
        """Kill the load and the check. The cluster kills the workers."""
        await asyncio.gather(*(command.kill() for command in self._commands.values()))

    def _start(self, name: str, command: str) -> UserCommand:
        environment = {**self._cluster.workers.environment(name), **self._variables}
        self._commands[name] = UserCommand(command, self._log(name), environment)
        return self._commands[name]

    def _log(self, name: str) -> Path:
        return self._cluster.directory / f"{name}.log"

    async def _result(
        self, name: str, command: str, deadline: float, stop: asyncio.Event
    ) -> CommandResult:
        process, clock = self._commands[name], asyncio.get_running_loop().time
        while process.exit_code is None and clock() < deadline and not stop.is_set():
            await process.wait(SAMPLE_EVERY_S)
        exit_code = process.exit_code
        await process.kill()
        return CommandResult(command, exit_code, last_lines(self._log(name)))

    async def _drain(self, deadline: float, stop: asyncio.Event) -> None:
        clock = asyncio.get_running_loop().time
        busy_at = clock()
        async with self._cluster.client("drain", use_session=False, timeout_ms=3_000) as client:
            while clock() < min(deadline, busy_at + IDLE_FOR_S) and not stop.is_set():
                await asyncio.sleep(SAMPLE_EVERY_S)
                if not await is_idle(client):
                    busy_at = clock()
