"""Keys and nested guards in the state machine: snapshots, feature levels and invalid requests."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from coord.core.base.json_values import MISSING
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.domains import REGISTRY
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.scheduling.needs import Needs, Strategy
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.flows import Commit
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.data.json_text import Reader
from coord.core.workflows.definitions.model import (
    Argument,
    ArgumentKind,
    Definition,
    Keys,
    Node,
    Wait,
)
from coord.core.workflows.definitions.validation import check_definition
from coord.core.workflows.operations.control import SignalWorkflow
from coord.core.workflows.operations.definitions import PutDefinition
from coord.core.workflows.operations.start import StartWorkflow
from coord.core.workflows.state.tables import flow_tables
from coord.node.codec.workflows.definitions import canonical, definition_in
from coord.workflow.compiling import compiled
from tests.support.core_machine import new_machine
from tests.support.core_rows import read_rows

TASK = TaskSpec("q", b"")
ORDERED = TaskSpec("q", b"", needs=Needs(None, "k", 1, "", int(Strategy.ORDERED)))
KEY = Argument(ArgumentKind.INPUT, "concurrency_key", "a")
GATE = {"wait": {"signals": ["go"]}}


class World:
    """A state machine that is restored from a snapshot after every request."""

    def __init__(self, level: int = 8) -> None:
        self.machine = new_machine(level=level)

    def do(self, command: Any) -> Any:
        (reply,) = self.machine.apply(Batch(0, 1, [Request(command)])).replies
        assert not isinstance(reply, Rejected), reply
        digest = self.machine.digest()
        self.machine = Machine.from_rows(read_rows(self.machine), LIMITS)
        assert self.machine.digest() == digest
        check_state(self.machine.state)
        return reply

    def put(self, name: str, nodes: dict[str, Any], **options: Any) -> dict[str, Any]:
        """Store a definition, and return a node that starts it."""
        found = compiled({"name": name, "nodes": nodes, **options})
        reply = self.do(PutDefinition(definition_in(found), *canonical(found)))
        return {"workflow": {"digest": reply.digest}}


def test_computed_options_survive_a_snapshot() -> None:
    world, node = World(), {"queue": "q", "after": "gate", "labels": {"user": {"input": "a"}}}
    world.put("w", {"gate": GATE, "n": node}, fairness_key={"input": "b"})
    world.do(StartWorkflow("w", "w", b'{"a": "ada", "b": 7}'))
    world.do(SignalWorkflow("w", "go", b"", "s"))
    (task,) = world.machine.state.tasks.values()
    assert (task.labels, task.needs) == ((("user", "ada"),), Needs(fairness_key="7"))


@pytest.mark.parametrize(("level", "workflows"), [(7, 4), (8, 1)])
def test_a_run_counts_nested_tasks_by_the_level_of_its_start(level: int, workflows: int) -> None:
    world = World(level)
    leaf = world.put("leaf", {"gate": GATE})
    middle = world.put("middle", {"a": leaf, "b": leaf})
    world.put("root", {"gate": GATE, "m": {**middle, "after": "gate"}}, guards={"max_tasks": 1})
    world.do(StartWorkflow("w", "root", b""))
    world.do(RaiseLevel(8))
    world.do(SignalWorkflow("w", "go", b"", "s"))
    assert len(flow_tables(world.machine.state).workflows) == workflows


@pytest.mark.parametrize(("level", "state"), [(7, "RUNNING"), (8, "COMPLETED")])
def test_a_signal_reaches_children_by_the_level_of_the_start(level: int, state: str) -> None:
    world = World(level)
    world.put("root", {"child": world.put("leaf", {"gate": GATE})})
    world.do(StartWorkflow("w", "root", b""))
    world.do(RaiseLevel(8))
    world.do(SignalWorkflow("w", "go", b"", "s"))
    assert {one.state.name for one in flow_tables(world.machine.state).workflows.values()} == {
        state
    }


def put(node: Node, keys: Keys | None = None) -> PutDefinition:
    return PutDefinition(Definition("w", (node,), keys=keys), b"", "0" * 64)


@pytest.mark.parametrize(
    "command",
    [
        SubmitTasks([replace(ORDERED)]),
        put(Node("a", ORDERED)),
        put(Node("a", TASK, compensate=ORDERED)),
        put(Node("a", TASK, computed=(KEY,))),
        put(Node("a", TASK), Keys((KEY,))),
        CompleteTasks([CompleteItem("t1", 1, b"", None, Commit(children=(Node("a", ORDERED),)))]),
    ],
)
def test_an_older_feature_level_refuses_keys(command: Any) -> None:
    assert REGISTRY.newer_field(command, 8) is None
    found = REGISTRY.newer_field(command, 7)
    assert found is not None
    assert found[1] == 8


@pytest.mark.parametrize(
    ("command", "message"),
    [
        (put(Node("a", TASK, computed=(KEY._replace(name="queue"),))), "no option 'queue'"),
        (put(Node("a", Wait(("go",)), computed=(KEY,))), "no option"),
        (put(Node("a", TASK, computed=(KEY, KEY))), "computed twice"),
        (put(Node("a", TASK, computed=(KEY._replace(kind=ArgumentKind.NODE),))), "must be a node"),
        (put(Node("a", TASK, computed=(KEY._replace(kind=ArgumentKind.ITEM),))), "requires a map"),
        (put(Node("a", TASK, computed=(KEY._replace(name="labels."),))), "must not be empty"),
        (put(Node("a", TASK), Keys((KEY._replace(kind=ArgumentKind.ITEM),))), "from its input"),
        (put(Node("a", TASK), Keys((KEY,), 1, 9)), "must be one of"),
        (put(Node("a", TASK), Keys((), 0, 4)), "needs a concurrency_key"),
    ],
)
def test_invalid_options_are_refused(command: PutDefinition, message: str) -> None:
    refused = check_definition(command.definition)
    assert refused is not None
    assert message in refused.message


@pytest.mark.parametrize(
    ("other", "found"),
    [
        (b'"' + b'[\\"' * 500 + b'\\\\"', "1"),  # brackets in a string do not nest
        (b"[" + b"{}," * 500 + b"0]", "1"),
        (b"9" * 5_000, "1"),  # beyond the interpreter's limit for digits
        (b"[" * 100 + b"]" * 100, MISSING),
        (b'"\xff"', MISSING),
    ],
    ids=["string", "wide", "number", "deep", "binary"],
)
def test_reading_json_does_not_depend_on_the_interpreter(other: bytes, found: Any) -> None:
    assert Reader(new_machine().state.ctx).value(b'{"b": %b, "a": 1}' % other, "a") == found
