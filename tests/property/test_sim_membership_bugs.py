"""The profile `raft` catches each known bug in membership changes and rebuilds.

These tests script the faults that a bug needs. `python -m tests.support.membership_bugs` shows that
the search finds such faults by itself.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

import pytest

from chaos.sim.plan import LEADER, Fault, Moment, SimPlan
from chaos.sim.raft import world
from chaos.sim.raft.plan import ACTOR, FOLLOWER, SUBJECT, empty_plan, raft_plan
from chaos.sim.rare_states import RareState
from chaos.sim.runner import run_one
from chaos.sim.swarm import swarm_plan
from coord.replication.raft.leading import Leading
from coord.replication.raft.membership import join_protocol
from tests.support.membership_bugs import BUGS
from tests.support.public_bugs import run_with, search_for
from tests.support.sim import told

pytestmark = pytest.mark.slow
_SEEDS = 20  # most bugs show in the first


@dataclass(frozen=True)
class Scenario:
    """The words of the check that must fail, a run that provokes the bug, and a state that this run
    reaches without the bug."""

    words: str
    founders: int
    faults: tuple[Fault, ...]
    state: RareState | None

    def plan(self, seed: int) -> SimPlan:
        return replace(empty_plan(seed, nodes=self.founders), faults=self.faults, lease_s=0.0)


def _do(kind: str, *nodes: str, at_s: float = 0.0, moment: Moment | None = None) -> Fault:
    return Fault(at_s, kind, nodes, 0.5, down_s=0.01, moment=moment, wait_s=0.3)


_GROW = Fault(0.0, "resize", amount=3)
_LOSE_DISK_ALONE = (_GROW, _do("isolate", "n1"), _do("new_disk", "n1"), _do("pause", at_s=0.5))
_REBUILD = (_do("new_disk", "n3"), _do("serve"))

SCENARIOS = {
    "lost-write": Scenario(
        "without the committed entry",
        4,
        (
            _do("remove_node", FOLLOWER),
            _do("isolate", LEADER),
            _do("campaign", SUBJECT),
            _do("hold_from", ACTOR, moment=Moment.CANDIDACY),
            _do("new_disk", ACTOR, at_s=0.004, moment=Moment.VOTE),
            _do("heal", ACTOR),
            _do("pause", at_s=0.3),
        ),
        RareState.VOTE_OUTLIVES_DISK,
    ),
    "unknown-member": Scenario(
        "acknowledged no write",
        3,
        (_do("stop", FOLLOWER), _do("replace"), _do("serve", LEADER)),
        RareState.MISSED_LEADER,
    ),
    "mixed-histories": Scenario(
        "has the directory of an earlier cluster",
        3,
        (_do("add_node"), _do("earlier_disk", SUBJECT), _do("pause", at_s=0.5)),
        RareState.EARLIER_DIRECTORY,
    ),
    "learner-ahead": Scenario(
        "acknowledged no write",
        3,
        (
            _do("add_learner"),
            _do("promote"),
            _do("isolate", LEADER),
            _do("cut_from", ACTOR, moment=Moment.ELECTION),
            _do("serve", ACTOR, at_s=0.1),
        ),
        RareState.MINORITY_DOWN,
    ),
    "second-history": Scenario(
        "founds a second history", 1, (_GROW, _do("new_disk", "n1")), RareState.EMPTY_NODE_CALLED
    ),
    "unpermitted-founder": Scenario(
        "without permission", 1, _LOSE_DISK_ALONE, RareState.EMPTY_NODE_CALLED
    ),
    "wrong-quorum": Scenario(
        "has other members", 3, (*_REBUILD, _do("own_members", "n3")), RareState.OTHER_MEMBERS
    ),
    "early-commit": Scenario(
        "of the earlier term",
        3,
        (
            _do("slow_disk", "n1", "n2", "n3"),
            *(_do("write", at_s=0.5), _do("kill", LEADER, at_s=0.01)) * 6,
            _do("serve", LEADER),
        ),
        RareState.MINORITY_DOWN,
    ),
    "moving-goal": Scenario("keeps up with", 1, (Fault(0.0, "slow_join", amount=0.1),), None),
    "early-promotion": Scenario(
        "before it had stored", 1, (Fault(0.0, "slow_join", amount=2.0),), None
    ),
    "ignored-removal": Scenario(
        "did not stop", 3, (Fault(0.0, "remove_deposed", amount=20),), RareState.MINORITY_DOWN
    ),
}


@pytest.mark.parametrize("name", BUGS)
def test_a_membership_bug_is_caught(name: str) -> None:
    scenario, seen = SCENARIOS[name], set()
    for plan in map(scenario.plan, range(_SEEDS)):
        failure = run_with(BUGS[name], plan).failure
        if scenario.words in (failure or ""):
            print(f"{name} is caught with seed {plan.seed}: {failure}")
            report = run_one(plan)
            assert report.failure is None
            assert scenario.state is None or scenario.state in report.states
            return
        seen.add(failure)
    pytest.fail(f"not caught; instead: {seen}")


def test_a_removal_counts_before_any_node_has_applied_it() -> None:
    assert run_one(swarm_plan(886891995243, nodes=5, level=14)).failure is None


def test_a_healed_disk_gets_time_for_a_long_backlog() -> None:
    assert run_one(raft_plan(886891995337, nodes=4, level=15)).failure is None


def test_a_node_that_is_never_admitted_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Leading, "admits", lambda *_: False)
    assert "n3 did not catch up" in run_one(replace(empty_plan(0), faults=_REBUILD)).failure


def test_a_vote_before_catching_up_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(join_protocol, "has_caught_up", lambda *_: True)
    failure = run_one(replace(empty_plan(0), faults=_REBUILD)).failure
    assert "n3 votes again without entry" in failure


def test_a_node_that_no_member_reaches_waits_and_rejoins(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(world, "_BOOTSTRAP_SHARE", 0.0)
    plan = replace(empty_plan(0, nodes=1), faults=_LOSE_DISK_ALONE)
    report = run_one(plan)
    assert report.failure is None
    assert RareState.UNCALLED_FOUNDER not in report.states


@pytest.mark.parametrize(
    ("founders", "faults", "limit"),
    [
        (1, _LOSE_DISK_ALONE, RareState.UNCALLED_FOUNDER),
        (2, (Fault(0.0, "new_disk", ("n1",), amount=0.0),), RareState.MAJORITY_LOST),
    ],
)
def test_a_run_passes_at_a_stated_limit(
    founders: int, faults: tuple[Fault, ...], limit: RareState, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(world, "_BOOTSTRAP_SHARE", 1.0)
    report = run_one(replace(empty_plan(0, nodes=founders), faults=faults))
    assert report.failure is None
    assert limit in report.states


@pytest.mark.timeout(1_800)
@pytest.mark.parametrize("seeds", [range(5), pytest.param(range(5, 500), marks=pytest.mark.long)])
def test_random_schedules_break_no_promise(seeds: range) -> None:
    for seed in seeds:
        report = run_one(raft_plan(seed, nodes=1 + seed % 5))
        assert report.failure is None, told(report)


@pytest.mark.long
@pytest.mark.timeout(3_600)
@pytest.mark.parametrize("name", BUGS)
def test_the_blind_search_finds_it_within_ten_minutes(name: str) -> None:
    assert search_for(name, BUGS[name], range(1_000_000), minutes=10)
