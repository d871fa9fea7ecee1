"""What has to hold between the nodes of a definition.

A mistake is told once: what only follows from it is not looked at. `unclear` are nodes whose place
in the graph is not known, because it could not be read.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from itertools import islice
from typing import Final

from coord.pb import workflow_pb2 as pb
from coord.workflow.canonical import in_order, predecessors
from coord.workflow.computed import place_of
from coord.workflow.conditions import comparisons
from coord.workflow.forms import DEFAULT_MAX_TASKS, MAX_DEPTH
from coord.workflow.joins import Joins, too_high
from coord.workflow.lists import lists_in, node_of
from coord.workflow.problems import MAX_PROBLEMS, Path, Problem, did_you_mean

MAX_EDGES: Final = 4_000
MAX_BYTES: Final = 1_048_576
_MAX_HINTS: Final = 20  # each compares a name with all others
_MAX_NODE_NAME_BYTES: Final = 256
_FACTS: Final = {
    "approve": {"approved": "flag", "decided_by": "text"},
    "wait": {"signal": "text", "timed_out": "flag"},
    "map": {"done": "number", "failed": "number", "total": "number"},
}
_TYPES: Final = {"flag": "true or false", "text": "a string", "number": "a number"}


def graph_problems(
    definition: pb.WorkflowDefinition, unclear: Collection[str], depth: int = 0
) -> list[Problem]:
    """Return what is wrong between the nodes of a definition. `depth` is how deep the workflows in
    it stand in each other."""
    if found := [*_size_problems(definition)]:
        return found  # the other checks take long on a graph beyond the limits
    found = [*islice(_Checker(definition, unclear).problems(), MAX_PROBLEMS + 1)]
    if len(found) > MAX_PROBLEMS:
        found[-1] = Problem("too many errors; the rest was not checked", found[-1].path)
    most = definition.guards.max_depth or MAX_DEPTH
    if depth > most:
        text = f"workflows are nested {depth} deep in this one, but guards.max_depth is {most}"
        found.append(Problem(f"{text}: start some of them from tasks", ("guards", "max_depth")))
    return found


def _size_problems(definition: pb.WorkflowDefinition) -> Iterator[Problem]:
    edges = sum(len(node.after) for node in definition.nodes)
    if (size := definition.ByteSize()) > MAX_BYTES:
        text = f"this has {size} bytes, but the limit is {MAX_BYTES}: store large inputs elsewhere"
        yield Problem(text, ("nodes",))
    if not definition.nodes:
        yield Problem("a workflow needs at least one node", ("nodes",))
    if edges > MAX_EDGES:
        text = (
            f"{edges} edges exceed the limit of {MAX_EDGES}: join large groups of nodes through "
            "an intermediate node"
        )
        yield Problem(text, ("nodes",))


class _Checker:
    def __init__(self, definition: pb.WorkflowDefinition, unclear: Collection[str]) -> None:
        self._definition = definition
        self._hints_left = _MAX_HINTS
        self._nodes = {node.name: node for node in definition.nodes}
        self._before = predecessors(definition.nodes)
        self._order = in_order(self._before)
        self._unclear = {*unclear} | {
            name for name, before in self._before.items() if not before <= self._nodes.keys()
        }
        self._unclear |= self._nodes.keys() - {*self._order}
        self._above: dict[str, set[str]] = {}  # all nodes that come before one
        for name in self._order:
            above = self._before[name] & self._nodes.keys()
            self._above[name] = above.union(*(self._above[one] for one in above))

    def problems(self) -> Iterator[Problem]:
        for node in self._definition.nodes:
            yield from self._name(node.name)
            yield from self._references(node)
        yield from self._circles()
        yield from self._joins()
        for node in self._definition.nodes:
            yield from self._map(node)
            yield from self._loop(node)
            yield from self._facts(node)
            yield from self._arguments(node)
            yield from self._computed(node)
        yield from self._types_of_facts()
        yield from self._output()
        yield from self._counts()
        yield from self._times()

    # ---- names and references

    def _name(self, name: str) -> Iterator[Problem]:
        is_long = len(name.encode()) > _MAX_NODE_NAME_BYTES
        if not name or "/" in name or not name.isprintable() or is_long:
            text = f"invalid node name {name[:60]!r}: use a short name without a slash"
            yield Problem(text, ("nodes", name), of_key=True)

    def _references(self, node: pb.NodeSpec) -> Iterator[Problem]:
        for number, edge in enumerate(node.after):
            yield from self._missing(edge.node, ("nodes", node.name, "after", number))

    def _missing(self, name: str, path: Path) -> Iterator[Problem]:
        if name not in self._nodes:
            self._hints_left -= 1
            others = (
                [one for one in self._nodes if one not in path] if self._hints_left >= 0 else []
            )
            yield Problem(f"unknown node {name!r}{did_you_mean(name, others)}", path)

    def _circles(self) -> Iterator[Problem]:
        left = [name for name in self._nodes if name not in self._above]
        seen: set[str] = set()
        for start in left:
            way = self._way_back(start, seen)
            if way:
                text = f"{' -> '.join([*way, way[0]])} is a cycle: remove one of these edges"
                yield Problem(text, ("nodes", way[0], "after"))

    def _way_back(self, start: str, seen: set[str]) -> list[str]:
        """Return a circle that one comes to when one goes back from a node, in the direction in
        which its nodes run; [] if it is known. Add the nodes on the way to `seen`."""
        way: dict[str, int] = {}
        name = start
        while name not in way:
            if name in seen:
                return []
            way[name] = len(way)
            seen.add(name)
            name = min(x for x in self._before[name] if x in self._nodes and x not in self._above)
        circle = [*way][way[name] :][::-1]
        first = circle.index(min(circle))
        return circle[first:] + circle[:first]

    def _joins(self) -> Iterator[Problem]:
        joins = Joins()
        for name in self._order:
            node = self._nodes[name]
            if self._is_unclear(name):
                if name not in self._unclear and (text := too_high(node)):
                    yield Problem(text, ("nodes", name, "join"))
                node = pb.NodeSpec(name=name)
            if text := joins.add(node):
                field = "join" if text.startswith("join") else "after"
                yield Problem(text, ("nodes", name, field))

    def _is_unclear(self, name: str) -> bool:
        return name in self._unclear or not self._unclear.isdisjoint(self._above.get(name, ()))

    def _comes_before(
        self, name: str, node: pb.NodeSpec, path: Path, why: str
    ) -> Iterator[Problem]:
        """Yield a problem unless a node has ended when another one opens."""
        if name not in self._nodes:
            yield from self._missing(name, path)
        elif name == node.name:
            yield Problem(f"{name!r} has not run yet: {why} of an upstream node", path)
        elif not self._is_unclear(node.name) and name not in self._above[node.name]:
            if node.name in self._above.get(name, ()):
                text = f"{name!r} comes after {node.name!r}: {why} of an upstream node"
            else:
                text = f"{name!r} may not have finished yet: add it to after"
            yield Problem(text, path)

    # ---- what nodes work on

    def _map(self, node: pb.NodeSpec) -> Iterator[Problem]:
        if not node.HasField("map"):
            return
        path: Path = ("nodes", node.name, "map")
        does = node.WhichOneof("does")
        if does not in {"task", "workflow", None}:
            text = "only tasks and workflows can be mapped: remove map"
            yield Problem(text, path)
        if does == "workflow" and node.map.batch > 1:
            yield Problem(
                "a mapped workflow takes one item at a time: remove batch", (*path, "batch")
            )
        for name in ("loop", "args"):
            if node.HasField(name):
                text = (
                    f"a node with a map cannot have {name}: its input is the item; use input to "
                    "pass more"
                )
                yield Problem(text, ("nodes", node.name, name))
        for number, one in enumerate(lists_in(node.map)):
            place = (*path, "over", number) if len(node.map.lists) > 1 else (*path, "over")
            yield from self._list(node, one, place)

    def _list(self, node: pb.NodeSpec, one: pb.MapList, path: Path) -> Iterator[Problem]:
        over = node_of(one)
        if over is None:
            return
        misplaced = [*self._comes_before(over, node, path, "map over the items")]
        yield from misplaced
        source = self._nodes.get(over)
        if source is None or misplaced:
            return
        if one.HasField("items_of") and not _has_items(source):
            text = (
                f"{over!r} has neither items nor a list of results: map over a task, a map, a"
                " workflow, or a wait for all of several signals"
            )
            yield Problem(text, path)
        elif one.HasField("flatten") and not source.HasField("map"):
            text = f"only a map can be flattened, and {over!r} is not a map: map over its items"
            yield Problem(text, path)
        elif one.field and source.HasField("map"):
            yield Problem(f"{over!r} is a map, and its list of results has no field", path)

    def _loop(self, node: pb.NodeSpec) -> Iterator[Problem]:
        if node.HasField("loop") and node.WhichOneof("does") not in {"task", "workflow", None}:
            text = "only tasks and workflows can loop: remove loop"
            yield Problem(text, ("nodes", node.name, "loop"))

    def _arguments(self, node: pb.NodeSpec) -> Iterator[Problem]:
        seen: dict[str, int] = {}
        for one in node.input:
            number = seen[one.name] = seen.get(one.name, -1) + 1
            place = (one.name or 0, number) if one.in_list else (one.name or number,)
            path: Path = ("nodes", node.name, "input", *place)
            if one.WhichOneof("is") == "node":
                yield from self._comes_before(one.node, node, path, "use the result")
            elif one.WhichOneof("is") == "fact_of":
                yield from self._comes_before(one.fact_of, node, path, "use a fact")
                yield from self._known_fact(
                    pb.Condition.Fact(node=one.fact_of, name=one.field), path
                )
            elif one.item and not node.HasField("map"):
                yield Problem("item is only available in a node with a map: add map", path)
            elif one.item and one.list_index >= (count := len(node.map.lists) or 1):
                text = f"the lists of this map have indexes 0 to {count - 1}"
                yield Problem(f"{text}: add list {one.list_index} to over", path)

    def _computed(self, node: pb.NodeSpec) -> Iterator[Problem]:
        for one in node.computed:
            place = place_of(one.name)
            path: Path = ("nodes", node.name, *place)
            if one.node or one.fact_of:
                yield from self._comes_before(one.node or one.fact_of, node, path, "use a value")
            if one.fact_of:
                fact = pb.Condition.Fact(node=one.fact_of, name=one.field)
                yield from self._known_fact(fact, path)
            elif one.item and place[0] != "compensate" and not node.HasField("map"):
                yield Problem("item is only available in a node with a map: add map", path)
            elif one.item and place[0] != "compensate" and node.map.batch > 1:
                yield Problem("the items of a batch can differ in this value: remove batch", path)
            elif one.list_index >= (1 if place[0] == "compensate" else len(node.map.lists) or 1):
                yield Problem(f"there is no list with index {one.list_index} here", path)

    # ---- conditions

    def _facts(self, node: pb.NodeSpec) -> Iterator[Problem]:
        path: Path = ("nodes", node.name)
        for place, fact in comparisons(node.when, (*path, "when")):
            yield from self._comes_before(fact.node, node, (*place, "fact"), "compare a fact")
            yield from self._known_fact(fact, place)
        can_loop = node.WhichOneof("does") in {"task", "workflow"}
        until = node.loop.until if can_loop else pb.Condition()
        for place, fact in comparisons(until, (*path, "loop", "until")):
            if fact.node != node.name:
                yield from self._comes_before(fact.node, node, (*place, "fact"), "compare a fact")
            yield from self._known_fact(fact, place)

    def _known_fact(self, fact: pb.Condition.Fact, path: Path) -> Iterator[Problem]:
        """Check the facts of nodes that are no tasks."""
        source = self._nodes.get(fact.node)
        kind = "map" if source is None or source.HasField("map") else source.WhichOneof("does")
        if source is None or kind not in _FACTS:
            return
        known = _FACTS[kind]
        if fact.name not in known:
            text = f"{fact.node!r} has no fact {fact.name!r}{did_you_mean(fact.name, known)}"
            yield Problem(text, (*path, "fact"))
        elif _type_of(fact) not in {None, known[fact.name]}:
            text = (
                f"{fact.node}.{fact.name} is {_TYPES[known[fact.name]]}: compare it with a value "
                "of that type"
            )
            yield Problem(text, path)

    def _types_of_facts(self) -> Iterator[Problem]:
        """Find facts that are compared with values of several types."""
        types: dict[tuple[str, str], str] = {}
        for node in self._definition.nodes:
            path: Path = ("nodes", node.name)
            found = [*comparisons(node.when, (*path, "when"))]
            found += comparisons(node.loop.until, (*path, "loop", "until"))
            for place, fact in found:
                kind = _type_of(fact)
                before = types.setdefault((fact.node, fact.name), kind or "") if kind else kind
                if kind and before != kind:
                    text = (
                        f"{fact.node}.{fact.name} is compared with {_TYPES[str(before)]} "
                        f"elsewhere, but with {_TYPES[kind]} here: use the same type in both"
                    )
                    yield Problem(text, place)

    # ---- the whole

    def _output(self) -> Iterator[Problem]:
        if self._definition.output:
            yield from self._missing(self._definition.output, ("output",))

    def _counts(self) -> Iterator[Problem]:
        """Compare the tasks that there may be with the guard. Those of a map are counted when its
        items are known."""
        counts = {
            node.name: node.loop.max_iterations or 1
            for node in self._definition.nodes
            if node.HasField("task")
        }
        most = self._definition.guards.max_tasks or DEFAULT_MAX_TASKS
        if sum(counts.values()) > most:
            name = max(counts, key=lambda one: counts[one])
            text = (
                f"there may be {sum(counts.values())} tasks, {counts[name]} of them in {name!r}, "
                f"but guards.max_tasks is {most}: raise it, or lower max_iterations"
            )
            yield Problem(text, ("guards", "max_tasks"))

    def _times(self) -> Iterator[Problem]:
        deadline_ms = self._definition.deadline_ms
        for node in self._definition.nodes:
            is_time = node.HasField("wait") and not node.wait.signals
            if deadline_ms and is_time and node.wait.timeout_ms >= deadline_ms:
                text = f"the workflow times out earlier, after {deadline_ms} ms: raise deadline_ms"
                yield Problem(text, ("nodes", node.name, "sleep_ms"))


def _type_of(fact: pb.Condition.Fact) -> str | None:
    """Return the type of the value that a fact is compared with. Floats are numbers."""
    kind = fact.value.WhichOneof("value")
    return "number" if kind == "real" else kind


def _has_items(node: pb.NodeSpec) -> bool:
    """Return whether a node may have committed items, or has a list of results."""
    if node.HasField("wait"):
        return bool(node.wait.all and len(node.wait.signals) > 1)
    return not node.HasField("approve")
