"""The cost of schedules that are not due: memory, and CPU time before and after a leader change."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Final

from bench.harness.bench import Bench, Metrics
from bench.harness.workspace import anonymous_bytes, cpu_seconds
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System
from bench.systems.coord import CoordSystem
from coord.client import Client, TaskSpec

NAME: Final = "idle-schedules"
_CALLERS: Final = 256
_ZONES: Final = ("UTC", "Europe/Berlin", "America/New_York", "Asia/Kolkata")


def row(count: int) -> str:
    return f"{count:,} cron schedules"


async def _fill(endpoints: list[str], wanted: range) -> None:
    """Store schedules with their own names and payloads, which are due in half a year."""
    month, numbers = (datetime.now(UTC).month + 5) % 12 + 1, iter(wanted)

    async def put_some(client: Client) -> None:
        for number in numbers:
            await client.schedules.put(
                f"digest-{number:07}",
                f"{number % 60} {number // 60 % 4} 1 {month} *",
                tz=_ZONES[number % len(_ZONES)],
                task=TaskSpec("digests", b'"user-%07d"' % number, type="send_digest"),
            )

    async with Client(endpoints, timeout_ms=60_000) as client:
        await asyncio.gather(*[put_some(client) for _ in range(_CALLERS)])


async def _change_leader(endpoints: list[str]) -> None:
    async with Client(endpoints) as client:
        await client.cluster.transfer_leader()


def _measure(bench: Bench, _: System) -> Mapping[str, Metrics]:
    """Memory is that of the node that grew most, so it includes its log and its caches. CPU time
    is what the schedules add to all three nodes, and the second figure includes the change."""
    count, seconds = 100 * bench.timing.watchers, bench.timing.duration_s
    # The state check that follows the writes would run for minutes, at 4% of a core on each node.
    system = CoordSystem(settings={"state_check_interval_ms": 0})
    with bench.fresh(system):
        endpoints, pids = list(system.cluster.endpoints), system.pids()

        def cpu_percent(*, change_leader: bool) -> float:
            before, began = cpu_seconds(pids), time.monotonic()
            if change_leader:
                asyncio.run(_change_leader(endpoints))
            time.sleep(seconds)
            return 100 * (cpu_seconds(pids) - before) / (time.monotonic() - began)

        # The first ones pay for buffers and caches that later ones share.
        asyncio.run(_fill(endpoints, range(count, count + _CALLERS)))
        bench.settle(system)
        empty = cpu_percent(change_leader=False), cpu_percent(change_leader=True)
        memory = [anonymous_bytes(pid) for pid in pids]
        asyncio.run(_fill(endpoints, range(count)))
        bench.settle(system)
        full = cpu_percent(change_leader=False), cpu_percent(change_leader=True)
        grown = max(anonymous_bytes(pid) - was for pid, was in zip(pids, memory, strict=True))
    return {
        row(count): {
            "bytes_each": grown / count,
            "cpu_percent": max(0.0, full[0] - empty[0]),
            "new_leader_cpu_percent": max(0.0, full[1] - empty[1]),
        }
    }


SCENARIO = Scenario(
    NAME,
    "Cost of idle schedules",
    "bytes_each",
    "bytes",
    ("cpu_percent", "new_leader_cpu_percent"),
    (Point(NAME, _measure, frozenset(), own=True, only=frozenset({"coord"}), once=True),),
    higher_is_better=False,
)
