"""The checks after the last fault is undone: the cluster must work again, nodes must agree, and
clients read the final state.

Verified here: a write succeeds within a bound after the heal. Every node answers again, and all
nodes have the same state at the same index. No node ended by itself.

Not verified: any speed beyond the bound, and whether nodes were right at an earlier index.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from dataclasses import dataclass, field

from chaos.histories.recorder import Recorder
from chaos.stores.ports import StoreClient
from chaos.testbed.cluster import ClusterUnderTest, Turnover, UnexpectedEnd
from chaos.workloads.base import Connect, Surroundings, Workload
from coord.client import Client, CoordError, NodeDigest

WRITE_WITHIN_S = 15.0
LEVEL_WITHIN_S = 60.0
FINISH_TIMEOUT_MS = 20_000


@dataclass(frozen=True, slots=True)
class CheckedAfter:
    """The findings after the heal.

    `write_after_heal_ms` is None if no write succeeded in time. `digests` are by node, at one
    applied index. `digest_complaint` is empty if all digests are there and equal.
    """

    healed_ns: int
    write_after_heal_ms: float | None
    digests: dict[str, str]
    digest_complaint: str
    unexpected_ends: tuple[UnexpectedEnd, ...]
    finished: bool
    disk_complaints: tuple[str, ...] = ()
    turnover: Turnover = field(default_factory=Turnover)


async def settle(
    cluster: ClusterUnderTest, recorder: Recorder, healed_ns: int, write_ms: float | None
) -> CheckedAfter:
    """Check the nodes. `write_ms` is what `read_final_state` returned right after the heal."""
    digests, complaint = await equal_digests(cluster)
    cluster.note_unexpected_ends(recorder.now_ns())
    return CheckedAfter(
        healed_ns,
        write_ms,
        digests,
        complaint,
        tuple(cluster.unexpected_ends),
        write_ms is not None,
        tuple(cluster.hardware.complaints),
        cluster.turnover,
    )


async def read_final_state(
    client: Client, workloads: Sequence[Workload], around: Surroundings, prefix: str = ""
) -> float | None:
    """Wait for a write of `client`, close it, and let the workloads make their final reads. Return
    how long the write took in milliseconds, or None if it did not succeed in time."""
    write_ms = await _first_write_ms(client, f"{prefix}chaos-after")
    if write_ms is not None:
        quiet = Surroundings(_patient(around), around.recorder, asyncio.Event(), FINISH_TIMEOUT_MS)
        for workload in workloads:
            await workload.finish(quiet)
    return write_ms


def _patient(around: Surroundings) -> Connect:
    def connect(name: str, **options: object) -> StoreClient:
        return around.connect(name, **{"timeout_ms": FINISH_TIMEOUT_MS, **options})

    return connect


async def _first_write_ms(client: Client, key: str) -> float | None:
    loop = asyncio.get_running_loop()
    started = loop.time()
    async with client:
        while (left_s := started + WRITE_WITHIN_S - loop.time()) > 0:
            with contextlib.suppress(CoordError):
                await client.kv.put(key, b"x", timeout_ms=max(1, int(left_s * 1_000)))
                return (loop.time() - started) * 1_000
            await asyncio.sleep(0.02)
    return None


async def equal_digests(cluster: ClusterUnderTest) -> tuple[dict[str, str], str]:
    """Return the digests by node once all nodes are at one index, and a complaint or ""."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + LEVEL_WITHIN_S
    digests: list[NodeDigest] = []
    async with cluster.client("digests", use_session=False) as client:
        while loop.time() < deadline:
            with contextlib.suppress(CoordError):
                left_ms = max(1, int((deadline - loop.time()) * 1_000))
                digests = await client.cluster.digests(timeout_ms=left_ms)
            if _level(digests, len(cluster.node_ids)):
                found = {digest.node_id: digest.digest for digest in digests}
                same = len(set(found.values())) == 1
                index = digests[0].applied_index
                return found, "" if same else f"states differ at index {index}: {found}"
            await asyncio.sleep(0.1)
    seen = {d.node_id: d.error.reason if d.error else f"applied {d.applied_index}" for d in digests}
    return {}, f"nodes were not level within {LEVEL_WITHIN_S:.0f} s: {seen}"


def _level(digests: Sequence[NodeDigest], nodes: int) -> bool:
    return (
        len(digests) == nodes
        and all(digest.error is None for digest in digests)
        and len({digest.applied_index for digest in digests}) == 1
    )
