"""What a leader expects of results before they are applied."""

from __future__ import annotations

import pytest

from coord.core.base.request import RequestId
from coord.core.batch import Batch, Request
from coord.core.machine import Machine
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.spec import TaskSpec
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


@pytest.mark.parametrize(
    ("specs", "before", "opened"),
    [
        ([TaskSpec("q", b"")], "claimed", 1),
        ([TaskSpec("q", b"")], "ready", 0),
        ([TaskSpec("other", b"")], "claimed", 0),
        ([TaskSpec("q", b""), TaskSpec("q", b"")], "claimed", 0),
        ([TaskSpec("q", b"", delay_ms=5)], "claimed", 0),
        ([TaskSpec("q", b"", idempotency_key="k")], "claimed", 0),
    ],
)
def test_a_single_new_task_is_expected_in_an_empty_queue(
    specs: list[TaskSpec], before: str, opened: int
) -> None:
    machine, session = Machine(), RequestId(1, 0, 0)
    requests = [Request(OpenSession(10_000, b"n" * 16)), Request(SubmitTasks([TaskSpec("q", b"")]))]
    if before == "claimed":
        requests.append(Request(ClaimTasks(("q",), 1, 10_000, "w"), session))
    machine.apply(Batch(0, 0, requests))
    assert sum(opened_by(machine.state, "", SubmitTasks(specs)).values()) == opened
