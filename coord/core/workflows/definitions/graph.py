"""The compiled graph of a definition: the edges and dependencies between its nodes.

A workflow shares the graph of its definition until one of its tasks adds nodes. From then on it has
its own copy."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from coord.core.base.values import crc_of
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.definitions.model import (
    NODE_ARGUMENTS,
    ArgumentKind,
    Child,
    Condition,
    Definition,
    EdgeKind,
    ListKind,
    MapOver,
    Node,
    Wait,
    facts_in,
    lists_of,
)

SUCCESS: Final = int(EdgeKind.SUCCESS)
FAILURE: Final = int(EdgeKind.FAILURE)
DONE: Final = int(EdgeKind.DONE)
SKIPPED: Final = int(EdgeKind.SKIPPED)
NEEDED: Final = -1
"""Not an edge: the node at its end does not open before this one has ended, however it ends."""

_HANDLE: Final = frozenset({FAILURE, DONE})

NO_NODE: Final = -1


def needed_of(node: Node) -> int:
    """Return how many edges must hold before a node opens."""
    return node.join or len(node.after)


def is_partial(node: Node) -> bool:
    """Return whether a node opens although some of its edges do not hold."""
    return 0 < node.join < len(node.after)


def names_needed(node: Node) -> list[str]:
    """Return the nodes that must have ended before a node opens, even if its join holds: those over
    whose items it maps, whose facts it compares, or whose results it names. The nodes in `after`
    are left out where the join sees to that. If it does not need all of them, the node works on the
    results that are there."""
    found = [
        fact.node for one in (node.when, node.loop and node.loop.until) for fact in _facts(one)
    ]
    if node.map is not None:
        found += [one.of for one in lists_of(node.map) if one.of]
    after = {edge.node for edge in node.after}
    found += [one.of for one in node.input if one.kind == ArgumentKind.FACT]
    found += [one.of for one in node.computed if one.kind in NODE_ARGUMENTS]
    results = [one.of for one in node.input if one.kind == ArgumentKind.NODE]
    found += [name for name in results if name not in after]
    seen = {node.name} if is_partial(node) else {node.name, *after}
    return [name for name in dict.fromkeys(found) if name not in seen]


def _facts(condition: Condition | None) -> list[Condition]:
    return [] if condition is None else facts_in(condition)


GONE: Final = Node("", Wait())
"""What stands where an upgrade has removed a node, and no other has taken its place."""


class Graph:
    """`successors` holds, for each node, the edges that begin at it: the place of the other end and
    an `EdgeKind`, or `NEEDED`. `needs` is the other direction of the latter. `parents` holds the
    node whose commit has added this one, or `NO_NODE`; `children` is the other direction."""

    __slots__ = (
        "children",
        "count",
        "handles",
        "item_sources",
        "mapped",
        "needs",
        "nodes",
        "output",
        "parents",
        "places",
        "repeats",
        "roots",
        "successors",
        "tails",
        "tasks",
        "units",
    )

    def __init__(self) -> None:
        self.nodes: list[Node] = []
        self.count = 0  # of the nodes without those that are gone
        self.places: dict[str, int] = {}
        self.successors: list[list[tuple[int, int]]] = []
        self.handles: list[bool] = []  # whether somebody takes up the failure of a node
        self.mapped: dict[int, list[int]] = {}  # by the node whose items they work on
        self.item_sources: set[int] = set()  # nodes whose tasks have items that a map wants
        self.needs: dict[int, list[int]] = {}
        self.parents: list[int] = []
        self.children: dict[int, list[int]] = {NO_NODE: []}
        self.units: dict[int, int] = {}  # of a map: the number of the task that has added a node
        self.tails: dict[tuple[int, int], int] = {}  # and the last node that it has added
        self.roots: list[int] = []  # nodes of the definition that come after nothing
        self.repeats: dict[Repeat, int] = {}  # added nodes by what they do, and their input
        self.tasks = 0  # that every workflow has, apart from those of maps and loops
        self.output = NO_NODE

    def copy(self) -> Graph:
        """Return a graph that can grow apart from this one."""
        one = Graph()
        one.nodes = list(self.nodes)
        one.count = self.count
        one.places = dict(self.places)
        one.successors = [list(edges) for edges in self.successors]
        one.handles = list(self.handles)
        one.mapped = {place: list(nodes) for place, nodes in self.mapped.items()}
        one.item_sources = set(self.item_sources)
        one.needs = dict(self.needs)
        one.parents = list(self.parents)
        one.children = {parent: list(nodes) for parent, nodes in self.children.items()}
        one.units = dict(self.units)
        one.tails = dict(self.tails)
        one.roots = self.roots
        one.tasks = self.tasks
        one.repeats = dict(self.repeats)
        one.output = self.output
        return one

    def draw(self, definition: Definition, order: Sequence[int]) -> None:
        """Add the nodes of a definition to an empty graph."""
        nodes = definition.nodes
        tasks = [node for node in nodes if isinstance(node.does, TaskSpec) and node.map is None]
        self.tasks = len(tasks)
        self._add(zip(order or range(len(nodes)), nodes, strict=True), NO_NODE)
        self.output = self.places[definition.output] if definition.output else self.tail(NO_NODE)

    def grow(self, parent: int, unit: int, nodes: Sequence[tuple[int, Node]]) -> None:
        """Add the nodes that one task has committed, with their places. They have their full names.
        `unit`: the number of the task in its map; otherwise `NO_NODE`."""
        self._add(nodes, parent)
        if unit != NO_NODE:
            added = [place for place, _ in nodes]
            self.units.update(dict.fromkeys(added, unit))
            self.tails[parent, unit] = self._last_of(added)

    def tail(self, parent: int, first: int = 0) -> int:
        """Return the only node of those with this parent, from place `first` on, that nothing comes
        after; `NO_NODE` if there are several, or none."""
        return self._last_of([place for place in self.children[parent] if place >= first])

    def starts_workflows(self, place: int) -> bool:
        """Return whether a node starts a child workflow, or one for each item."""
        return isinstance(self.nodes[place].does, Child)

    def _last_of(self, places: Iterable[int]) -> int:
        found = [place for place in places if not self.successors[place]]
        return found[0] if len(found) == 1 else NO_NODE

    def _add(self, nodes: Iterable[tuple[int, Node]], parent: int) -> None:
        added = list(nodes)
        for place, node in added:
            self._put(place, node, parent)
        for place, node in added:
            self._connect(place, node, parent)

    def _put(self, place: int, node: Node, parent: int) -> None:
        missing = place + 1 - len(self.nodes)
        if missing > 0:
            self.nodes += [GONE] * missing
            self.successors += [[] for _ in range(missing)]
            self.handles += [False] * missing
            self.parents += [NO_NODE] * missing
        self.count += 1
        self.nodes[place], self.parents[place] = node, parent
        self.places[node.name] = place
        self.children.setdefault(parent, []).append(place)

    def _connect(self, place: int, node: Node, parent: int) -> None:
        for name, on in node.after:
            before = self.places[name]
            self.successors[before].append((place, on))
            if on in _HANDLE or (on == SUCCESS and is_partial(node)):
                self.handles[before] = True
        needed = [self.places[name] for name in names_needed(node)]
        if needed:
            self.needs[place] = needed
        for before in needed:
            self.successors[before].append((place, NEEDED))
        if not node.after and parent == NO_NODE:
            self.roots.append(place)
        if node.map is not None:
            self._connect_map(place, node.map)
        key = None if parent == NO_NODE else repeat_key(node)
        if key is not None:
            self.repeats[key] = self.repeats.get(key, 0) + 1

    def _connect_map(self, place: int, over: MapOver) -> None:
        if not over.lists:  # the tasks of other maps are counted when these open
            self.mapped.setdefault(self.places[over.over], []).append(place)
        for one in lists_of(over):
            has_items = one.kind == ListKind.ITEMS and self.nodes[self.places[one.of]].map is None
            if has_items or one.kind == ListKind.FLATTENED:
                self.item_sources.add(self.places[one.of])


def compiled(definition: Definition, order: Sequence[int] = ()) -> Graph:
    """Return the graph of a definition. `order`: the place of each node, if they do not stand as in
    the definition."""
    graph = Graph()
    graph.draw(definition, order)
    return graph


Repeat = tuple[str, int]
"""What a node does, and a hash of its input."""


def repeat_key(node: Node) -> Repeat | None:
    """Return what a node that was added at run time has in common with its repetitions. None if it
    works on results, since it is not known yet whether these are the same."""
    kind = kind_of(node)
    return None if kind is None or node.args is None else (kind, crc_of(node.args))


def kind_of(node: Node) -> str | None:
    """Return the type of a node's task, or the digest of its workflow; None if it has neither, or
    one for each item."""
    if node.map is not None or not isinstance(node.does, TaskSpec | Child):
        return None
    return node.does.type if isinstance(node.does, TaskSpec) else node.does.digest
