"""The layout of a workflow's graph: columns from left to right, with few crossings.

A map is one box, however many items it has. An edge that skips columns gets a lane in each of them,
so that it never runs behind a box."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from typing import Final, NamedTuple

from coord.client import WorkflowNode

BOX_WIDTH: Final = 152
BOX_HEIGHT: Final = 60
_COLUMN: Final = BOX_WIDTH + 40
_ROW: Final = BOX_HEIGHT + 16
_LANE: Final = 16
_MARGIN: Final = 20
_MAX_LANES: Final = 2_000  # further long edges are drawn directly
_SWEEPS: Final = 2

_Edge = tuple[str, str, str]
_Slot = str | tuple[str, int]  # a node, or the lane of a node's edges in a column


class Arrow(NamedTuple):
    """An edge with its SVG path. `on` is the outcome that it requires, or "adds"."""

    source: str
    target: str
    on: str
    path: str


class Layout(NamedTuple):
    """The size of a drawing, the top left corner of each node's box, and the edges."""

    width: int
    height: int
    boxes: dict[str, tuple[int, int]]
    arrows: tuple[Arrow, ...]


def layout_of(nodes: Sequence[WorkflowNode]) -> Layout:
    """Lay out nodes. Edges from other nodes are omitted."""
    names = {node.name for node in nodes}
    edges = []
    for node in nodes:
        own = [(edge.node, node.name, edge.on) for edge in node.after if edge.node in names]
        edges += own or ([(node.added_by, node.name, "adds")] if node.added_by in names else [])
    return _layout(tuple(node.name for node in nodes), tuple(edges))


@lru_cache(64)  # states change with every refresh, but the shape rarely does
def _layout(names: tuple[str, ...], edges: tuple[_Edge, ...]) -> Layout:
    column_of = _columns(names, edges)
    columns: list[list[_Slot]] = [[] for _ in range(max(column_of.values(), default=0) + 1)]
    for name in names:
        columns[column_of[name]].append(name)
    routes = _routes(edges, column_of, columns)
    _order(columns, routes)
    heights = [sum(map(_height, column)) for column in columns]
    height = max(heights) + _MARGIN
    at: dict[_Slot, tuple[int, int]] = {}  # the left end of each slot's middle line
    for number, column in enumerate(columns):
        top = (height - heights[number]) // 2
        for slot in column:
            at[slot] = (_MARGIN + number * _COLUMN, top + _height(slot) // 2)
            top += _height(slot)
    return Layout(
        2 * _MARGIN + (len(columns) - 1) * _COLUMN + BOX_WIDTH,
        height,
        {name: (at[name][0], at[name][1] - BOX_HEIGHT // 2) for name in names},
        tuple(
            Arrow(*edge, _path([at[slot] for slot in route]))
            for edge, route in zip(edges, routes, strict=True)
        ),
    )


def _columns(names: Sequence[str], edges: Sequence[_Edge]) -> dict[str, int]:
    """Put each node one column after its last dependency."""
    sources: dict[str, list[str]] = {name: [] for name in names}
    for source, target, _ in edges:
        sources[target].append(source)
    try:
        order = [*TopologicalSorter(sources).static_order()]
    except CycleError:  # pages of nodes that were read around an upgrade
        order = [*names]
    found: dict[str, int] = {}
    for name in order:
        found[name] = max((found.get(one, -1) + 1 for one in sources[name]), default=0)
    return found


def _routes(
    edges: Sequence[_Edge], column_of: dict[str, int], columns: list[list[_Slot]]
) -> list[list[_Slot]]:
    """Return the slots that each edge passes, and add its lanes to the columns."""
    routes: list[list[_Slot]] = []
    known: set[_Slot] = set()
    passed = 0
    for source, target, _ in edges:
        between = range(column_of[source] + 1, column_of[target])
        passed += len(between)
        lanes = [(source, number) for number in between] if passed <= _MAX_LANES else []
        for lane in lanes:
            if lane not in known:
                known.add(lane)
                columns[lane[1]].append(lane)
        routes.append([source, *lanes, target])
    return routes


def _order(columns: list[list[_Slot]], routes: Sequence[Sequence[_Slot]]) -> None:
    """Sort each column by the mean position of its neighbours, alternating the direction."""
    left: dict[_Slot, list[_Slot]] = {}
    right: dict[_Slot, list[_Slot]] = {}
    for route in routes:
        for one, following in pairwise(route):
            left.setdefault(following, []).append(one)
            right.setdefault(one, []).append(following)
    position: dict[_Slot, float] = {}

    def note(column: Sequence[_Slot]) -> None:
        position.update({slot: at - len(column) / 2 for at, slot in enumerate(column)})

    for column in columns:
        note(column)
    for sweep in range(2 * _SWEEPS + 1):
        neighbours = right if sweep % 2 else left
        for column in reversed(columns) if sweep % 2 else columns:
            for slot in column:
                if others := neighbours.get(slot):
                    position[slot] = sum(position[one] for one in others) / len(others)
            column.sort(key=position.__getitem__)
            note(column)


def _height(slot: _Slot) -> int:
    return _ROW if isinstance(slot, str) else _LANE


def _path(points: Sequence[tuple[int, int]]) -> str:
    parts = [f"M{points[0][0] + BOX_WIDTH} {points[0][1]}"]
    for (x, y), (next_x, next_y) in pairwise(points):
        middle = (x + BOX_WIDTH + next_x) // 2
        parts.append(f"H{x + BOX_WIDTH}C{middle} {y} {middle - 4} {next_y} {next_x - 6} {next_y}")
    return "".join(parts) + "h4m-4 -3.5l4 3.5l-4 3.5"  # the arrowhead
