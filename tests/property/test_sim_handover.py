"""Faults of one store, port or clock: a healthy node takes over, and planted bugs are caught."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from chaos.sim.plan import LEADER, RELATIVE, STORES, make_plan
from chaos.sim.runner import run_one
from coord.replication.raft.following import Following
from coord.replication.raft.health import Condition, Health
from coord.replication.raft.leader_transfer import LeadershipTransfer
from coord.replication.raft.vitals.clock import MajorityClock
from coord.replication.raft.vitals.exchange import Vitals
from coord.replication.raft.vitals.syncs import SyncTimes
from coord.storage.values.scrub import Scrub
from tests.support.sim import run_seed, told

ALL = ("n1", "n2", "n3")
DISKS = [
    pytest.param(kind, marks=pytest.mark.slow if kind == "values_full" else pytest.mark.long)
    for kind in STORES
    if kind != "long_replay"
]


def failure(kind: str, nodes: tuple[str, ...] = (LEADER,), seed: int = 0, voters: int = 3) -> str:
    plan = make_plan(seed, nodes=voters, profile="sick-node" if kind in RELATIVE else "handover")
    fault = replace(plan.faults[0], kind=kind, nodes=nodes)
    return run_one(replace(plan, faults=(fault,))).failure or ""


@pytest.mark.parametrize("kind", DISKS)
def test_a_leader_hands_over_unless_its_store_is_not_watched(
    kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert failure(kind) == ""
    monkeypatch.setattr(LeadershipTransfer, "others_keep_more", lambda self: False)

    def overlooking(self: Health, watch: Any, now: float) -> None:
        watch.report()

    monkeypatch.setattr(Health, "_fault_of", overlooking)
    assert "still leads" in failure(kind)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "bug", "caught"),
    [
        ("log_slow", (SyncTimes, "observe", lambda *_, **__: None), "still leads"),
        ("port_blocked", (Vitals, "blocked_peers", lambda _: []), "still leads"),
        ("clock_wrong", (MajorityClock, "reached_ms", lambda _, own, log: own), "a wrong clock"),
    ],
)
def test_a_sick_leader_that_goes_unnoticed_is_caught(kind, bug, caught, monkeypatch):
    assert failure(kind) == ""
    monkeypatch.setattr(*bug)
    assert caught in failure(kind)


@pytest.mark.slow
def test_a_wrong_clock_that_no_majority_overrules_does_not_reach_the_log(monkeypatch):
    assert failure("clock_wrong", voters=2) == ""
    monkeypatch.setattr(MajorityClock, "reached_ms", lambda self, own, log: self.correct(own))
    assert "a wrong clock" in failure("clock_wrong", voters=2)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "bug"),
    [
        ("log_slow", (SyncTimes, "is_slower_than", lambda self, _: self.at_least_s > 0.2)),
        ("port_blocked", (Vitals, "reachable_peers", lambda _: set(ALL))),
    ],
)
def test_a_handover_between_equally_sick_nodes_is_caught(kind, bug, monkeypatch):
    assert failure(kind, ALL) == ""
    monkeypatch.setattr(*bug)
    monkeypatch.setattr(Following, "_add_condition", lambda self, reply: None)
    assert "leadership moved" in failure(kind, ALL)


@pytest.mark.long
def test_a_replaying_leader_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    assert not any(failure("long_replay", seed=seed) for seed in range(4))
    monkeypatch.setattr(Health, "_without_faults", lambda self: Condition.FIT)
    assert any("still leads" in failure("long_replay", seed=seed) for seed in range(10))


@pytest.mark.long
def test_leadership_that_circles_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    assert [failure(kind, ALL) for kind in STORES] == [""] * len(STORES)
    monkeypatch.setattr(Following, "_add_condition", lambda self, reply: None)
    assert "leadership returned" in failure("history_fails", ALL)


@pytest.mark.long
def test_damage_that_no_scan_finds_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    assert failure("damage_value") == ""
    monkeypatch.setattr(Scrub, "tick", lambda self, now: None)
    assert "has not repaired" in failure("damage_value")


@pytest.mark.long
@pytest.mark.parametrize("profile", ["handover", "sick-node", "bad-stores"])
@pytest.mark.parametrize("seed", range(10))
def test_random_faults_of_stores(profile: str, seed: int) -> None:
    report = run_seed(seed, profile=profile, nodes=5 if seed % 3 == 0 else 3)
    assert report.failure is None, told(report)
