"""Searches for workflows: they look at what matches, and not at all there are."""

from __future__ import annotations

from typing import Any

import pytest

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.machine import Machine
from coord.core.search.filters import Filter
from coord.core.state import State
from coord.core.workflows.definitions.model import Definition, FactValue, Node, Wait
from coord.core.workflows.operations.definitions import PutDefinition
from coord.core.workflows.operations.start import StartWorkflow
from coord.core.workflows.state import search_index
from coord.core.workflows.state.records import WorkflowState
from coord.core.workflows.state.search_index import AttributeIndex, Between
from coord.core.workflows.state.tables import flow_tables
from tests.support.core_scenario import CoreScenario
from tests.support.search import workflow_ids

MANY = 30


@pytest.fixture(scope="module")
def state() -> State:
    """Many workflows of which few are paused, of another definition, or have ended."""
    scenario = CoreScenario()
    scenario.run("define name=common nodes=a/wait=s")
    scenario.run("define name=rare nodes=a/wait=s")
    for number in range(MANY):
        scenario.run(f"start id=c{number} name=common")
    for number in range(3):
        scenario.run(f"start id=r{number} name=rare")
    scenario.run("pause-workflow id=c5")
    scenario.run("pause-workflow id=r1")
    scenario.run("send id=c7 signal=s")
    return scenario.machine.state


def found(state: State, name: str = "", wanted: int = 0) -> list[str]:
    return workflow_ids(state, Filter(name=name, states=frozenset({wanted} - {0})))


def restored(state: State) -> State:
    view = Machine(state).freeze()
    rows = []
    while (some := view.next_rows(1_000)) is not None:
        rows += some
    view.close()
    return Machine.from_rows(rows).state


@pytest.mark.slow
def test_by_definition_and_state(state: State) -> None:
    for one in (state, restored(state)):
        assert found(one, "rare") == ["r2", "r1", "r0"]
        assert found(one, wanted=WorkflowState.PAUSED) == ["r1", "c5"]
        assert found(one, "common", WorkflowState.PAUSED) == ["c5"]
        assert found(one, wanted=WorkflowState.COMPLETED) == ["c7"]
        assert found(one, "rare", WorkflowState.COMPLETED) == []
        assert len(found(one)) == MANY + 3


def test_only_what_matches_is_looked_at(state: State) -> None:
    index: AttributeIndex = flow_tables(state).attributes
    assert len(list(index.find("", "rare"))) == 3
    assert len(list(index.find("", state=WorkflowState.PAUSED))) == 2
    assert len(list(index.find("other"))) == 0


def started_with(values: list[FactValue]) -> State:
    """Workflows w0, w1, ... of which each has one of these values for the attribute `cost`."""
    machine = Machine()
    machine.apply(Batch(1, 1, [Request(RaiseLevel(HIGHEST_LEVEL))]))
    definition = Definition("w", (Node("a", Wait(("s",))),))
    commands: list[Any] = [PutDefinition(definition, b"", "d")]
    commands += [
        StartWorkflow(f"w{number}", "d", b"", (("cost", value),))
        for number, value in enumerate(values)
    ]
    for command in commands:
        machine.apply(Batch(1, 1, [Request(command)]))
    return machine.state


def within(state: State, low: FactValue | None, high: FactValue | None, kind: Any = int) -> str:
    ranges = (("cost", Between(kind, low, high)),)
    return " ".join(workflow_ids(state, Filter(ranges=ranges)))


@pytest.mark.parametrize("most", [0, 2_000])
def test_ranges_of_values(monkeypatch: pytest.MonkeyPatch, most: int) -> None:
    monkeypatch.setattr(search_index, "_MOST_IN_ORDER", most)
    state = started_with([500, "7", 100, True, -1, 499, "2026-12-24", "2027-01-01"])
    assert within(state, 100, 500) == "w5 w2"
    assert within(state, 100, None) == "w5 w2 w0"
    assert within(state, None, 100) == "w4"
    assert within(state, 500, 100) == ""
    assert within(state, "2026", "2027", str) == "w6"
    assert within(state, "", None, str) == "w7 w6 w1"
    assert within(state, None, "3", str) == "w7 w6"


def test_few_within_a_range_are_found_at_once() -> None:
    index = flow_tables(started_with([*range(50)])).attributes
    ranges = (("cost", Between(int, 10, 14)),)
    assert len(list(index.find("", ranges=ranges))) == 4
    assert len(list(index.find("", attributes=(("cost", 12),), ranges=ranges))) == 1
    newest = next(index.find("", ranges=ranges))
    assert len(list(index.find("", before=newest, ranges=ranges))) == 3
