"""The output of many tasks at once: the time from emit to reader, and the processor time."""

from __future__ import annotations

import dataclasses
import json
import sys
import time
from collections.abc import Mapping

from bench.clients.streams_process import Plan
from bench.harness.bench import Bench, Metrics, client
from bench.harness.workspace import cpu_seconds
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System

PROCESS = [sys.executable, "-m", "bench.clients.streams_process"]
PER_SECOND = 10.0  # chunks of each task
TIMEOUT_S = 120.0


def row(tasks: int) -> str:
    return f"{tasks:,} tasks, {PER_SECOND:.0f} chunks/s each"


def _streams(bench: Bench, system: System) -> Mapping[str, Metrics]:
    timing = bench.timing
    seconds = timing.warmup_s + timing.duration_s
    plan = Plan(
        system.connect()["endpoints"],
        bench.job(system, "streams").name,
        timing.streams,
        PER_SECOND,
        seconds,
        timing.warmup_s,
    )
    with (
        client(PROCESS, bench.directory / f"{plan.queue}-agents.log") as agents,
        client(PROCESS, bench.directory / f"{plan.queue}-readers.log") as readers,
    ):
        agents.send(json.dumps(dataclasses.asdict(plan)))
        task_ids = agents.expect("holds", TIMEOUT_S)
        readers.send(json.dumps(dataclasses.asdict(plan) | {"task_ids": task_ids}))
        readers.expect("reads", TIMEOUT_S)
        before, start = _cpu(system, agents.pid, readers.pid), time.monotonic()
        agents.send("begin")
        emitted = agents.expect("emitted", TIMEOUT_S)
        passed_s = time.monotonic() - start
        after = _cpu(system, agents.pid, readers.pid)
        found: Metrics = readers.expect("read", TIMEOUT_S)
    cores = [(end - begin) / passed_s for begin, end in zip(before, after, strict=True)]
    used = {"server_cores": cores[0], "client_cores": cores[1] + cores[2]}
    return {row(plan.tasks): found | used | {"per_second": emitted / passed_s}}


def _cpu(system: System, *clients: int) -> list[float]:
    return [cpu_seconds(system.pids()), *(cpu_seconds([pid]) for pid in clients)]


SCENARIO = Scenario(
    "streams",
    "Output of running tasks: time from emit to reader",
    "p99_ms",
    "ms",
    ("p50_ms", "per_second", "missing", "server_cores", "client_cores"),
    (Point("streams", _streams, frozenset({"hold"}), only=frozenset({"coord"})),),
    higher_is_better=False,
)
