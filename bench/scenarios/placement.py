"""The cost of placing tasks on workers with labels and resources.

This needs no cluster: it applies log entries to its own state machine, as `bounds` does.
"""

from __future__ import annotations

from collections.abc import Mapping
from statistics import median

from bench.bounds.claims import Claims
from bench.bounds.orders import Fleet, place_orders
from bench.harness.bench import Bench, Metrics
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System
from coord.pb.scheduling_pb2 import LABEL_OP_EQUAL, Needs, Requirement

WORKERS = 1_000
GPUS = 8
ZONES = ("a", "b", "c", "d")
NEEDED = (1, 2)  # of the GPUs of a worker
MOST_TASKS = 100_000
CLAIMS = 2_000
PER_CLAIM = (1, 10)


def _placement(bench: Bench, system: System) -> Mapping[str, Metrics]:
    tasks = min(bench.timing.state_tasks, MOST_TASKS)
    found: dict[str, Metrics] = {}
    for each in PER_CLAIM:
        without = _us_each([Needs()] * tasks, each)
        needed = _us_each([_needs(number) for number in range(tasks)], each)
        label = f"{WORKERS:,} workers, {tasks:,} tasks, {each} a claim"
        found[f"{label}: tasks without needs"] = {"us_each": without}
        found[f"{label}: a zone and resources"] = {
            "us_each": needed,
            "times_slower": needed / without,
        }
    return found


def _orders(bench: Bench, system: System) -> Mapping[str, Metrics]:
    """100 million orders a day are 1,157 a second; this fleet could work on 1.6 million."""
    fleet = Fleet()
    placed = place_orders(fleet, min(bench.timing.state_tasks, MOST_TASKS))
    label = f"orders of {fleet.order_ms} ms and {fleet.order_mb} MB on {fleet.workers:,} workers"
    return {
        label: {
            "us_each": placed.us_each,
            "busy_percent": placed.busy_permille / 10,
            "longest_wait_ms": placed.longest_wait_ms,
        }
    }


def _needs(number: int) -> Needs:
    zone = ZONES[number % len(ZONES)]
    condition = Requirement(label="zone", op=LABEL_OP_EQUAL, values=[zone])
    gpus = NEEDED[number // len(ZONES) % len(NEEDED)]
    return Needs(requirements=[condition], resources={"gpu": gpus})


def _us_each(needs: list[Needs], each: int) -> float:
    """Return the median time of a claim in microseconds, for each of its tasks. A worker completes
    its tasks when its turn comes again, so all of them are always busy."""
    claims = Claims()
    workers = [
        claims.worker(labels={"zone": ZONES[number % len(ZONES)]}, resources={"gpu": GPUS})
        for number in range(WORKERS)
    ]
    claims.submit(needs)
    held: dict[int, list[tuple[str, int]]] = {}
    times = []
    for number in range(min(CLAIMS, len(needs) // each)):
        worker = workers[number % WORKERS]
        if worker in held:
            claims.complete(held[worker], worker)
        claimed = claims.claim(each, worker)
        held[worker] = list(claimed.tasks)
        if claimed.tasks:
            times.append(claimed.took_ms * 1_000 / len(claimed.tasks))
    return median(times)


SCENARIO = Scenario(
    "placement",
    "Processor time for each task that is placed on a worker: its claim decoded and applied",
    "us_each",
    "µs",
    ("times_slower", "busy_percent", "longest_wait_ms"),
    (
        Point("placement", _placement, frozenset(), own=True, only=frozenset({"coord"}), once=True),
        Point("placement", _orders, frozenset(), own=True, only=frozenset({"coord"}), once=True),
    ),
    higher_is_better=False,
)
