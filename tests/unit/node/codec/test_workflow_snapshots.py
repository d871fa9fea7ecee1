"""A state with a definition is the same once it was restored from the bytes of a snapshot."""

from __future__ import annotations

from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.machine import Machine
from coord.core.workflows.operations.definitions import DefinitionPut, PutDefinition
from coord.node.codec.snapshot import decode_snapshot
from coord.node.codec.workflows.definitions import canonical, definition_in
from coord.pb import task_spec_pb2
from coord.pb import workflow_pb2 as pb
from tests.support.core_rows import read_rows
from tests.support.row_source import chunks_of

_TASK = pb.TaskNode(task=task_spec_pb2.TaskSpec(queue="q"))
_FACT = pb.Condition.Fact(node="a", name="n", value=pb.FactValue(number=1))
DEFINITION = pb.WorkflowDefinition(
    name="w",
    nodes=[
        pb.NodeSpec(name="a", task=_TASK),
        pb.NodeSpec(
            name="b",
            task=_TASK,
            after=[pb.Edge(node="a")],
            when=pb.Condition(any=pb.Condition.Combined(of=[pb.Condition(fact=_FACT)])),
            input=[pb.Argument(name="x", node="a")],
        ),
    ],
)


def test_a_restored_definition_has_the_same_digest() -> None:
    machine = Machine()
    put = PutDefinition(definition_in(DEFINITION), *canonical(DEFINITION))
    applied = machine.apply(Batch(1, 1, [Request(RaiseLevel(6), None), Request(put, None)]))
    assert isinstance(applied.replies[1], DefinitionPut)
    restored = Machine.from_rows(decode_snapshot(chunks_of(read_rows(machine))))
    assert restored.digest() == machine.digest()
