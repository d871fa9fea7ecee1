"""The largest requests about workflows.

What is too much for one entry goes on in the next ones, so these end with a world that is idle."""

from __future__ import annotations

from typing import Any, Final

from bench.bounds.world import HOUR_MS, World
from coord.core.base.limits import LIMITS
from coord.node.codec.tasks.commands import TaskKind
from coord.node.codec.workflows.commands import WorkflowKind
from coord.pb import task_pb2, task_spec_pb2
from coord.pb import workflow_pb2 as pb

_EDGES_A_NODE: Final = LIMITS.max_workflow_edges // (LIMITS.max_workflow_nodes - 1)


def _task(queue: str) -> pb.TaskNode:
    return pb.TaskNode(task=task_spec_pb2.TaskSpec(queue=queue, type="t"))


def _settle(world: World) -> None:
    while world.machine.has_chores:
        world.idle()


def _define(world: World, name: str, nodes: list[pb.NodeSpec]) -> None:
    _settle(world)
    definition = pb.WorkflowDefinition(name=name, nodes=nodes)
    world.run(WorkflowKind.PUT_DEFINITION, pb.PutDefinitionRequest(definition=definition))


def _start(world: World, name: str, workflow_id: str) -> None:
    request = pb.StartWorkflowRequest(id=workflow_id, definition=name)
    world.run(WorkflowKind.START_WORKFLOW, request)


def _claim(world: World, queue: str, count: int = 1) -> list[tuple[str, int]]:
    claim = task_pb2.ClaimRequest(queues=[queue], max_tasks=count, lease_ttl_ms=HOUR_MS)
    reply = world.run(TaskKind.CLAIM_TASKS, claim).reply
    return [(task_id, token) for task_id, token, _, _ in reply.tasks]


def put_definition(world: World, n: int) -> Any:
    """Return a definition with as many nodes and edges as it may have."""
    nodes: list[pb.NodeSpec] = []
    for number in range(LIMITS.max_workflow_nodes):
        before = nodes[max(0, number - _EDGES_A_NODE) : number]
        after = [pb.Edge(node=node.name) for node in before]
        nodes.append(pb.NodeSpec(name=f"n{number}", task=_task("large"), after=after))
    definition = pb.WorkflowDefinition(name=f"large{n}", nodes=nodes)
    return pb.PutDefinitionRequest(definition=definition)


def start(world: World, n: int) -> Any:
    """Return the start of a workflow all of whose nodes open at once."""
    nodes = [
        pb.NodeSpec(name=f"n{number}", task=_task("wide"))
        for number in range(LIMITS.max_workflow_nodes)
    ]
    _define(world, "wide", nodes)
    return pb.StartWorkflowRequest(id=f"wide{n}", definition="wide")


def _planned(world: World, n: int) -> tuple[str, int]:
    """Start a workflow with a map, and return its first task with its token."""
    work = pb.NodeSpec(
        name="work",
        task=_task("items"),
        after=[pb.Edge(node="plan")],
        map=pb.MapSpec(over="plan", window=LIMITS.max_map_items),
    )
    _define(world, "map", [pb.NodeSpec(name="plan", task=_task("plan")), work])
    _start(world, "map", f"map{n}-{world.machine.revision}")
    return _claim(world, "plan")[0]


def _complete(held: tuple[str, int], commit: pb.Commit) -> Any:
    task_id, token = held
    item = task_pb2.CompleteItem(task_id=task_id, fencing_token=token, commit=commit)
    return task_pb2.CompleteRequest(items=[item])


def commit_items(world: World, n: int) -> Any:
    """Return a commit with as many items as it may have."""
    items = [pb.MapItem(payload=b"i" * 100)] * LIMITS.max_map_items
    return _complete(_planned(world, n), pb.Commit(items=items))


def add_nodes(world: World, n: int) -> Any:
    """Return a commit with as many nodes as it may have."""
    children = [
        pb.NodeSpec(name=f"n{number}", task=_task("added"), args=b"%d" % number)
        for number in range(LIMITS.max_added_nodes)
    ]
    return _complete(_planned(world, n), pb.Commit(children=children))


def complete_steps(world: World, n: int) -> Any:
    """Return the results of the first steps of many workflows."""
    first = pb.NodeSpec(name="a", task=_task("steps"))
    second = pb.NodeSpec(name="b", task=_task("next"), after=[pb.Edge(node="a")])
    return _complete_first(world, n, "steps", [first, second])


def end_workflows(world: World, n: int) -> Any:
    """Return the results of many workflows with one step."""
    return _complete_first(world, n, "single", [pb.NodeSpec(name="a", task=_task("single"))])


def _complete_first(world: World, n: int, name: str, nodes: list[pb.NodeSpec]) -> Any:
    _define(world, name, nodes)
    for number in range(LIMITS.max_batch_items):
        _start(world, name, f"{name}{n}-{number}")
    items = [
        task_pb2.CompleteItem(task_id=task_id, fencing_token=token, result=b"r" * 100)
        for task_id, token in _claim(world, name, LIMITS.max_batch_items)
    ]
    return task_pb2.CompleteRequest(items=items)


def cancel(world: World, n: int) -> Any:
    """Return the cancel of a workflow with very many ready tasks."""
    return _control(world, n, pb.WORKFLOW_CONTROL_CANCEL)


def pause(world: World, n: int) -> Any:
    """Return the pause of a workflow with very many ready tasks."""
    return _control(world, n, pb.WORKFLOW_CONTROL_PAUSE)


def _control(world: World, n: int, control: pb.WorkflowControl) -> Any:
    held = _planned(world, n)
    items = [pb.MapItem(payload=b"i" * 100)] * LIMITS.max_map_items
    world.run(TaskKind.COMPLETE_TASKS, _complete(held, pb.Commit(items=items)))
    _settle(world)
    workflow = next(world.machine.state.parts["workflows"].workflows.keys_between(reverse=True))
    name = world.machine.state.parts["workflows"].workflows[workflow].name[1]
    return pb.ControlWorkflowRequest(id=name, control=control)
