"""Writes while the leader's syncs are slow.

The control is the same fault on a follower, because strace itself takes CPU time from the cluster.
Each trial starts a new cluster.
"""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from functools import partial
from statistics import fmean

import grpc

from bench.errors import BenchError
from bench.harness.bench import Bench, Metrics
from bench.harness.slow_syncs import find_strace, slow_syncs
from bench.scenarios.base import Point, Scenario
from bench.scenarios.degraded.holder import holding
from bench.systems.base import System
from bench.systems.coord import CoordSystem
from coord.pb import etcd_rpc_pb2 as pb
from coord.pb.etcd_rpc_pb2_grpc import MaintenanceStub
from coord.security.channels import blocking_channel

NAME = "slow-leader"
DELAYS_MS = (100, 400, 1_500)
CALLERS = 16
HEALTHY_S = 2
RECOVERY_S = 10  # from the start of the fault to that of the measurement
MEASURED_S = 10  # so that the fault outlasts a default lease
_FAULT_S = RECOVERY_S + MEASURED_S
_POLL_S = 0.25
_STATUS_TIMEOUT_S = 10.0


def row(delay_ms: int, role: str = "leader") -> str:
    return f"{delay_ms:,} ms, {role}"


def throughput(units_by_second: Sequence[int]) -> Metrics:
    """Return a trial's rates before the fault, and after the time that it has to recover."""
    return {
        "healthy_per_second": fmean(units_by_second[:HEALTHY_S]),
        "per_second": fmean(units_by_second[HEALTHY_S + RECOVERY_S :]),
    }


def _measure(delay_ms: int, bench: Bench, system: System) -> Mapping[str, Metrics]:
    if isinstance(system, CoordSystem) and system.nodes < 3:
        return {}  # every majority includes the slow node
    find_strace()
    leader = _trial(bench, system, delay_ms, on_leader=True)
    follower = _trial(bench, system, delay_ms, on_leader=False)
    if not follower["per_second"]:
        raise BenchError(f"no write succeeded while a follower's syncs took {delay_ms} ms")
    leader["of_follower"] = leader["per_second"] / follower["per_second"]
    return {row(delay_ms): leader, row(delay_ms, "follower"): follower}


def _trial(bench: Bench, system: System, delay_ms: int, *, on_leader: bool) -> Metrics:
    found: Metrics = {}
    log = bench.new_directory("strace") / "strace.log"
    with bench.fresh(system.another()) as own:
        connect = own.connect()
        pids = dict(zip(connect["endpoints"].split(","), own.pids(), strict=True))
        follower, healthy, *_ = (one for one in pids if one != connect["leader"])
        slow = connect["leader"] if on_leader else follower

        def inject() -> None:
            begins_at = time.monotonic() + HEALTHY_S
            time.sleep(HEALTHY_S)
            before = _status(slow)
            if (before.leader == before.header.member_id) != on_leader:
                raise BenchError("the leader changed before the fault began; use an idle machine")
            with slow_syncs(pids[slow], delay_ms, log):
                found.update(_watch_leader(healthy, before, begins_at))

        job = bench.job(
            own,
            "try_put",
            callers=CALLERS,
            duration_s=HEALTHY_S + _FAULT_S,
            # etcd's client stays with this node. On the slow one, no new leader could help it.
            connect=connect | {"leader": healthy},
        )
        has_tasks = isinstance(own, CoordSystem)
        with holding(connect["endpoints"]) if has_tasks else nullcontext(Metrics()) as lost:
            outcome, _ = bench.watch(own, job, on_begin=inject)
    return throughput(outcome.units_by_second) | found | lost


def _watch_leader(address: str, before: pb.StatusResponse, began_at: float) -> Metrics:
    """Poll a node until the fault is due to end. `handover_s` is absent if the leader stays."""
    found: Metrics = {}
    while time.monotonic() < began_at + _FAULT_S:
        time.sleep(_POLL_S)
        status = _status(address)
        found["elections"] = status.raftTerm - before.raftTerm
        if status.leader not in {0, before.leader}:
            found.setdefault("handover_s", time.monotonic() - began_at)
    return found


def _status(address: str) -> pb.StatusResponse:
    """Return a node's status through the etcd API, which both systems serve."""
    with blocking_channel(address) as channel:
        stub = MaintenanceStub(channel)  # type: ignore[no-untyped-call]
        try:
            status: pb.StatusResponse = stub.Status(pb.StatusRequest(), timeout=_STATUS_TIMEOUT_S)
        except grpc.RpcError as error:
            raise BenchError(f"the node at {address} did not report its status: {error}") from error
    return status


SCENARIO = Scenario(
    NAME,
    f"Slow syncs on one node: writes from {RECOVERY_S} s after the fault began",
    "per_second",
    "writes/s",
    ("of_follower", "healthy_per_second", "handover_s", "elections", "lost_leases", "lost_locks"),
    tuple(
        Point(
            NAME,
            partial(_measure, delay_ms),
            frozenset({"put"}),
            own=True,
            only=frozenset({"coord", "etcd"}),
        )
        for delay_ms in DELAYS_MS
    ),
)
