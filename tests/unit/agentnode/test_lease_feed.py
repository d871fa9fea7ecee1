"""A handler's process learns of renewals without a turn of its event loop."""

from __future__ import annotations

import socket
from functools import partial

from agentnode.base.held import HeldTask
from agentnode.runners.lease_feed import LeaseFeed
from coord.client.tasks.claims import claimed_task
from coord.common import clock
from coord.pb.task_pb2 import ClaimedTask


def held_since(ago_s: float, token: int) -> HeldTask:
    claim = claimed_task(ClaimedTask(fencing_token=token, lease_ttl_ms=60_000), 1, 0.0)
    return HeldTask(claim, lease_start=clock.now_s() - ago_s)


def test_only_a_renewal_of_the_same_lease_counts() -> None:
    ours, theirs = socket.socketpair(type=socket.SOCK_DGRAM)
    with ours, theirs:
        worker, process = LeaseFeed(ours), LeaseFeed(theirs)
        held = held_since(100, token=2)
        held.catch_up = partial(process.update, held)
        worker.send(held_since(0, token=1))
        assert held.is_cancelled
        worker.send(held_since(0, token=2))
        assert not held.is_cancelled
