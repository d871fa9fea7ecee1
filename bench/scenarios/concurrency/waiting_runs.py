"""Ten-step runs that wait for a signal: their memory, a restart of all nodes, and waking one."""

from __future__ import annotations

import asyncio
import statistics
import time
from collections.abc import Mapping

from bench.apps.agent_work import QUEUE, STEPS
from bench.errors import BenchError
from bench.harness.bench import Bench, Metrics
from bench.harness.workspace import anonymous_bytes, disk_bytes, need_disk, need_memory
from bench.scenarios.base import Point, Scenario
from bench.scenarios.concurrency.waiting_copies import copy_run
from bench.scenarios.concurrency.waiting_fill import SIGNAL, Filler, run_spec
from bench.sustained.memory import MB
from bench.systems.base import System
from bench.systems.coord import CoordSystem
from coord.client import JournalEntry, TaskState
from coord.client.sync import Client

NAME = "waiting-runs"
_SYSTEMS = frozenset({"coord", "checkout"})
_SIZES = (400, 2_000)  # of alternate outcomes
# More runs than this use one node and smaller outcomes, and most of them are copied offline.
_MOST_REPLICATED = 100_000
_SMALL_SIZES = (250, 450)
_ORIGINALS = 10
_LIVE_SHARE = 0.01
# The fill is far faster than real arrivals. With the default delay, its peak of unsealed journals
# would determine the size of the process.
_SEAL_AFTER_MS = 500
_NODE_BYTES = 700 * MB  # of memory and of disk, apart from the runs
_RUN_BYTES = 10_000  # of memory, if nothing is sealed
_DISK_FACTOR = 4  # the values, the log and snapshots
_IDLE_BYTES = 100_000  # per second
_WAKES = 20
_STALL_S = 120.0
_LONGEST_S = 3_600  # for a restart or a snapshot


def _measure(bench: Bench, system: System) -> Mapping[str, Metrics]:
    assert isinstance(system, CoordSystem)
    runs, own, sizes = bench.timing.waiting_runs, system.another(), _SIZES
    if runs > _MOST_REPLICATED:
        own.nodes, sizes = 1, _SMALL_SIZES
    seals = own.name == CoordSystem.name  # another checkout may not have this setting
    if seals:
        own.settings |= {"seal_after_ms": _SEAL_AFTER_MS}
    outcome_bytes = runs * STEPS * statistics.mean(sizes)
    need_memory(own.nodes * (_NODE_BYTES + runs * _RUN_BYTES))
    need_disk(bench.directory, own.nodes * (_NODE_BYTES + _DISK_FACTOR * outcome_bytes))
    with bench.fresh(own):
        with own.agent_worker(bench.new_directory("worker")), _connect(own) as client:
            filler = Filler(own.cluster.endpoints, _real_journal(client, sizes), sizes, seals)
        if seals and runs > _MOST_REPLICATED:
            first, live = _ORIGINALS, runs - round(runs * _LIVE_SHARE)
        else:
            first = live = runs // 2
        sample = asyncio.run(filler.fill(range(first)))
        before = _idle_memory(own, bench.timing.waiting_s)
        if first < live:
            (node,) = own.cluster.node_ids
            own.cluster.stop(node)
            directory = own.cluster.data_directory(node)
            sample += copy_run(directory, sample[0], range(first, live), sizes)
            own.cluster.start(timeout_ms=_LONGEST_S * 1_000)
        sample += asyncio.run(filler.fill(range(live, runs)))
        memory = _idle_memory(own, bench.timing.waiting_s)
        found = {
            "memory_mb": memory / MB,
            "bytes_per_run": (memory - before) / (runs - first),
            "disk_mb": disk_bytes(own.cluster.directory) / own.nodes / MB,
            "restart_s": _restart(own, runs),
            "restarted_mb": max(map(anonymous_bytes, own.pids())) / MB,
        }
        with own.agent_worker(bench.new_directory("worker")), _connect(own) as client:
            wakes = [_wake_ms(client, one) for one in sample[:: max(1, len(sample) // _WAKES)]]
    label = f"{runs:,} runs, {sizes[0]} and {sizes[1]:,} bytes, {own.nodes}-node cluster"
    # The first wake includes the start of the worker.
    wakes = wakes[1:] or wakes
    return {label: found | {"wake_ms": statistics.median(wakes), "slowest_wake_ms": max(wakes)}}


def _connect(system: CoordSystem) -> Client:
    return Client(system.cluster.endpoints, timeout_ms=round(_STALL_S * 1_000))


def _real_journal(client: Client, sizes: tuple[int, int]) -> list[JournalEntry]:
    (task,) = client.tasks.submit_many([run_spec("model", sizes)])
    _wait_until_suspended(client, 1)
    _wake_ms(client, task.task_id)
    return client.journal.read(task.task_id)


def _idle_memory(system: CoordSystem, duration_s: float) -> int:
    """Return the memory of the largest node once no snapshot has been written for `duration_s`."""
    began = busy_at = time.monotonic()
    while time.monotonic() - busy_at < duration_s:
        before = disk_bytes(system.cluster.directory)
        time.sleep(1)
        if abs(disk_bytes(system.cluster.directory) - before) > _IDLE_BYTES:
            busy_at = time.monotonic()
        if busy_at - began > _LONGEST_S:
            raise BenchError(f"the nodes were still busy {_LONGEST_S:,} s after the last write")
    return max(map(anonymous_bytes, system.pids()))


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
    system.cluster.start(timeout_ms=_LONGEST_S * 1_000)
    with _connect(system) as client:
        _wait_until_suspended(client, runs)
        return time.monotonic() - began


def _wake_ms(client: Client, task_id: str) -> float:
    """Return the time from a signal until the run has replayed its journal and completed."""
    began = time.monotonic()
    client.tasks.signal(task_id, SIGNAL)
    client.tasks.wait([task_id], timeout_ms=round(_STALL_S * 1_000))
    elapsed_s = time.monotonic() - began
    if (task := client.tasks.get(task_id)).state is not TaskState.COMPLETED:
        raise BenchError(f"run {task_id} is {task.state.name} after its signal: {task.last_error}")
    if len(client.journal.read(task_id)) != STEPS + 2:  # the signal and the wait
        raise BenchError(f"run {task_id} executed steps instead of replaying them")
    return elapsed_s * 1_000


SCENARIO = Scenario(
    NAME,
    "Ten-step runs that wait for a signal: anonymous memory of the largest node",
    "memory_mb",
    "MB",
    ("bytes_per_run", "disk_mb", "restart_s", "restarted_mb", "wake_ms", "slowest_wake_ms"),
    (Point(NAME, _measure, frozenset(), own=True, only=_SYSTEMS, once=True),),
    higher_is_better=False,
)
