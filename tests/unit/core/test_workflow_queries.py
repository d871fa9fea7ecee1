"""What readers are told about workflows."""

from __future__ import annotations

from typing import Any

import pytest

from coord.core.base.refusal import Reason, Rejected
from coord.core.domains import text_of
from coord.core.search import steps
from coord.core.search.filters import Filter
from coord.core.workflows.errors import SENTENCES, bad_commit, node_not_open, others_decide
from coord.core.workflows.queries.reasons import reason_text
from coord.core.workflows.queries.views import list_definitions, node_results
from coord.core.workflows.state.records import Why, WorkflowState
from coord.core.workflows.state.tables import flow_tables
from tests.support.core_scenario import CoreScenario
from tests.support.search import workflow_ids


@pytest.fixture(scope="module")
def some() -> CoreScenario:
    """Ten workflows with attributes; the first two have ended. Tests only read them."""
    scenario = CoreScenario()
    for line in ("open a ttl=80000000", "define name=w nodes=a"):
        scenario.run(line)
    scenario.run("define name=v nodes=a")
    for number in range(10):
        name, even = "vw"[number % 2], number % 2 == 0
        attributes = f"n:{number},even:{str(even).lower()},one:1"
        scenario.run(f"start id=w{number} name={name} attributes={attributes}")
    scenario.run("finish a node=w0/a result=A")
    scenario.run("finish a node=w1/a")
    return scenario


def ids(some: CoreScenario, **filters: Any) -> list[str]:
    return workflow_ids(some.machine.state, Filter(**filters))


def test_the_newest_come_first(some: CoreScenario) -> None:
    assert ids(some) == [f"w{number}" for number in range(9, -1, -1)]


@pytest.mark.parametrize(
    ("filters", "expected"),
    [
        ({"name": "v"}, ["w8", "w6", "w4", "w2", "w0"]),
        ({"states": frozenset({WorkflowState.COMPLETED})}, ["w1", "w0"]),
        ({"attributes": (("n", 3),)}, ["w3"]),
        ({"attributes": (("even", True), ("one", 1))}, ["w8", "w6", "w4", "w2", "w0"]),
        ({"attributes": (("even", True), ("n", 3))}, []),
        ({"attributes": (("one", True),)}, []),  # which is not the number 1
        ({"attributes": (("other", 1),)}, []),
        ({"namespace": "team"}, []),
    ],
)
def test_filters(some: CoreScenario, filters: dict[str, Any], expected: list[str]) -> None:
    assert ids(some, **filters) == expected


@pytest.mark.parametrize("attributes", [(), (("one", 1),)])
@pytest.mark.parametrize("at_once", [2, 3, 5, 10, 2_000])
def test_pages(
    some: CoreScenario, attributes: Any, at_once: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A page ends when it is full, or when enough was looked at."""
    monkeypatch.setattr(steps, "SEARCHED_ROWS", at_once)
    found = workflow_ids(some.machine.state, Filter(name="v", attributes=attributes), 2)
    assert found == ["w8", "w6", "w4", "w2", "w0"]


def test_definitions_and_results(some: CoreScenario) -> None:
    state = some.machine.state
    assert [one.name for one in list_definitions(state)[0]] == ["v", "w"]
    assert [one.name for one in list_definitions(state, 1, "v")[0]] == ["w"]
    assert node_results(state, "w0", "a") == ([(0, b"A")], False)
    assert node_results(state, "w0", "a", first=1) == ([], False)
    missing = node_results(state, "w0", "z")
    assert isinstance(missing, Rejected)
    assert missing.reason is Reason.NODE_NOT_FOUND


def test_every_reason_has_words() -> None:
    for why in Why:
        assert "{" not in reason_text((int(why), "this"))


def test_refusals_say_what_to_do(some: CoreScenario) -> None:
    workflow = next(iter(flow_tables(some.machine.state).workflows.values()))
    for wanted in ("open", "asks", "approval", "upgrade"):
        assert "only" in text_of(node_not_open(workflow, "a", "DONE", wanted))
    assert "cannot commit facts" in text_of(bad_commit("facts", "part"))
    assert all(callable(sentence) for sentence in SENTENCES.values())


def test_who_may_not_decide_learns_who_may(some: CoreScenario) -> None:
    workflow = next(iter(flow_tables(some.machine.state).workflows.values()))
    assert "requires the role editor or boss" in text_of(
        others_decide(workflow, "ok", "ann", ("editor", "boss"))
    )
    assert "another user must decide" in text_of(others_decide(workflow, "ok", "ann"))
