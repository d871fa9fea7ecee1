"""A stale read from stock PySyncObj, whose leader is cut off from its peers but not from clients.

The old leader believes that it leads for half a minute (`leaderFallbackTimeout`) and answers reads
from its own state, while the other nodes elect a new leader and continue. The trial writes through
the new leader and then reads from the old one, so every history ends with a stale read.
"""

from __future__ import annotations

import asyncio
import random
import tempfile
from pathlib import Path

from chaos.checkers import CHECKERS
from chaos.checkers.result import CheckBounds, CheckResult
from chaos.histories.history import HistoryEvent
from chaos.histories.recorder import Process, Recorder
from chaos.nemeses.network import both_ways
from chaos.stock.client import StockClient
from chaos.stock.cluster import StockCluster
from chaos.testbed.cluster import ClusterError
from chaos.testbed.proxy import CLEAR, CUT

NODES, KEY = 3, "register"
CALL_MS, STEP_S, POLL_S = 10_000, 60.0, 0.05


async def try_stock(seed: int) -> CheckResult:
    """Return the checker's verdict on a history with a stale read."""
    return CHECKERS["register"](await record_stale_read(seed), CheckBounds())


async def record_stale_read(seed: int) -> list[HistoryEvent]:
    """Return a history whose last call is a stale read. Raises ClusterError."""
    recorder = Recorder()
    process = Process(recorder, "register", CALL_MS)
    with tempfile.TemporaryDirectory(prefix="chaos-stock-") as directory:
        cluster = StockCluster(Path(directory), NODES, seed=seed)

        def client_of(*node_ids: str) -> StockClient:
            return StockClient([cluster.address(n) for n in node_ids], random.Random(seed), CALL_MS)

        try:
            await cluster.up()
            async with asyncio.timeout(STEP_S):
                await _write(process, client_of(*cluster.node_ids), 1)
                old = await _isolate_leader(cluster)
                await _until_leader(cluster, other_than=old)
                majority = client_of(*(n for n in cluster.node_ids if n != old))
                await _write(process, majority, 2)
                await _read(process, client_of(old))
        except TimeoutError:
            raise ClusterError(f"stock PySyncObj made no progress in {STEP_S:.0f} s") from None
        finally:
            await cluster.down()
    return recorder.events


async def _until_leader(cluster: StockCluster, other_than: str | None = None) -> None:
    while await cluster.leader() in {other_than, None}:  # noqa: ASYNC110 - other processes
        await asyncio.sleep(POLL_S)


async def _isolate_leader(cluster: StockCluster) -> str:
    """Cut all links between nodes except those among the followers. Return the leader.

    The leader is determined while all links are cut, so that no election can replace it meanwhile.
    """
    every_link = both_ways(cluster.node_ids, cluster.node_ids)
    leader = None
    while leader is None:
        cluster.links.clear()
        await _until_leader(cluster)
        for link in every_link:
            cluster.links.between(*link).set(CUT)
        leader = await cluster.leader()
    for link in every_link:
        if leader not in link:
            cluster.links.between(*link).set(CLEAR)
    return leader


async def _write(process: Process, client: StockClient, value: int) -> None:
    """Write until a write is acknowledged. The history also has those with unknown outcomes."""

    async def put() -> int:
        await client.put(KEY, str(value))
        return value

    while await process.call("write", KEY, value, put) is None:  # noqa: ASYNC110 - backoff
        await asyncio.sleep(POLL_S)


async def _read(process: Process, client: StockClient) -> None:
    async def get() -> int | None:
        found = await client.get(KEY)
        return None if found is None else int(found.value)

    await process.call("read", KEY, None, get, read_only=True)
