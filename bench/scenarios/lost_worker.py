"""How soon a spare worker resumes the runs of a lost one, and how much memory that takes."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

import psutil

from bench.apps.agent_work import QUEUE, reply
from bench.apps.takeover_app import ARRIVALS, FINISH, STEP_BYTES
from bench.errors import BenchError
from bench.harness.bench import Bench, Metrics
from bench.harness.workspace import ROOT, Child, anonymous_bytes, cpu_seconds
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System
from coord.client import TaskSpec, TaskState
from coord.client.sync import Client

NAME = "lost-worker"
_PATIENCE_S = 90.0
_MAX_PROCESSES = 16


def rows(runs: int) -> tuple[str, str]:
    return f"{runs:,} runs, after kill -9", f"{runs:,} runs, after a lost machine's leases"


def _measure(bench: Bench, system: System) -> Mapping[str, Metrics]:
    found = {}
    for label, whole_machine in zip(rows(bench.timing.lost_runs), (False, True), strict=True):
        with bench.fresh(system.another()) as own, ExitStack() as stack:
            found[label] = _Takeover(bench, own, stack).measure(whole_machine)
    return found


class _Takeover:
    def __init__(self, bench: Bench, system: System, stack: ExitStack) -> None:
        self._runs = [f"run-{number}" for number in range(bench.timing.lost_runs)]
        self._folder = bench.new_directory(NAME)
        self._endpoints = system.connect()["endpoints"]
        self._client = stack.enter_context(Client(self._endpoints))
        self._stack = stack

    def measure(self, whole_machine: bool) -> Metrics:
        (self._folder / ARRIVALS).touch()
        first = self._start_worker("first")
        ids = self._submit()
        _, usual_bytes = self._arrivals(first)
        spare = self._start_worker("spare")
        (self._folder / ARRIVALS).write_bytes(b"")
        idle_cpu_s = cpu_seconds([spare.pid])
        if whole_machine:
            for keeper in psutil.Process(first.pid).children():
                keeper.kill()
        killed_s = time.monotonic()
        first.kill()
        since_s = self._expiries_s() if whole_machine else [killed_s] * len(ids)
        times_s, peak_bytes = self._arrivals(spare)
        cpu_s = cpu_seconds([spare.pid]) - idle_cpu_s
        self._finish(ids)
        delays_s = [at_s - since for at_s, since in zip(times_s, since_s, strict=True)]
        return {
            "first_s": min(times_s) - min(since_s),
            "last_s": max(delays_s),
            "outage_s": max(times_s) - killed_s,
            "spare_cpu_s": cpu_s,
            "spare_mb": peak_bytes / 1e6,
            "of_usual": peak_bytes / usual_bytes,
        }

    def _start_worker(self, name: str) -> Child:
        argv = [sys.executable, "-m", "agentnode", "run", "bench.apps.takeover_app:agent"]
        env = {"COORD_ENDPOINTS": self._endpoints, "PYTHONPATH": str(ROOT)}
        log = self._folder / f"{name}.log"
        worker = Child([*argv, "--slots", str(len(self._runs))], log, env=env)
        self._stack.callback(worker.stop)
        worker.wait_until(lambda: "leases are renewed" in worker.last_words(), "starting")
        return worker

    def _submit(self) -> list[str]:
        payloads = [json.dumps({"folder": str(self._folder), "run": run}) for run in self._runs]
        specs = [TaskSpec(QUEUE, one.encode(), type="interrupted_run") for one in payloads]
        return [task.task_id for task in self._client.tasks.submit_many(specs)]

    def _arrivals(self, worker: Child) -> tuple[list[float], int]:
        """Return when each run reached its long call, and the worker's peak memory until then."""
        path, sizes = self._folder / ARRIVALS, []

        def all_arrived() -> bool:
            arrived = len(_times(path))
            sizes.append(_family_bytes(worker.pid))
            return arrived == len(self._runs)

        worker.wait_until(all_arrived, "taking the runs", _PATIENCE_S)
        times_s = _times(path)
        return [times_s[run] for run in self._runs], max(sizes)

    def _expiries_s(self) -> list[float]:
        """Return when the lease of each run expires, at the latest with the worker's session."""
        now_s = time.monotonic()
        session = min(self._client.sessions.list("worker"), key=lambda one: one.session_id)
        tasks = self._client.tasks.list(queue=QUEUE, limit=len(self._runs))
        return [now_s + min(session.remaining_ms, one.lease_remaining_ms) / 1_000 for one in tasks]

    def _finish(self, ids: Sequence[str]) -> None:
        (self._folder / FINISH).touch()
        tasks = self._client.tasks.wait(ids, timeout_ms=int(_PATIENCE_S * 1_000))
        for run, task in zip(self._runs, tasks, strict=True):
            if (task.state, task.lost_leases) != (TaskState.COMPLETED, 1):
                raise BenchError(f"{run} is {task.state.name} after {task.lost_leases} lost leases")
            if json.loads(task.result) != reply(run, 0, STEP_BYTES):
                raise BenchError(f"{run} returned a wrong result")


def _times(path: Path) -> dict[str, float]:
    lines = path.read_text("ascii").split("\n")[:-1]
    return {run: float(at_s) for run, at_s in map(str.split, lines)}


def _family_bytes(pid: int) -> int:
    children = psutil.Process(pid).children(recursive=True)
    if len(children) > _MAX_PROCESSES:
        raise BenchError(f"the worker started {len(children)} processes")
    total = anonymous_bytes(pid)
    for child in children:
        with suppress(psutil.NoSuchProcess):
            total += anonymous_bytes(child.pid)
    return total


SCENARIO = Scenario(
    NAME,
    "Time until a spare worker has resumed all runs of a lost one",
    "last_s",
    "s",
    ("first_s", "outage_s", "spare_cpu_s", "spare_mb", "of_usual"),
    (Point(NAME, _measure, frozenset({"agent_run"}), own=True, only=frozenset({"coord"})),),
    higher_is_better=False,
)
