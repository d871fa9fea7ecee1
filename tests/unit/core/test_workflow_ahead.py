"""What a leader expects of results before they are applied."""

from __future__ import annotations

import pytest

from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks
from coord.core.workflows.operations.start import StartWorkflow
from coord.core.workflows.queries.lookahead import opened_by
from tests.support.core_scenario import CoreScenario
from tests.support.core_workflows import task_of_node


def expected(scenario: CoreScenario, node: str) -> dict[str, int]:
    """How many tasks the result of a node's task opens, by queue."""
    task = task_of_node(scenario.machine.state, node)
    command = CompleteTasks([CompleteItem(task.task_id, task.token, b"")])
    opened = opened_by(scenario.machine.state, "", command)
    return {queue: count for ((_, queue), _), count in opened.items()}


@pytest.mark.parametrize(
    ("nodes", "queues"),
    [
        ("a;b/<a", {"q": 1}),
        ("a;b/<a;c/<a/queue=z", {"q": 1, "z": 1}),
        ("a;b;c/<a+b", {}),
        ("a;b;c/<a+b/join=1", {"q": 1}),
        ("a;b/<a!", {}),
        ("a;b/<a*", {"q": 1}),
        ("a;b/<a/when=a.ok=true", {}),
        ("a;b/<a/wait=s", {}),
        ("a/loop=a.ok=true:3", {"q": 1}),
    ],
)
def test_the_next_tasks(nodes: str, queues: dict[str, int]) -> None:
    scenario = CoreScenario()
    for line in ("open a", f"define name=w nodes={nodes}", "start id=w1 name=w"):
        scenario.run(line)
    assert expected(scenario, "w1/a") == queues
    scenario.run("pause-workflow id=w1")
    assert expected(scenario, "w1/a") == {}


def test_the_next_item_of_a_map() -> None:
    scenario = CoreScenario()
    scenario.run("open a")
    scenario.run("define name=w nodes=a;m/<a/map=a:1;z/<m/queue=z")
    scenario.run("start id=w1 name=w")
    scenario.run("finish a node=w1/a items=1|2")
    assert expected(scenario, "w1/m") == {"q": 1}
    scenario.run("finish a node=w1/m")
    assert expected(scenario, "w1/m") == {"z": 1}


def test_a_stale_token_opens_nothing() -> None:
    scenario = CoreScenario()
    for line in ("open a", "define name=w nodes=a;b/<a", "start id=w1 name=w"):
        scenario.run(line)
    task = task_of_node(scenario.machine.state, "w1/a")
    command = CompleteTasks([CompleteItem(task.task_id, 99, b""), CompleteItem("t99", 1, b"")])
    assert opened_by(scenario.machine.state, "", command) == {}


def test_the_first_tasks_of_a_workflow() -> None:
    scenario = CoreScenario()
    for line in ("open a", "define name=w nodes=a;b/queue=z;c/<a;d/wait=s"):
        scenario.run(line)
    state = scenario.machine.state

    def first(workflow_id: str, definition: str) -> dict[str, int]:
        opened = opened_by(state, "", StartWorkflow(workflow_id, definition, b""))
        return {queue: count for ((_, queue), _), count in opened.items()}

    assert first("", "w") == first("w1", "w") == {"q": 1, "z": 1}
    assert first("w1", "unknown") == {}
    scenario.run("start id=w1 name=w")
    assert first("w1", "w") == {}
