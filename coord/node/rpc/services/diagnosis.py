"""coord.v1.Cluster/Diagnose: the measurements behind `coord doctor`.

The node that is called asks the others. The caller therefore needs to reach only one node, and
clock offsets and round trips are those between nodes. No leader is needed."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final

from coord.core.base.access import Thing
from coord.node.rpc.call import Call, Method, Route
from coord.node.rpc.needs import reads
from coord.node.rpc.services.context import Backend
from coord.pb import cluster_pb2 as pb
from coord.replication.port import Member

_DIAGNOSE: Final = "/coord.v1.Cluster/Diagnose"
_NODE_STATUS: Final = "/coord.v1.Cluster/NodeStatus"
_ASK_TIMEOUT_S: Final = 3.5  # a disk probe takes up to two seconds
_SAMPLE_TIMEOUT_S: Final = 1.5
_SAMPLES: Final = 3


class DiagnosisService:
    """Collects the measurements of all members."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        yield Method(_DIAGNOSE, self.diagnose, Route.HERE, needs=reads(Thing.CLUSTER))

    async def diagnose(self, call: Call) -> bytes:
        """Return the diagnosis of this node and of each member that provides one."""
        request, backend = call.parse(pb.DiagnoseRequest), self._backend
        members = () if request.local else backend.replicator.status().members
        others = [self._ask(one) for one in members if one.node_id != backend.node_id]
        found = await asyncio.gather(self._own(), *others)
        return pb.DiagnoseResponse(
            nodes=[one for one in found if one is not None]
        ).SerializeToString()

    async def _own(self) -> pb.NodeDiagnosis:
        backend = self._backend
        own = pb.NodeDiagnosis() if backend.inspect is None else await backend.inspect()
        own.id = backend.node_id
        own.value_scans, own.damaged_values = backend.values.scans, backend.values.damaged
        own.history_copy = backend.history_copy() if backend.history_copy else ""
        delays = backend.proposer.commit_delays.recent()
        own.commits.writes = sum(delays.counts)
        own.commits.delay_p90_us = round(delays.quantile_s(0.9) * 1e6)
        return own

    async def _ask(self, member: Member) -> pb.NodeDiagnosis | None:
        request = pb.DiagnoseRequest(local=True).SerializeToString()
        ask, address = self._backend.forwarder.ask, member.client_address
        raw = await ask(address, _DIAGNOSE, request, _ASK_TIMEOUT_S)
        if raw is None:
            return None
        found = pb.DiagnoseResponse.FromString(raw).nodes[0]
        samples: list[tuple[int, int]] = []
        while len(samples) < _SAMPLES and (sample := await self._sample_clock(address)):
            samples.append(sample)
        if not samples or found.id != member.node_id:
            return None
        # As in NTP, the fastest exchange has the smallest error.
        found.round_trip_us, found.clock_offset_ms = min(samples)
        return found

    async def _sample_clock(self, address: str) -> tuple[int, int] | None:
        """Return the round trip to a node in µs, and how far its clock is ahead in ms."""
        backend, now = self._backend, asyncio.get_running_loop().time
        began = now()
        raw = await backend.forwarder.ask(address, _NODE_STATUS, b"", _SAMPLE_TIMEOUT_S)
        if raw is None:
            return None
        took_s = now() - began
        midway_ms = backend.clock.machine_ms() - int(took_s * 500)
        return int(took_s * 1e6), pb.NodeStatusResponse.FromString(raw).wall_unix_ms - midway_ms
