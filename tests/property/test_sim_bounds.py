"""The simulator's check of the entries that wait for a follower's disk."""

from __future__ import annotations

from dataclasses import replace

import pytest

from chaos.sim.plan import Fault, make_plan
from chaos.sim.runner import run_one
from chaos.sim.search import search_plan
from coord.replication.raft.following import Following

pytestmark = pytest.mark.slow


def test_a_follower_that_takes_entries_without_limit_is_caught(monkeypatch):
    """A leader limits what it sends, so the entries come from several leaders in turn."""
    faults = [Fault(1.0, "slow_disk", ("n2",), amount=3.0)]
    for at_s in (1.1, 1.4, 1.7, 2.0, 2.3, 2.6):
        faults += [Fault(at_s, "flood", amount=53), Fault(at_s + 0.15, "transfer")]
    plan = replace(make_plan(0, profile="full-disks"), batch_bytes=600, faults=tuple(faults))
    assert run_one(plan).failure is None
    monkeypatch.setattr(Following, "_has_room_for", lambda self, append: True)
    assert "n2: waiting for the disk" in run_one(plan).failure


def test_a_node_that_led_for_only_a_moment_may_keep_its_own_entries():
    plan = search_plan(178832512751, nodes=3, profile="swarm", level=14)
    assert run_one(plan).failure is None
