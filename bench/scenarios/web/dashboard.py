"""The dashboard on a large state: how long its pages take, and what open tabs cost the cluster.

`coord web` runs as its own process on the same cores, so its CPU time counts as a cost too. A tab
is what the page's script does: it fetches the page again after each refresh interval."""

from __future__ import annotations

import asyncio
import json
import re
import socket
import statistics
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, nullcontext
from http.client import HTTPConnection
from threading import Event
from typing import Final

import grpc

from bench.errors import BenchError
from bench.harness.bench import Bench, Metrics
from bench.harness.workspace import Child, cpu_seconds
from bench.scenarios.base import Point, Scenario
from bench.state import scenarios as state
from bench.state.load import caller, fill
from bench.systems.base import System
from bench.systems.coord import CoordSystem
from bench.systems.probed import ProbedSystem
from coord.client import Client, CoordError, TaskSpec
from coord.workflow.builder import WorkflowBuilder

NAME: Final = "dashboard"
MAP_ITEMS: Final = 10_000
TABS: Final = (
    *("overview", "overview", "runs", "workflow", "task"),
    *("queues", "queue", "workers", "approvals", "limits"),
)
_LOADS: Final = 3  # of each page
_ROWS: Final = 60  # limits, locks, approvals and key versions: more than a page shows
_WINDOWS: Final = (False, True, True, False) * 3  # with tabs or without; the order cancels drift
_FIRST_REFRESH_S: Final = 3.0
_LOAD_SHARE: Final = 30  # as in live.js: after a slow load, a tab waits longer
_MAX_WAIT_MS: Final = 10_000
_DAY_MS: Final = 86_400_000
_REFRESH: Final = re.compile(r'data-refresh-ms="(\d+)"')


def rows(tasks: int) -> tuple[str, str]:
    """Return the labels of the slowest page and of the open tabs."""
    return f"{tasks:,} tasks: the slowest page", f"{tasks:,} tasks: {len(TABS)} open tabs"


async def _fill(system: ProbedSystem, tasks: int) -> dict[str, str]:
    """Create the state, and return the path of each page."""
    async with caller(system.probed.leader().client) as calls:
        await fill(calls, state.PENDING, tasks, state.PAYLOAD_BYTES)
    async with Client(
        system.probed.endpoints,
        kind="worker",
        queues=[state.PENDING, "map"],
        slots=1_000,
        session_ttl_ms=_DAY_MS,
        timeout_ms=60_000,
        end_session=False,
    ) as client:
        last = await client.tasks.submit_many([TaskSpec(state.PENDING)])
        await _start_map(client, min(MAP_ITEMS, tasks))
        asking = WorkflowBuilder("approval")
        asking.approve("ok", question="Continue?")
        for number in range(_ROWS):
            await asyncio.gather(
                client.workflows.start(asking.build(), workflow_id=f"ask-{number}"),
                client.limits.set(f"limit-{number}", slots=8),
                client.locks.acquire(f"lock-{number}"),
                client.kv.put(f"key-{number}", "value"),
                client.kv.put("key", json.dumps({"version": number})),
            )
        worker = client.session_id
    lists = ("runs", "approvals", "queues", "limits", "workers", "locks", "keys", "audit")
    return {
        "overview": "/",
        **{page: f"/{page}" for page in lists},
        "runs of one queue": f"/runs?kind=tasks&queue={state.PENDING}&state=ready",
        "runs, no match": "/runs?kind=tasks&state=dead",
        "runs, workflows": "/runs?kind=workflows",
        "task": f"/task?id={last[0].task_id}",
        "workflow": "/workflow?id=map",
        "approval": "/approval?workflow=ask-0&node=ok",
        "queue": f"/queue?name={state.PENDING}",
        "limit": "/limit?name=limit-0",
        "worker": f"/worker?id={worker}",
        "lock": "/lock?name=lock-0",
        "key": "/key?name=key",
    }


async def _start_map(client: Client, items: int) -> None:
    """Start a map, complete half of its items, and leave some running."""
    nodes = {"work": {"queue": "map", "map": {"over": {"input": "items"}, "window": 1_000}}}
    given = json.dumps({"items": list(range(items))}).encode()
    await client.workflows.start({"name": "map", "nodes": nodes}, given, workflow_id="map")
    done = 0
    while True:
        claimed = await client.tasks.claim(
            ["map"], max_tasks=min(500, items // 4), lease_ttl_ms=_DAY_MS, wait_ms=30_000
        )
        if not claimed:
            raise BenchError("the map has stalled")
        if done >= items // 2:
            return
        done += len(await client.tasks.complete_many([(one, b"1") for one in claimed]))


@contextmanager
def _web(bench: Bench, endpoints: str) -> Iterator[tuple[Child, int]]:
    """Run `coord web`, and yield it with its port."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    argv = [sys.executable, "-m", "coord.cli", "web", "--endpoints", endpoints]
    child = Child([*argv, "--listen", f"127.0.0.1:{port}"], bench.new_directory("web") / "log")

    def listens() -> bool:
        with socket.socket() as attempt:
            return attempt.connect_ex(("127.0.0.1", port)) == 0

    try:
        child.wait_until(listens, "starting")
        yield child, port
    finally:
        child.stop()


def _load(port: int, path: str) -> tuple[float, str]:
    """Return the milliseconds that a page takes, and its text."""
    began = time.perf_counter()
    with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        text = response.read().decode()
    if response.status != 200:
        raise BenchError(f"{path} answered with status {response.status}")
    return (time.perf_counter() - began) * 1_000, text


def _page(port: int, path: str) -> Metrics:
    times, texts = zip(*(_load(port, path) for _ in range(_LOADS)), strict=True)
    return {"max_ms": max(times), "p50_ms": statistics.median(times), "kb": len(texts[0]) / 1_000}


@contextmanager
def _open_tabs(port: int, paths: Sequence[str], times: list[float]) -> Iterator[None]:
    """Keep pages open, and add the milliseconds of each refresh to `times`."""
    closed = Event()

    def keep_open(number: int) -> None:
        wait_s = _FIRST_REFRESH_S * number / len(paths)  # they were not opened at the same moment
        while not closed.wait(wait_s):
            took_ms, text = _load(port, paths[number])
            times.append(took_ms)
            refresh = _REFRESH.search(text)
            if refresh is None or not int(refresh[1]):
                raise BenchError(f"{paths[number]} does not refresh")
            wait_s = max(int(refresh[1]), min(_LOAD_SHARE * took_ms, _MAX_WAIT_MS)) / 1_000

    with ThreadPoolExecutor(len(paths)) as pool:
        tabs = [pool.submit(keep_open, number) for number in range(len(paths))]
        try:
            yield
        finally:
            closed.set()
        for tab in tabs:
            tab.result()


def _tabs(bench: Bench, system: System, web: Child, port: int, paths: Sequence[str]) -> Metrics:
    """Measure the CPU time of the tabs on an idle cluster, then their effect on the task cycle."""
    times: list[float] = []
    with _open_tabs(port, paths, times):
        nodes, own = cpu_seconds(system.pids()), cpu_seconds([web.pid])
        time.sleep(bench.timing.duration_s * 2)
        nodes, own = cpu_seconds(system.pids()) - nodes, cpu_seconds([web.pid]) - own
    rates: dict[bool, list[float]] = {False: [], True: []}
    for is_open in _WINDOWS:
        with _open_tabs(port, paths, times) if is_open else nullcontext():
            outcome, _ = bench.watch(system, bench.job(system, "cycle", callers=64))
        rates[is_open].append(outcome.per_second)
    return {
        "max_ms": max(times),
        "p50_ms": statistics.median(times),
        "of_throughput": statistics.mean(rates[True]) / statistics.mean(rates[False]),
        "server_cores": nodes / bench.timing.duration_s / 2,
        "web_cores": own / bench.timing.duration_s / 2,
    }


def _measure(bench: Bench, system: System) -> Mapping[str, Metrics]:
    assert isinstance(system, CoordSystem)
    tasks = bench.timing.state_tasks
    with bench.fresh(ProbedSystem(system.nodes, state.NO_SNAPSHOTS)) as own:
        assert isinstance(own, ProbedSystem)
        try:
            paths = asyncio.run(_fill(own, tasks))
            bench.settle(own)
            with _web(bench, own.probed.endpoints) as (web, port):
                pages = {page: _page(port, path) for page, path in paths.items()}
                tabs = _tabs(bench, own, web, port, [paths[page] for page in TABS])
        except (OSError, CoordError, grpc.RpcError) as error:
            raise BenchError(str(error)) from error
    slowest = max(pages.values(), key=lambda one: one["max_ms"])
    return pages | dict(zip(rows(tasks), (slowest, tabs), strict=True))


SCENARIO = Scenario(
    NAME,
    "Dashboard pages on a large state, and the cost of open tabs",
    "max_ms",
    "ms",
    ("p50_ms", "kb", "of_throughput", "server_cores", "web_cores"),
    (Point(NAME, _measure, frozenset({"fill"}), own=True, only=frozenset({"coord"}), once=True),),
    higher_is_better=False,
)
