"""Graphs drawn in a terminal, one node a line, as `git log --graph` draws commits."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

# By whether a line goes up, down, to the left and to the right.
_CORNERS: Final = {
    (True, True, False, False): "│",
    (True, True, False, True): "├",
    (True, True, True, False): "┤",
    (True, True, True, True): "┼",
    (True, False, True, False): "╯",
    (True, False, False, True): "╰",
    (True, False, True, True): "┴",
    (False, True, True, False): "╮",
    (False, True, False, True): "╭",
    (False, True, True, True): "┬",
}


def draw_lanes(
    successors: Sequence[tuple[str, Sequence[str]]], symbols: Sequence[str]
) -> Iterator[tuple[str, int | None]]:
    """Yield the lines of a graph, each with the number of its node, or None for a line between two
    nodes. `successors` lists each node with those that come after it, which stand below it."""
    lanes: list[str] = []  # the node that each lane leads to; "" is a free lane
    for number, (name, after) in enumerate(successors):
        column = _take(lanes, name)
        row = [symbols[number] if at == column else _plain(lane) for at, lane in enumerate(lanes)]
        yield " ".join(row).rstrip(), number
        before = list(lanes)
        lanes[column] = ""
        ends = {_take(lanes, one, column) for one in dict.fromkeys(after)}
        if ends - {column}:
            yield _branches(before, lanes, column, ends), None
        while lanes and not lanes[-1]:
            lanes.pop()


def _plain(lane: str) -> str:
    return "│" if lane else " "


def _take(lanes: list[str], name: str, near: int = 0) -> int:
    """Return the lane that leads to a node. Without one, the next free lane from `near` on becomes
    it."""
    if name in lanes:
        return lanes.index(name)
    free = [at for at, lane in enumerate(lanes) if not lane and at >= near]
    if not free:
        lanes.append(name)
        return len(lanes) - 1
    lanes[free[0]] = name
    return free[0]


def _branches(before: list[str], lanes: list[str], column: int, ends: set[int]) -> str:
    """Return the line below a node, from which edges go to the lanes in `ends`."""
    first, last = min(ends | {column}), max(ends | {column})
    row = ""
    for at, lane in enumerate(lanes):
        is_within = first < at < last
        if at in ends or at == column:
            comes_from_above = at == column or (at < len(before) and bool(before[at]))
            row += _CORNERS[comes_from_above, bool(lane), at > first, at < last]
        elif is_within and not lane:
            row += "─"
        else:
            row += _plain(lane)  # an edge that passes below it has a gap here
        row += "─" if first <= at < last else " "
    return row.rstrip()
