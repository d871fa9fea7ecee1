"""The tools of the scenarios: running systems, client processes, and a directory for both."""

from __future__ import annotations

import itertools
import json
import os
import selectors
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from bench.errors import BenchError
from bench.harness.job import Job, Outcome
from bench.harness.workspace import ROOT, cpu_seconds
from bench.systems.base import DEFAULT_RETENTION_S, System

Metrics = dict[str, float]
SETTLE_S = 60.0
SETTLE_LOOK_S = 1.0
CALM_CORES = 0.25
CLIENT = [sys.executable, "-m", "bench.clients.client_process"]


@dataclass(frozen=True, slots=True)
class Timing:
    """The duration of a point, and the size of the large states."""

    warmup_s: float = 1.0
    duration_s: float = 5.0
    pending: tuple[int, ...] = (1, 10_000, 100_000)
    agents: tuple[int, ...] = (10, 100)
    idle_s: float = 10.0  # idle agents speak every four seconds
    streams: int = 1_000  # tasks with output
    watchers: int = 1_000  # ten times as many idle ones, and 100 times as many leases or schedules
    sizes: tuple[int, ...] = (3, 5)
    state_tasks: int = 100_000
    approvals: int = 100_000  # workflows that wait for people
    mailboxes: int = 100_000  # idle ones
    log_entries: int = 10_000  # after the last snapshot, for a restart
    kills: int = 12
    saturation_s: float = 15.0
    sustained_s: float = 60.0
    kill_every_s: float = 15.0  # within sustained_s
    agent_default_s: float = 20.0  # agent runs with default settings
    agent_steady_s: float = 30.0  # agent runs with a retention of a tenth of this time
    suspended: int = 1_000  # tasks that wait with a large journal
    waiting_runs: int = 2_000
    waiting_s: float = 15.0  # of idleness: longer than the lull that starts a snapshot
    checked_runs: int = 10_000  # that `agentnode check` replays
    lost_runs: int = 1_000  # active on a worker that is killed
    active_agents: tuple[int, ...] = ()  # if empty, search for the most
    model_call_s: float = 1.0
    retention_s: float = DEFAULT_RETENTION_S  # of finished runs in `steady`
    starved_s: float = 120.0
    steady_workers: int = 2  # processes, for every system
    fleet: int = 1_000  # workers with one slot; a single worker gets ten times as many slots
    fleet_run_s: float = 20.0  # also the duration of the overload
    blob_bytes: int = 1 << 30
    workspace_files: int = 10_000  # of 10 KB on average
    workspace_steps: int = 1_000
    workspace_package: str = "express@5.1.0"  # whose dependencies come from npm's registry, if any
    task_rate: float = 1_157.0  # 100 million tasks a day


@dataclass(slots=True)
class Bench:
    """The environment of a scenario."""

    directory: Path
    timing: Timing
    capacity: dict[str, float] = field(default_factory=dict)  # cycles/s with 64 callers, by system
    _numbers: Iterator[int] = field(default_factory=itertools.count)

    def job(self, system: System, operation: str, **values: Any) -> Job:
        """Return a job with a unique name and the run's times, except for `values`."""
        job = Job(
            driver=system.driver,
            operation=operation,
            name=f"b{next(self._numbers)}",
            connect=system.connect(),
            warmup_s=self.timing.warmup_s,
            duration_s=self.timing.duration_s,
        )
        return replace(job, **values)

    def run(self, system: System, job: Job) -> Metrics:
        """Run the job in a client process. Return its figures, and the CPU time and the longest
        pause of the servers meanwhile."""
        outcome, cores = self.watch(system, job, system.watch_pauses)
        return outcome.metrics() | cores | system.longest_pauses()

    def watch(
        self, system: System, job: Job, on_begin: Callable[[], None] | None = None
    ) -> tuple[Outcome, Metrics]:
        """Run the job and return its outcome unchanged. `on_begin` is called when the measured part
        begins."""
        timeout_s = 600.0 if job.count else job.warmup_s + job.duration_s + 90.0
        log = self.directory / f"client-{job.name}.log"
        with client(CLIENT, log, system.client_environment()) as process:
            process.send(job.to_json())
            began = process.expect("phase", timeout_s)
            assert began
            before = cpu_seconds(system.pids()), cpu_seconds([process.pid])
            start = time.monotonic()
            if on_begin is not None:
                on_begin()
            outcome = Outcome(**process.expect("outcome", timeout_s))
            seconds = time.monotonic() - start
            after = cpu_seconds(system.pids()), cpu_seconds([process.pid])
        return outcome, {
            "server_cores": max(after[0] - before[0], 0.0) / seconds,
            "client_cores": max(after[1] - before[1], 0.0) / seconds,
            "server_cpu_s": max(after[0] - before[0], 0.0),
            "client_cpu_s": max(after[1] - before[1], 0.0),
        }

    def settle(self, system: System, calm_cores: float = CALM_CORES) -> None:
        """Return when the servers have little left to do, or after `SETTLE_S`.

        Filling them leaves work behind, such as snapshots and checkpoints.
        """
        until = time.monotonic() + SETTLE_S
        calm = False
        while not calm and time.monotonic() < until:
            before, start = cpu_seconds(system.pids()), time.monotonic()
            time.sleep(SETTLE_LOOK_S)
            used = cpu_seconds(system.pids()) - before
            calm = used < calm_cores * (time.monotonic() - start)

    def new_directory(self, name: str) -> Path:
        path = self.directory / f"{name}-{next(self._numbers)}"
        path.mkdir(mode=0o755)
        return path

    @contextmanager
    def fresh(self, system: System) -> Iterator[System]:
        """Run this system, which must not be running yet, within the context. Then remove its
        data."""
        directory = self.new_directory(system.name)
        try:
            system.start(directory)
            yield system
        finally:
            system.stop()
            shutil.rmtree(directory, ignore_errors=True)


class ClientProcess:
    """A child process that speaks JSON lines."""

    def __init__(self, process: subprocess.Popen[str], log: Path) -> None:
        self._process = process
        self._log = log
        self._unread = bytearray()
        self._selector = selectors.DefaultSelector()
        assert process.stdout is not None
        self._selector.register(process.stdout, selectors.EVENT_READ)

    @property
    def pid(self) -> int:
        return self._process.pid

    def kill(self) -> None:
        self._process.kill()

    def send(self, line: str) -> None:
        assert self._process.stdin is not None
        self._process.stdin.write(line + "\n")
        self._process.stdin.flush()

    def expect(self, key: str, timeout_s: float) -> Any:
        """Return the value under `key` of the child's next line. Raise BenchError if the child says
        or does anything else."""
        line = self._next_line(timeout_s)
        if not line:
            tail = self._log.read_text(encoding="utf-8", errors="replace").splitlines()[-3:]
            raise BenchError(f"the client ended early: {' / '.join(tail)}")
        message: Mapping[str, Any] = json.loads(line)
        if "error" in message:
            raise BenchError(str(message["error"]))
        if key not in message:
            raise BenchError(f"the client said {line.strip()} instead of {key}")
        return message[key]

    def _next_line(self, timeout_s: float) -> str:
        """Return the next line, or nothing at the end. A buffered file would hide the second of two
        lines that came together from `select`."""
        assert self._process.stdout is not None
        while b"\n" not in self._unread:
            if not self._selector.select(timeout_s):
                raise BenchError(f"the client said nothing for {timeout_s:.0f} s")
            if not (data := os.read(self._process.stdout.fileno(), 1 << 20)):
                return ""
            self._unread += data
        line, end, self._unread = self._unread.partition(b"\n")
        return (line + end).decode()

    def close(self) -> None:
        self._selector.close()


@contextmanager
def client(
    argv: list[str], log: Path, env: Mapping[str, str] | None = None
) -> Iterator[ClientProcess]:
    """Run a client process within the context."""
    with (
        log.open("w", encoding="utf-8") as errors,
        subprocess.Popen(
            argv,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=errors,
            text=True,
            bufsize=1,
            cwd=ROOT,
            env={**os.environ, **(env or {})},
            start_new_session=True,
        ) as process,
    ):
        speaking = ClientProcess(process, log)
        try:
            yield speaking
            assert process.stdin is not None
            process.stdin.close()
            process.wait(30)
        finally:
            if process.poll() is None:
                process.kill()
            speaking.close()
