"""Load reports, `--slots auto` and `--exit-when-idle`."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from typer.testing import CliRunner

from agentnode import Registry
from agentnode.cli import app
from agentnode.config import WorkerConfig
from agentnode.process.idle import stop_when_idle
from agentnode.runners.in_process import RegistryRunner
from agentnode.worker.load.meter import Meter, Usage
from agentnode.worker.load.monitor import LoadMonitor
from agentnode.worker.load.tuner import SlotTuner
from agentnode.worker.worker import Worker
from coord.cli.tasks.worker import load_text
from coord.client import Client, WorkerLoad
from coord.node.codec.sessions import SessionKind
from coord.node.rpc.services.context import Backend
from coord.node.runtime.worker_loads import WorkerLoads
from coord.pb import session_pb2
from tests.support.agent_processes import HANDLERS, agent
from tests.support.dashboard import dashboard
from tests.support.rpc import local_node
from tests.support.virtual_time import on_virtual_time
from tests.support.waiting import eventually

MIB = 1 << 20
LIGHT = Usage(0.05, 0.05, 2, 100 * MIB, 1_000 * MIB)
FULL = LIGHT._replace(memory_bytes=850 * MIB)
registry = Registry()


@registry.task()
async def nap(payload: float) -> None:
    await asyncio.sleep(payload)


@asynccontextmanager
async def working(address: str) -> AsyncIterator[tuple[Client, Worker, LoadMonitor]]:
    async with Client(address, kind="worker", queues=["q"]) as client:
        worker = Worker(client, RegistryRunner(registry), WorkerConfig(("q",), drain_timeout_ms=0))
        running = asyncio.create_task(worker.run())
        await eventually(lambda: worker.is_connected)
        try:
            yield client, worker, LoadMonitor(client, worker, auto_slots=True)
        finally:
            worker.stop()
            await running


@pytest.mark.parametrize(
    ("load", "least", "most", "cause"),
    [
        (lambda n: (LIGHT, 0), 1_000, 1_000, ""),
        (lambda n: (LIGHT._replace(capacity_cores=0.05), 0), 1_000, 1_000, ""),  # a busy neighbor
        (lambda n: (Usage(n / 100, n / 100), 0), 80, 85, "cpu"),
        (lambda n: (Usage(0, min(n, 4), 4), 0), 4, 4, "cpu"),
        (lambda n: (Usage(n / 100, n / 100, 0.5), 0), 40, 42, "cpu"),
        (lambda n: (LIGHT._replace(memory_bytes=(100 + 300 * n) * MIB), 0), 2, 2, "memory"),
        (lambda n: (LIGHT, n / 100), 8, 9, "loop_lag"),
    ],
)
def test_slots_settle_below_the_capacity(load, least: int, most: int, cause: str) -> None:
    tuner = SlotTuner()
    tuner.update(*load(0), 0)
    for _ in range(40):
        tuner.update(*load(tuner.slots), tuner.slots)
        assert tuner.slots <= most
    assert tuner.slots >= least
    assert tuner.limited_by == cause
    for _ in range(60):
        tuner.update(LIGHT, 1.0, tuner.slots)
    assert tuner.slots == 1


def test_one_quiet_period_after_an_overload_adds_few_slots() -> None:
    tuner = SlotTuner()
    tuner.slots = 100
    tuner.update(LIGHT, 0.2, 100)
    tuner.update(LIGHT, 0, 90)
    assert 90 < tuner.slots < 95


@pytest.mark.skipif(not hasattr(os, "sched_getaffinity"), reason="needs Linux")
@pytest.mark.parametrize("version", [1, 2])
def test_the_limits_of_a_container_count(tmp_path: Path, version: int) -> None:
    def write(seconds: int) -> None:
        ticks, pages = seconds * os.sysconf("SC_CLK_TCK"), 50 * MIB // os.sysconf("SC_PAGE_SIZE")
        files: dict[str, object] = {
            "proc/meminfo": "MemTotal: 9000000 kB\nMemAvailable: 8000000 kB",
            "proc/stat": f"cpu{min(os.sched_getaffinity(0))} 0 0 0 {ticks} 0",
            "proc/self/cgroup": "0::/pod/a" if version == 2 else "2:memory:/a\n1:cpu,cpuacct:/a",
        }
        for pid, parent in (os.getpid(), 0), (9_000_001, os.getpid()), (9_000_002, 0):
            status = ["S", parent, *[0] * 9, ticks // 10, *[0] * 9, pages]
            files[f"proc/{pid}/stat"] = f"{pid} (a) b) {' '.join(map(str, status))}"
        groups = {
            "pod/a/cpu.max": "max 100000",
            "pod/cpu.max": "50000 100000",
            "pod/cpu.stat": f"usage_usec {seconds * 300_000}",
            "pod/memory.max": 1_000 * MIB,
            "pod/memory.current": 600 * MIB,
            "pod/memory.stat": f"anon 1\ninactive_file {50 * MIB}\nactive_file {150 * MIB}",
            "cpu/cpu.cfs_quota_us": 50_000,
            "cpu/cpu.cfs_period_us": 100_000,
            "cpuacct/cpuacct.usage": seconds * 300_000_000,
            "memory/memory.limit_in_bytes": 1_000 * MIB,
            "memory/memory.usage_in_bytes": 600 * MIB,
            "memory/memory.stat": f"total_inactive_file {50 * MIB}\ntotal_active_file {150 * MIB}",
        }
        for name, text in (files | {f"sys/fs/cgroup/{k}": v for k, v in groups.items()}).items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(f"{text}\n")

    assert Meter(0, tmp_path).measure(1)[2:] == (0, 0, 0)
    write(10)
    meter = Meter(10, tmp_path)
    write(20)
    assert meter.measure(20)[1:] == pytest.approx((0.2, 0.4, 100 * MIB, 600 * MIB))


def test_reports_expire_and_hold_no_free_text() -> None:
    loads = WorkerLoads()
    loads.store(1, session_pb2.WorkerLoad(slots=3, limited_by="x" * 999), 0, 100)
    assert loads.get(1, 100) == session_pb2.WorkerLoad(slots=3)
    assert loads.get(1, 101) is None


@on_virtual_time
async def test_reports_add_nothing_to_the_log(monkeypatch: pytest.MonkeyPatch) -> None:
    logged, submit = [], Backend.submit

    def note(self, kind, call, *rest, **options):
        logged.append((kind, call.raw))
        return submit(self, kind, call, *rest, **options)

    async def one_minute(*, reports: bool) -> list[object]:
        async with local_node() as node, working(node.address) as (client, _, monitor):
            await asyncio.sleep(1)
            logged.clear()
            for _ in range(60):
                if reports:
                    monitor.record(LIGHT, 0.007)
                await asyncio.sleep(1)
            (info,) = await client.workers.list()
            load = WorkerLoad(50, 2_000, 100 * MIB, 1_000 * MIB, 7, 1)
            assert info.load == (load if reports else None)
            assert logged[0][0] == SessionKind.KEEP_ALIVE
            return list(logged)

    monkeypatch.setattr(Backend, "submit", note)
    assert await one_minute(reports=True) == await one_minute(reports=False)


@on_virtual_time
async def test_slots_follow_the_load_and_explain_says_so() -> None:
    async with local_node() as node, working(node.address) as (client, worker, monitor):

        async def periods(count: int, usage: Usage) -> None:
            for _ in range(count):
                await asyncio.sleep(0.5)
                monitor.record(usage, 0)

        tasks = [await client.tasks.submit("q", b"30", type="nap") for _ in range(10)]
        await periods(4, LIGHT)
        await periods(20, FULL)
        assert worker.running == (await client.queues.stats("q")).slots == 8
        why = await client.tasks.explain(tasks[-1].task_id)
        assert "WORKERS_AT_CAPACITY" in why.reasons
        found = await client.workers.explain(client.session_id)
        assert "at capacity, limited by memory" in found.summary
        assert "850 of 1000 MiB, event-loop lag 0 ms, 8 automatic slots" in load_text(found.load)
        await periods(2, LIGHT)
        assert worker.running == 10
        await periods(100, LIGHT)
        assert [(await client.tasks.get(one.task_id)).attempt for one in tasks] == [1] * 10
        # The node must no longer fill the slots that it was offered before.
        for _ in range(5):
            await client.tasks.submit("q", b"30", type="nap")
        await asyncio.sleep(5)
        assert worker.running == 1


@pytest.mark.slow
async def test_the_dashboard_shows_the_load() -> None:
    async with (
        dashboard() as web,
        working(web.cluster.client.endpoints[0]) as (client, worker, monitor),
    ):
        await client.tasks.submit("q", b"300", type="nap")
        await eventually(lambda: worker.running)
        monitor.record(FULL, 0.007)
        client.report_stuck([])  # renews the session now
        while (await client.workers.list())[0].load is None:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        assert "at capacity" in (listed := (await web.get("workers")).text)
        assert "lag 7 ms" in listed
        page = await web.get("worker", id=client.session_id)
        assert "Limited by memory CPU 0.05 cores used, 1.95 free Memory 8" in page.text


@on_virtual_time
async def test_idle_time_counts_from_the_end_of_the_last_task() -> None:
    async with local_node() as node, working(node.address) as (client, worker, _):
        idle = asyncio.create_task(stop_when_idle(worker, 10_000))
        for nap_s in 25, 0, 0:
            await client.tasks.submit("q", b"%d" % nap_s, type="nap")
            await asyncio.sleep(nap_s + 9)
            assert not idle.done()
        await asyncio.sleep(2)
        assert idle.done()


@on_virtual_time
async def test_a_worker_that_never_gets_a_task_exits_despite_a_delayed_one() -> None:
    async with local_node() as node, working(node.address) as (client, worker, _):
        await client.tasks.submit("q", b"0", type="nap", delay_ms=60_000)
        idle = asyncio.create_task(stop_when_idle(worker, 10_000))
        await asyncio.sleep(11)
        assert idle.done()


@pytest.mark.parametrize(
    ("options", "message"),
    [("--slots many", "an integer or auto"), ("--exit-when-idle 30", "a duration such as 30s")],
)
def test_invalid_options_are_explained(options: str, message: str) -> None:
    result = CliRunner().invoke(app, f"run missing.py --endpoints 127.0.0.1:1 {options}")
    assert result.exit_code == 2
    assert message in result.output


@pytest.mark.long
async def test_real_processes_grow_report_and_exit(tmp_path: Path) -> None:
    (tmp_path / "tasks.py").write_text(HANDLERS)
    options = "run tasks.py --queues q --slots auto --processes 2 --exit-when-idle 3s --endpoints"
    async with local_node() as node, Client(node.address) as client:
        for _ in range(6):
            await client.tasks.submit("q", b'{"folder": "."}', type="step")
        async with agent(tmp_path, *options.split(), node.address) as process:
            await eventually(lambda: len(list(tmp_path.glob("started-*"))) == 6)
            while not any(one.slots > 1 for one in await client.workers.list()):  # noqa: ASYNC110
                await asyncio.sleep(0.2)
            (tmp_path / "go").touch()
            assert await process.wait(60) == 0
            assert process.log.count("because the worker is idle") == 2
