"""How much an entry may do decides when things happen, and never what comes of them."""

from __future__ import annotations

from itertools import islice
from random import Random

import pytest

from tests.support.core_scenario import CoreScenario
from tests.support.effort import seeds
from tests.support.random_workflows import random_nodes

_COMMITS = (" commit=ok:true", " commit=ok:true items=a|b|c", " commit=ok:true children=x;y/<x")


def outcome(nodes: str, steps: int) -> list[str]:
    """Run a workflow to its end, with a worker whose results depend on the node alone."""
    scenario = CoreScenario()
    scenario.run(f"limits max_workflow_steps={steps}")
    scenario.run("open a ttl=80000000")
    scenario.run("define name=c nodes=x;y/<x")
    if not scenario.run(f"define name=w nodes={nodes}")[0].startswith("ok"):
        return []
    scenario.run("start id=w1 name=w input=i")
    for _ in range(200):
        if not _work(scenario):
            scenario.run("tick +1000")
            if not scenario.machine.has_chores and _is_idle(scenario):
                break
    shown = scenario.run("show-workflow id=w1")
    return [" ".join(word for word in line.split() if "=t" not in word) for line in shown]


def _is_idle(scenario: CoreScenario) -> bool:
    return all(task.finished for task in scenario.machine.state.tasks.values())


def _work(scenario: CoreScenario) -> bool:
    """Complete one task, if there is one."""
    claimed = scenario.run("claim a queue=q,q2 ttl=80000000")[-1]
    if "token=" not in claimed:
        return False
    words = dict(word.split("=") for word in claimed.split()[1:])
    place = scenario.machine.state.tasks[int(words["task"][1:])].flow
    assert place is not None
    result = f"complete task={words['task']} token={words['token']} result=r{place.node}"
    if scenario.run(result + _COMMITS[place.node % 3])[-1].startswith("rejected"):
        scenario.run(result)
    return True


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(2, 3, 12))
def test_small_steps_lead_to_the_same_end(seed: int) -> None:
    nodes = random_nodes(Random(seed))
    assert outcome(nodes, 1) == outcome(nodes, 200)


@pytest.mark.slow
def test_most_workflows_get_to_their_end() -> None:
    """Or the test above would compare nothing."""
    ends = (outcome(random_nodes(Random(seed)), 200) for seed in range(12))
    completed = (end for end in ends if end and "COMPLETED" in end[0])
    assert len(list(islice(completed, 4))) == 4
