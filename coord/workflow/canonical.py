"""The one form of a definition. Two definitions that mean the same have the same digest.

Nodes stand after those that they name, and by name where that leaves a choice. What says no more
than a default is left out.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Mapping
from operator import attrgetter
from typing import Final

from coord.pb import workflow_pb2 as pb
from coord.workflow.arguments import joined
from coord.workflow.conditions import comparisons
from coord.workflow.forms import (
    DEFAULT_MAX_REPEATS,
    DEFAULT_MAX_TASKS,
    DEFAULT_WINDOW,
    MAX_DEPTH,
)
from coord.workflow.lists import nodes_mapped

_GUARDS: Final = {
    "max_tasks": DEFAULT_MAX_TASKS,
    "max_depth": MAX_DEPTH,
    "max_repeats": DEFAULT_MAX_REPEATS,
}


def arranged(definition: pb.WorkflowDefinition) -> pb.WorkflowDefinition:
    """Return a correct definition in its one form."""
    found = pb.WorkflowDefinition()
    found.CopyFrom(definition)
    nodes = {node.name: node for node in definition.nodes}
    del found.nodes[:]
    found.nodes.extend([_simplest(nodes[name]) for name in in_order(predecessors(nodes.values()))])
    for name, default in _GUARDS.items():
        if getattr(found.guards, name) == default:
            found.guards.ClearField(name)
    if not found.guards.ByteSize():
        found.ClearField("guards")
    if last_nodes(nodes.values()) == [found.output]:
        found.output = ""
    return found


def predecessors(nodes: Iterable[pb.NodeSpec]) -> dict[str, set[str]]:
    """Return the nodes that each node comes after. One that does not need all of its edges also
    waits for those that it names elsewhere."""
    return {node.name: {edge.node for edge in node.after} | _named(node) for node in nodes}


def _named(node: pb.NodeSpec) -> set[str]:
    if not 0 < node.join < len(node.after):
        return set()
    facts = [fact for one in (node.when, node.loop.until) for _, fact in comparisons(one)]
    found = {*nodes_mapped(node.map), *[fact.node for fact in facts]}
    found.update([one.node or one.fact_of for one in (*node.input, *node.computed)])
    return found - {"", node.name}


def in_order(before: Mapping[str, set[str]]) -> list[str]:
    """Return the names, each after those that come before it. Names in a circle, and all that comes
    after them, are left out."""
    after: dict[str, list[str]] = {name: [] for name in before}
    for name, others in before.items():
        for other in others & before.keys():
            after[other].append(name)
    missing = {name: len(others & before.keys()) for name, others in before.items()}
    ready = [name for name, count in missing.items() if count == 0]
    heapq.heapify(ready)
    order = []
    while ready:
        name = heapq.heappop(ready)
        order.append(name)
        for one in after[name]:
            missing[one] -= 1
            if missing[one] == 0:
                heapq.heappush(ready, one)
    return order


def last_nodes(nodes: Iterable[pb.NodeSpec]) -> list[str]:
    """Return the nodes that nothing comes after."""
    before = predecessors(nodes)
    named = set().union(*before.values())
    return sorted(before.keys() - named)


def _simplest(node: pb.NodeSpec) -> pb.NodeSpec:
    found = pb.NodeSpec()
    found.CopyFrom(node)
    if found.join == len(found.after):
        found.join = 0
    if found.HasField("map"):
        found.map.window = 0 if found.map.window == DEFAULT_WINDOW else found.map.window
        found.map.batch = 0 if found.map.batch == 1 else found.map.batch
    if found.approve.quorum == 1:
        found.approve.quorum = 0
    # Later rounds of a loop get the last result in the place of the first of several arguments.
    is_one = len(found.input) == 1 or not found.HasField("loop")
    constant = _constant(found.input) if is_one else None
    if constant is not None:
        found.args = constant
    if constant is not None or _is_default(found):
        del found.input[:]
    return found


def _constant(arguments: Iterable[pb.Argument]) -> bytes | None:
    """Return arguments that are all known as one input; None if they are not."""
    parts = [*arguments]
    if not parts or any(part.in_list or part.WhichOneof("is") != "value" for part in parts):
        return None
    if len({bool(part.name) for part in parts}) > 1:
        return None
    return joined([(part.name, part.value) for part in sorted(parts, key=attrgetter("name"))])


def _is_default(node: pb.NodeSpec) -> bool:
    """Return whether a node would have these arguments without them, too."""
    parts = [*node.input]
    if not parts or any(part.name or part.in_list or part.field for part in parts):
        return False
    kinds = [part.WhichOneof("is") for part in parts]
    if node.HasField("map"):
        indexes = [part.list_index for part in parts]
        return set(kinds) == {"item"} and indexes == [*range(len(node.map.lists) or 1)]
    if not node.after:
        return kinds == ["input"] and not parts[0].input
    is_certain = not node.join and all(edge.on == pb.EDGE_KIND_SUCCESS for edge in node.after)
    return (
        is_certain
        and kinds == ["node"] * len(kinds)
        and ([part.node for part in parts] == [edge.node for edge in node.after])
    )
