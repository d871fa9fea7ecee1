"""Collects a node's metrics for a scrape, in Prometheus' text format.

The state belongs to the event loop, so a scrape runs there, in short slices. The port
needs no credentials, so concurrent scrapes share one collection, and collections are spaced out to
use at most a tenth of the loop's time."""

from __future__ import annotations

import asyncio
from time import perf_counter
from typing import Final

from prometheus_client import ProcessCollector
from prometheus_client.samples import Sample

from coord.node.metrics.backups import follow_backup_intervals
from coord.node.metrics.cluster import CLUSTER
from coord.node.metrics.families import Node
from coord.node.metrics.groups import Column, GroupReader, Naming
from coord.node.metrics.named import GROUPS
from coord.node.metrics.node import NODE
from coord.node.metrics.pacing import Pacer
from coord.node.metrics.requests import REQUESTS
from coord.node.metrics.text import render, text_of
from coord.replication.port import ReplicaStatus, Role

UNNAMED: Final = Column(
    "coord_metrics_unnamed", "Queues, workflow definitions or limits that are combined in (other)."
)
UNNAMED_AGE: Final = Column(
    "coord_metrics_unnamed_age_seconds",
    "The age of the oldest figure in (other). Absent until all of them have been read once.",
)

_LAG_INTERVAL_S: Final = 0.25
_REST_PER_WORK: Final = 9
_MAX_REST_S: Final = 2.0


class Exporter:
    """The metrics of one node. `scrape` needs `run` to be running."""

    def __init__(self, node: Node, naming: Naming) -> None:
        self._node = node
        self._readers = [GroupReader(group, naming) for group in GROUPS]
        self._process = ProcessCollector(registry=None)
        self._wanted = asyncio.Event()
        self._next: asyncio.Future[bytes | Exception] = asyncio.get_running_loop().create_future()
        self._leader: tuple[int, str] | None = None
        node.backend.replicator.on_role_change(self._count_leader)
        self._count_leader(node.status)

    async def run(self) -> None:
        """Take the background measurements and collect for scrapes, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._sample_lag())
            group.create_task(follow_backup_intervals(self._node))
            group.create_task(self._collect_on_demand())

    async def scrape(self) -> bytes:
        """Return the metrics, from a collection that begins after this call."""
        self._wanted.set()
        outcome = await asyncio.shield(self._next)
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    def _count_leader(self, status: ReplicaStatus) -> None:
        if status.leader_id is not None and (status.term, status.leader_id) != self._leader:
            self._leader = (status.term, status.leader_id)
            self._node.leader_changes += 1

    async def _sample_lag(self) -> None:
        while True:
            due = perf_counter() + _LAG_INTERVAL_S
            await asyncio.sleep(_LAG_INTERVAL_S)
            self._node.loop_lag.observe(max(0.0, perf_counter() - due))

    async def _collect_on_demand(self) -> None:
        while True:
            await self._wanted.wait()
            self._wanted.clear()
            current, self._next = self._next, asyncio.get_running_loop().create_future()
            pacer = Pacer()
            try:
                current.set_result(await self._collect(pacer))
            except Exception as error:  # a bug in a metric must not end the node or later scrapes
                current.set_result(error)
            await asyncio.sleep(min(pacer.worked_s * _REST_PER_WORK, _MAX_REST_S))

    async def _collect(self, pacer: Pacer) -> bytes:
        node = self._node
        node.status = node.backend.replicator.status()
        is_leader = node.status.role is Role.LEADER and not node.status.catching_up
        if is_leader:
            await node.token_expiry.refresh(lambda: node.state, node.status.term, pacer)
        parts: list[bytes] = []
        for family in (*NODE, *REQUESTS, *(CLUSTER if is_leader else ())):
            parts += await render(family, family.samples(node), pacer)
        if is_leader:
            parts += await self._collect_groups(pacer)
        # This lists the open files, of which a node may have tens of thousands.
        process = asyncio.get_running_loop().run_in_executor(None, self._process.collect)
        parts.append(text_of(await pacer.wait_for(process)))
        return b"".join(parts)

    async def _collect_groups(self, pacer: Pacer) -> list[bytes]:
        parts: list[bytes] = []
        counts, ages = [], []
        for reader in self._readers:
            rows, label, start = await reader.rows(self._node, pacer), reader.group.label, 0
            labelled = [(reader.group.labels_of(name), row) for name, row in rows.items()]
            for column in reader.group.columns:
                cells = slice(start, start := start + column.width)
                samples = (one for at, row in labelled for one in column.samples(at, row[cells]))
                parts += await render(column, samples, pacer)
            if (age_s := reader.unnamed_age_s) is not None:
                counts.append(Sample(UNNAMED.name, {"kind": label}, reader.unnamed))
                ages.append(Sample(UNNAMED_AGE.name, {"kind": label}, age_s))
        parts += await render(UNNAMED, counts, pacer)
        return parts + await render(UNNAMED_AGE, ages, pacer)
