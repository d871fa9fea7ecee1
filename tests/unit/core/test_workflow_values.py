"""Values of workflows on disk: jobs that wait for their bytes, and the conversion of old rows.

Each line of a `CoreScenario` also recounts the references, and restores a snapshot."""

from __future__ import annotations

from pathlib import Path

import pytest

from coord.core.base.values import ref_of
from coord.core.batch import Batch, Request
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.workflows.data import reading
from coord.core.workflows.operations.supply import SupplyValues
from coord.core.workflows.state.holding import part_tables, values_in_workflow
from coord.core.workflows.state.tables import FlowTables, flow_tables
from tests.support.core_rows import read_rows
from tests.support.core_scenario import CoreScenario
from tests.support.references import hold_by_reference
from tests.support.scenario_files import Scenario, check, read_scenarios

LIST = b'["first-item","second-item"]'
SCENARIOS = [
    pytest.param(scenario, marks=[pytest.mark.long] * bool(number % 4))
    for path in sorted((Path(__file__).parents[2] / "scenario" / "core").glob("workflows_*.txt"))
    for number, scenario in enumerate(read_scenarios(path))
    # The traces of these show in which entry a list is gathered.
    if not scenario.title.startswith(("a returned list beside", "flattening takes several"))
]


@pytest.mark.slow
@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.title)
def test_a_scenario_is_the_same_with_every_value_on_disk(scenario: Scenario) -> None:
    with hold_by_reference(1):
        check(scenario, CoreScenario().run)


def played(*lines: str) -> CoreScenario:
    scenario = CoreScenario()
    for line in ("limits min_referenced_bytes=8", *lines):
        scenario.run(line)
    return scenario


def tables_of(scenario: CoreScenario) -> FlowTables:
    return flow_tables(scenario.machine.state)


def supply(scenario: CoreScenario, *values: bytes) -> None:
    (key,) = tables_of(scenario).waiting
    request = Request(SupplyValues(*key, values))
    scenario.machine.apply(Batch(scenario.now_ms, scenario.wall_ms, [request]))
    check_state(scenario.machine.state)


def map_over_the_input() -> CoreScenario:
    """A map whose list was logged long before the map can open."""
    return played(
        "open a ttl=80000000",
        "define name=w nodes=a;m/<a/map=.",
        f"start id=w1 name=w input={LIST.decode()} retention=1000",
        "finish a node=w1/a",
    )


def test_a_map_waits_until_it_gets_the_right_bytes() -> None:
    scenario = map_over_the_input()
    supply(scenario, b'["other-item"]')
    assert "m BLOCKED" in scenario.run("show-workflow id=w1")[2]
    supply(scenario, LIST)
    ((items,),) = [one.items for one in tables_of(scenario).lists.values()]
    assert [one.payload for one in items or ()] == [
        ref_of(b'"first-item"'),
        ref_of(b'"second-item"'),
    ]
    assert not tables_of(scenario).waiting


def test_a_workflow_that_waits_for_values_is_cancelled_and_purged() -> None:
    scenario = map_over_the_input()
    assert tables_of(scenario).waiting
    scenario.run("cancel-workflow id=w1")
    scenario.run("tick +2000")
    assert not tables_of(scenario).workflows
    assert scenario.machine.state.ctx.refs.count == 0


def test_a_node_that_would_look_inside_too_much_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reading, "MAX_READ_BYTES", len(LIST) - 1)
    assert "FAILED" in map_over_the_input().run("show-workflow id=w1")[0]


def test_a_child_is_not_purged_before_its_parent_has_joined_its_results() -> None:
    scenario = played(
        "open a ttl=80000000",
        "define name=c nodes=p;m/<p/map=p",
        "define name=w nodes=a;each/<a/map=a/child=c",
        "start id=w1 name=w retention=1000",
        "finish a node=w1/a items=x",
        "finish a node=w1/each/0/p items=1|2",
        "finish a node=w1/each/0/m unit=0 result=11111111",
        "finish a node=w1/each/0/m unit=1 result=22222222",
        "tick +2000",
    )
    tables = tables_of(scenario)
    assert len(tables.workflows) == 2
    supply(scenario, b"11111111", b"22222222")
    assert "COMPLETED" in scenario.run("show-workflow id=w1")[0]
    assert len(tables.workflows) == 1
    assert [one.size for one in tables.outcomes.values()] == [len(b"[11111111,22222222]")]


def test_rows_from_before_references_are_converted() -> None:
    scenario = played(
        "raise level=7",
        "open a ttl=80000000",
        "define name=c nodes=x",
        "define name=w nodes=a;b;each/<a/map=a/child=c;z/<a/<b/child=c",
        "start id=w1 name=w input=long-input",
        "send id=w1 signal=s value=long-signal",
        "finish a node=w1/a items=long-item result=long-result children=n/args=long-args",
        "finish a node=w1/a/n result=long-result",
        "complete-node id=w1 node=b result=long-answer",
        "finish a node=w1/each/0/x result=long-outcome",
    )
    tables, state = tables_of(scenario), scenario.machine.state
    size = tables.size
    assert state.ctx.refs.count == 0
    scenario.run("raise level=8")
    while scenario.machine.has_chores:
        scenario.run("tick")
    values = [one for flow in tables.workflows.values() for one in values_in_workflow(flow)]
    for table, _, values_of in part_tables(tables):
        held = [one for row in table.values() for one in values_of(row)]
        assert held or table is tables.lists
        values += held
    assert [one for one in values if isinstance(one, bytes) and one] == []
    assert tables.size == size
    restored = flow_tables(Machine.from_rows(read_rows(scenario.machine), state.limits).state)
    for serial, flow in tables.workflows.items():
        assert tables.graph(flow).nodes == restored.graph(restored.workflows[serial]).nodes
