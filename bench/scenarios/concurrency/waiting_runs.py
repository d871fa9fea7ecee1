"""Ten-step runs that wait for a signal: their memory, a restart of all nodes, and waking one."""

from __future__ import annotations

import json
import statistics
import time
from collections.abc import Mapping

from bench.apps.agent_work import QUEUE, STEPS
from bench.errors import BenchError
from bench.harness.bench import Bench, Metrics
from bench.harness.workspace import anonymous_bytes, disk_bytes, need_disk, need_memory
from bench.scenarios.base import Point, Scenario
from bench.sustained.memory import MB
from bench.systems.base import System
from bench.systems.coord import CoordSystem
from coord.client import TaskSpec, TaskState
from coord.client.sync import Client

NAME = "waiting-runs"
_SIZES = (400, 2_000)  # of alternate outcomes
# More runs than this use one node and smaller outcomes, so that a million fit into 20 GB of disk.
_MOST_REPLICATED = 100_000
_SMALL_SIZES = (300, 1_100)
_NODE_BYTES = 700 * MB  # of memory and of disk, apart from the runs
_RUN_BYTES = 10_000  # of memory, if nothing is sealed
_DISK_FACTOR = 2.7  # the disk quota leaves space for a copy
_BATCH = 250
_WAKES = 20
_STALL_S = 120.0
_RESTART_MS = 1_800_000


def _measure(bench: Bench, system: System) -> Mapping[str, Metrics]:
    assert isinstance(system, CoordSystem)
    runs, own, sizes = bench.timing.waiting_runs, system.another(), _SIZES
    if runs > _MOST_REPLICATED:
        own.nodes, sizes = 1, _SMALL_SIZES
    outcome_bytes = runs * STEPS * statistics.mean(sizes)
    need_memory(own.nodes * (_NODE_BYTES + runs * _RUN_BYTES))
    need_disk(bench.directory, own.nodes * (_NODE_BYTES + _DISK_FACTOR * outcome_bytes))
    with bench.fresh(own):
        memory, sample = [], []
        for half in range(runs // 2), range(runs // 2, runs):
            with own.agent_worker(bench.new_directory("worker")), _connect(own) as client:
                sample += _fill(client, half, sizes)
            time.sleep(bench.timing.waiting_s)
            memory.append(max(map(anonymous_bytes, own.pids())))
        found = {
            "memory_mb": memory[1] / MB,
            "bytes_per_run": (memory[1] - memory[0]) / len(half),
            "disk_mb": disk_bytes(own.cluster.directory) / own.nodes / MB,
            "restart_s": _restart(own, runs),
        }
        with own.agent_worker(bench.new_directory("worker")), _connect(own) as client:
            wakes = [_wake_ms(client, one) for one in sample[:: max(1, len(sample) // _WAKES)]]
    label = f"{runs:,} runs, {sizes[0]} and {sizes[1]:,} bytes, {own.nodes}-node cluster"
    # The first wake includes the start of the worker.
    return {label: found | {"wake_ms": statistics.median(wakes[1:] or wakes)}}


def _connect(system: CoordSystem) -> Client:
    return Client(system.cluster.endpoints, timeout_ms=round(_STALL_S * 1_000))


def _fill(client: Client, numbers: range, sizes: tuple[int, int]) -> list[str]:
    """Submit runs, wait until all are suspended, and return the IDs of some."""
    sample = []
    for first in numbers[::_BATCH]:
        batch = range(first, min(first + _BATCH, numbers.stop))
        payloads = [json.dumps({"run": str(one), "sizes": sizes}).encode() for one in batch]
        specs = [TaskSpec(QUEUE, one, type="waiting_run") for one in payloads]
        sample += [one.task_id for one in client.tasks.submit_many(specs)[:2]]
        _wait_until_suspended(client, first)
    _wait_until_suspended(client, numbers.stop)
    return sample


def _wait_until_suspended(client: Client, runs: int) -> None:
    deadline = time.monotonic() + _STALL_S
    while runs and (waiting := client.queues.get(QUEUE).suspended) < runs:
        if time.monotonic() > deadline:
            raise BenchError(f"only {waiting:,} of {runs:,} runs were suspended")
        time.sleep(0.1)


def _restart(system: CoordSystem, runs: int) -> float:
    """Kill all nodes, and return the seconds from their start until a read sees every run."""
    for node in system.cluster.node_ids:
        system.cluster.kill(node)
    began = time.monotonic()
    system.cluster.start(timeout_ms=_RESTART_MS)
    with _connect(system) as client:
        _wait_until_suspended(client, runs)
        return time.monotonic() - began


def _wake_ms(client: Client, task_id: str) -> float:
    """Return the time from a signal until the run has replayed its journal and completed."""
    began = time.monotonic()
    client.tasks.signal(task_id, "resume")
    client.tasks.wait([task_id], timeout_ms=round(_STALL_S * 1_000))
    elapsed_s = time.monotonic() - began
    if client.tasks.get(task_id).state is not TaskState.COMPLETED:
        raise BenchError(f"run {task_id} did not complete after its signal")
    return elapsed_s * 1_000


SCENARIO = Scenario(
    NAME,
    "Ten-step runs that wait for a signal: anonymous memory of the largest node",
    "memory_mb",
    "MB",
    ("bytes_per_run", "disk_mb", "restart_s", "wake_ms"),
    (Point(NAME, _measure, frozenset(), own=True, only=frozenset({"coord"}), once=True),),
    higher_is_better=False,
)
