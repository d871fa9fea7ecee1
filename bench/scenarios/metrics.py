"""The task cycle on a cluster whose metrics are scraped, and on one without an HTTP port."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from statistics import fmean
from threading import Event
from typing import Final
from urllib.parse import urlsplit

from bench.errors import BenchError
from bench.harness.bench import Bench, Metrics
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System
from bench.systems.coord import CoordSystem
from coord.client import TaskSpec
from coord.client.sync import Client

NAME: Final = "metrics"
QUEUES: Final = 100
ROW: Final = f"1 task a call, 64 callers, {QUEUES} queues, scraped every 5 s"
_INTERVAL_S: Final = 5.0
_PAIRS: Final = 3


def _scrape(url: str) -> float:
    """Return how many milliseconds a scrape took."""
    began, parts = time.monotonic(), urlsplit(url)
    with closing(HTTPConnection(parts.netloc, timeout=30)) as connection:
        connection.request("GET", parts.path)
        response = connection.getresponse()
        response.read()
    if response.status != 200:
        raise BenchError(f"{url} returned status {response.status}")
    return (time.monotonic() - began) * 1000


@contextmanager
def _scraping(system: CoordSystem, times_ms: list[float]) -> Iterator[None]:
    """Scrape all nodes at the interval, and record how long the slowest took each time."""
    urls, done = list(system.cluster.metrics_urls.values()), Event()

    def repeat() -> None:
        due = time.monotonic()
        while not done.wait(max(0.0, due - time.monotonic())):
            times_ms.append(max(map(_scrape, urls), default=0.0))
            due += _INTERVAL_S

    with ThreadPoolExecutor(1) as pool:
        scrapes = pool.submit(repeat)
        try:
            yield
        finally:
            done.set()
        scrapes.result()


def _both(bench: Bench, _: System) -> Mapping[str, Metrics]:
    """Run two clusters side by side, and load one at a time. The order alternates, so that a
    machine that changes favours neither."""
    plain, scraped = CoordSystem(), CoordSystem(metrics=True)
    runs: dict[CoordSystem, list[Metrics]] = {plain: [], scraped: []}
    times_ms: list[float] = []
    with ExitStack() as stack:
        for system in runs:
            stack.enter_context(bench.fresh(system))
            with Client(system.cluster.endpoints) as client:
                client.tasks.submit_many([TaskSpec(queue=f"other-{n}") for n in range(QUEUES)])
        for system in [plain, scraped, scraped, plain] * _PAIRS:
            with _scraping(system, times_ms if system is scraped else []):
                runs[system].append(bench.run(system, bench.job(system, "cycle", callers=64)))
    without, per_second = (fmean(one["per_second"] for one in runs[system]) for system in runs)
    figures = {"per_second": per_second, "scrape_ms": fmean(times_ms)}
    return {ROW: runs[scraped][0] | figures | {"of_plain": per_second / without if without else 0}}


SCENARIO = Scenario(
    NAME,
    "Task cycle while Prometheus metrics are scraped",
    "per_second",
    "tasks/s",
    ("of_plain", "scrape_ms", "p99_ms", "pause_ms"),
    (Point(NAME, _both, frozenset(), own=True, only=frozenset({"coord"}), once=True),),
)
