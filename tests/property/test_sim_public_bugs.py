"""The simulator catches each public bug.

These tests script the faults that a bug needs, so they do not depend on the history of a seed.
`python -m tests.support.public_bugs` shows that the search finds such faults by itself.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

import pytest

from chaos.sim.plan import LEADER, MAX_LEVEL, SWARM, Fault, Moment, Profile, SimPlan, make_plan
from chaos.sim.rare_states import RareState
from chaos.sim.runner import run_one
from tests.support.public_bugs import BUGS, run_with, search_for

_SEEDS = 40  # most bugs show in the first


@dataclass(frozen=True)
class Scenario:
    """The words of the check that must fail, and a run that provokes the bug."""

    words: str
    faults: tuple[Fault, ...]
    feature: str = ""
    state: RareState | None = None
    first_seed: int = 0  # one that has shown the bug before, which saves time

    def plan(self, seed: int) -> SimPlan:
        profile = Profile(SWARM, ("reset",), (4_000,), (15,), (1,), features=(self.feature,))
        return replace(
            make_plan(seed, profile=profile, level=MAX_LEVEL),
            faults=self.faults,
            storm_s=2.5,
            calm_s=9.0 if self.feature == "watches" else 4.0,
            spares=2 if self.feature == "members" else 0,
            clients=2,
            chunk_bytes=8_000,
            guarded=True,
            max_items=1,
            pipeline=100,
            max_waiting=100,
            max_pending=100,
        )


def _hit(at_s: float, kind: str, amount: float = 0.0) -> Fault:
    return Fault(at_s, kind, (LEADER,), amount, down_s=0.1)


_ISOLATED = (_hit(1, "isolate"),)
_DIVERGED = (*_ISOLATED, _hit(1.001, "flood", 90), _hit(2.2, "heal"))
_UNAWARE = (_hit(1, "lag", 0.5), _hit(1.1, "transfer"))
_STALE = "a read is not linearizable"
_WATCH = "has other events than there were"
_CONFLICT = "conflicts with its snapshot"

SCENARIOS = {
    "etcd-741": Scenario(_STALE, _ISOLATED, state=RareState.TWO_LEADERS),
    "etcd-7260": Scenario("differently", (_hit(1.2, "kill"),), first_seed=2),
    "etcd-8411": Scenario(_WATCH, _ISOLATED, "watches"),
    "etcd-14370": Scenario("not durable", (_hit(0.5, "slow_disk", 0.05),)),
    "etcd-15271": Scenario(_WATCH, _ISOLATED, "watches"),
    "etcd-18089": Scenario(_WATCH, (), "watches", first_seed=2),
    "etcd-20418": Scenario(_STALE, _UNAWARE, state=RareState.TWO_LEADERS),
    "hashicorp-696": Scenario(
        "cannot take over",
        (_hit(1, "blackhole"), _hit(1.001, "flood", 5), _hit(1.01, "transfer")),
        state=RareState.DEPOSED_IN_TRANSFER,
    ),
    "hashicorp-697": Scenario(_CONFLICT, _DIVERGED, state=RareState.SNAPSHOT_OVER_CONFLICT),
    "openraft-561": Scenario(
        _CONFLICT,
        (*_DIVERGED, Fault(2.2, "kill", moment=Moment.INSTALL)),
        state=RareState.CRASH_IN_INSTALL,
    ),
    "openraft-1808": Scenario(
        "has other members than its snapshot",
        (_hit(1, "lost_change"),),
        "members",
        RareState.SNAPSHOT_OVER_CHANGE,
    ),
    "redisraft-17": Scenario(
        "overlapping changes",
        (*_ISOLATED, *(Fault(1.001, "remove_node", (one,)) for one in ("n1", "n2", "n3"))),
        "members",
    ),
    "redisraft-19": Scenario(
        _STALE,
        (
            *(Fault(1, "slow_disk", (one,), 0.05) for one in ("n1", "n2", "n3")),
            Fault(1.1, "kill_all", ("n1", "n2", "n3")),
        ),
        state=RareState.ALL_DOWN,
        first_seed=2,
    ),
    "redisraft-23": Scenario("refused a write that was applied", (_hit(1, "lag", 1.5),)),
}


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("name", BUGS)
def test_a_public_bug_is_caught(name: str) -> None:
    scenario, seen = SCENARIOS[name], set()
    for plan in map(scenario.plan, range(scenario.first_seed, _SEEDS)):
        report = run_with(BUGS[name], plan)
        if scenario.words in (report.failure or ""):
            print(f"{name} is caught with seed {plan.seed}")
            assert scenario.state is None or scenario.state in report.states
            assert run_one(plan).failure is None
            return
        seen.add(report.failure)
    pytest.fail(f"not caught; instead: {seen}")


@pytest.mark.long
@pytest.mark.timeout(3_600)
@pytest.mark.parametrize("name", BUGS)
def test_the_blind_search_finds_it_within_ten_minutes(name: str) -> None:
    assert search_for(name, BUGS[name], range(1_000_000), minutes=10)
