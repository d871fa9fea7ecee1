"""Workflows that others start, on large inputs."""

from __future__ import annotations

from typing import Any

import pytest

from coord.core.batch import Batch, Request
from coord.core.workflows.definitions.model import Argument, ArgumentKind, Definition
from coord.core.workflows.operations.definitions import PutDefinition
from coord.core.workflows.state.tables import flow_tables
from tests.support.core_scenario import CoreScenario
from tests.support.core_workflows import digest_of, node_of

ITEMS = 500


def _started(does: str) -> CoreScenario:
    """A workflow that maps over many items, and gives each task or workflow the whole list."""
    scenario = CoreScenario()
    for line in ("open a ttl=80000000", "define name=c nodes=x"):
        scenario.run(line)
    given = (Argument(ArgumentKind.ITEM, "i"), Argument(ArgumentKind.NODE, "all", of="list"))
    each = node_of(f"each/map=list:{ITEMS}/<list/{does}")._replace(input=given)
    definition = Definition("w", (node_of("plan"), node_of("list/map=plan:500/<plan"), each))
    put: Any = Request(PutDefinition(definition, b"w", digest_of("w")))
    scenario.machine.apply(Batch(0, 1, [put]))
    scenario.run("start id=w1 name=w")
    scenario.run(f"finish a node=w1/plan items=i times={ITEMS}")
    while scenario.machine.has_chores:
        scenario.run("tick")
    claimed = [line.split() for line in scenario.run(f"claim a queue=q max={ITEMS}")]
    ended = [f"complete {words[1]} {words[2]} result=1" for words in claimed if len(words) > 2]
    assert len(ended) == ITEMS
    scenario.run(" ; ".join(ended))
    return scenario


@pytest.mark.slow
def test_an_entry_starts_few_workflows_if_each_reads_many_results() -> None:
    scenario = _started("child=c")
    tables = flow_tables(scenario.machine.state)
    before = len(tables.workflows)
    scenario.run("tick")
    assert 0 < len(tables.workflows) - before < 10


@pytest.mark.slow
def test_a_claim_does_not_read_results_for_their_size() -> None:
    """Each task may get as much as 64 KiB of the list, so 4 MiB have room for so many."""
    scenario = _started("queue=q2")
    while scenario.machine.has_chores:
        scenario.run("tick")
    claimed = scenario.run("claim a queue=q2 max=500")
    assert 60 < len(claimed) < 70
