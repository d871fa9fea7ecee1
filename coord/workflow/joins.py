"""Joins that can never hold, because they need a node to end in two ways.

For each node, three sets of others are kept as bits: those that may have succeeded, failed or been
skipped when it opens. A join of all edges needs what each of them needs; another join is content
with what any of them needs. So what is found is certain, but with partial joins not everything
is.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from coord.pb import workflow_pb2 as pb

_WAYS: Final = ("succeed", "fail", "be skipped")
_HOLDS: Final = {
    pb.EDGE_KIND_SUCCESS: (True, False, False),
    pb.EDGE_KIND_FAILURE: (False, True, False),
    pb.EDGE_KIND_DONE: (True, True, False),
    pb.EDGE_KIND_SKIPPED: (False, False, True),
}


class _Ends(NamedTuple):
    """The nodes that may have ended in each way, as bits."""

    succeeded: int
    failed: int
    skipped: int


_ANY: Final = _Ends(-1, -1, -1)


class Joins:
    """The nodes so far. They are added in their order, each after those that come before it."""

    def __init__(self) -> None:
        self._places: dict[str, int] = {}
        self._before: list[_Ends] = []  # how others have ended when a node opens
        self._partial: set[str] = set()

    def add(self, node: pb.NodeSpec) -> str:
        """Add a node. Return why it can never open, or ""."""
        edges = [self._needs(edge) for edge in node.after]
        is_partial = 0 < node.join < len(edges)
        found = _merged(edges, is_partial=is_partial)
        never = ~(found.succeeded | found.failed | found.skipped)
        self._places[node.name] = len(self._before)
        self._before.append(_ANY if never else found)
        if is_partial:
            self._partial.add(node.name)
        return _too_few(node) or (self._contradiction(edges, never) if never else "")

    def _needs(self, edge: pb.Edge) -> _Ends:
        """Return how others must have ended for an edge to hold."""
        place = self._places[edge.node]
        # A node with a partial join can fail before it opens, as soon as too few edges are left.
        opened = edge.on == pb.EDGE_KIND_SUCCESS or (
            edge.on != pb.EDGE_KIND_SKIPPED and edge.node not in self._partial
        )
        before = self._before[place] if opened else _ANY
        ends = zip(before, _HOLDS[edge.on], strict=True)
        return _Ends(*[ends if held else ends & ~(1 << place) for ends, held in ends])

    def _contradiction(self, edges: Sequence[_Ends], never: int) -> str:
        name = next(one for one, place in self._places.items() if never >> place & 1)
        place, ways = self._places[name], []
        for edge in edges:
            allowed = [way for way, ends in zip(_WAYS, edge, strict=True) if ends >> place & 1]
            if len(allowed) < len(_WAYS):
                ways.append(" or ".join(allowed))
        return (
            f"this node can never start: it needs {name!r} to "
            f"{' and to '.join(dict.fromkeys(ways))}; use join: any if one branch is enough"
        )


def _merged(edges: Sequence[_Ends], *, is_partial: bool) -> _Ends:
    found = edges[0] if edges else _ANY
    for edge in edges[1:]:
        pairs = zip(found, edge, strict=True)
        found = _Ends(*[one | other if is_partial else one & other for one, other in pairs])
    return found


def too_high(node: pb.NodeSpec) -> str:
    """Return the complaint about a join of more edges than a node has, or ""."""
    if node.join <= len(node.after):
        return ""
    return f"join is {node.join}, but after has only {len(node.after)}: lower join"


def _too_few(node: pb.NodeSpec) -> str:
    """Return why so many edges never hold together, or ""."""
    edges, needed = node.after, node.join or len(node.after)
    if needed > len(edges):
        return too_high(node)
    kinds: dict[str, list[tuple[bool, bool, bool]]] = {}
    for edge in edges:
        kinds.setdefault(edge.node, []).append(_HOLDS[edge.on])
    # How many of the edges from one node can hold together.
    most = {name: max(map(sum, zip(*ways, strict=True))) for name, ways in kinds.items()}
    if sum(most.values()) >= needed:
        return ""
    torn = next(name for name in kinds if most[name] < len(kinds[name]))
    return (
        f"this node can never start: {torn!r} has only one outcome; use a single edge {{node: "
        f"{torn}, on: done}}, or join: any"
    )
