"""Random workflow functions give the results of a plain sequential interpreter."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

import pytest

from agentnode import Agent, Results
from coord.client import WorkflowFailedError
from coord.core.workflows.data.results import item_counts
from coord.core.workflows.evaluation import activation, map_lists
from coord.testing import LocalCluster
from coord.workflow.builder import NodeBuilder
from tests.support.effort import seeds
from tests.support.random_functions import (
    FAILED,
    SKIPPED,
    agent,
    describe,
    interpret,
    random_program,
)

BATCH = 20  # programs on one cluster
SEEDS = range(BATCH)


async def differences(cluster: LocalCluster, seed: int) -> dict[str, tuple[Any, Any]]:
    """Run a program, and return what the cluster has and what the interpreter expects for each step
    on which they disagree."""
    program = random_program(seed)
    expected, output = interpret(program), program.steps[-1].name
    flow = Agent().workflow(name=f"flow{seed}")(describe(program, output))
    handle = await flow.start(program.number, program.numbers)
    for step in program.steps:
        if step.decision is not None:
            await handle.decide(f"ok_{step.name}", step.decision)
    found: dict[str, Any] = {}
    try:
        result = await handle.result(timeout_ms=60_000)
        found["output"] = [*result] if isinstance(result, Results) else result
    except WorkflowFailedError as error:
        found["output"] = SKIPPED if "was skipped" in error.message else FAILED
    expected["output"], info = expected[output], await handle.info()
    for step in program.steps:
        node = info.node(step.name)
        if str(node.state) != "done":
            found[step.name] = f"<{node.state}>"
            continue
        data = await cluster.client.workflows.results(handle.workflow_id, step.name)
        values = [json.loads(one or b'"missing"') for one in data]
        found[step.name] = values if node.kind == "map" else values[0]
    return {name: (one, expected[name]) for name, one in found.items() if one != expected[name]}


@pytest.mark.slow
@pytest.mark.parametrize("batch", seeds(1, 1, 50))
async def test_the_cluster_agrees_with_the_interpreter(cluster: LocalCluster, batch: int) -> None:
    cluster.work(agent)
    for seed in range(batch * BATCH, (batch + 1) * BATCH):
        assert not await differences(cluster, seed), (seed, random_program(seed))


def test_the_programs_reach_every_outcome() -> None:
    outcomes = [one for seed in SEEDS for one in interpret(random_program(seed)).values()]
    assert all(one in outcomes for one in (SKIPPED, FAILED, None, []))
    assert outcomes.count(SKIPPED) < len(outcomes) / 2


def last_condition_wins(patch: pytest.MonkeyPatch) -> None:
    when = NodeBuilder.when

    def replacing(node: NodeBuilder, condition: Any) -> Any:
        node._data.pop("when", None)
        return when(node, condition)

    patch.setattr(NodeBuilder, "when", replacing)


def lists_are_truncated(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(activation, "item_counts", lambda *args: [min(item_counts(*args))])
    patch.setattr(map_lists, "_check_lengths", lambda sources, counts: None)


def none_is_dropped(patch: pytest.MonkeyPatch) -> None:
    patch.setattr("agentnode.handler.results._MISSING", None)


@pytest.mark.slow
@pytest.mark.parametrize("plant", [last_condition_wins, lists_are_truncated, none_is_dropped])
async def test_a_planted_bug_is_caught(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch, plant: Callable[..., None]
) -> None:
    plant(monkeypatch)
    cluster.work(agent)
    for seed in SEEDS:
        if await differences(cluster, seed):
            return
    pytest.fail("no program has noticed the bug")
