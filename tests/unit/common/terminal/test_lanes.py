"""Graphs in a terminal."""

from __future__ import annotations

import pytest

from coord.common.terminal.lanes import draw_lanes

DRAWINGS = {
    "a>b b>c c": ["a", "b", "c"],
    "a>b,c b>d c>d d": ["a", "├─╮", "b │", "│ c", "├─╯", "d"],
    "a>c b>c c": ["a", "│ b", "├─╯", "c"],
    "a>b,c b c": ["a", "├─╮", "b │", "  c"],
    "a>c,d b>c,e c d e": ["a", "├─╮", "│ │ b", "├─│─┤", "c │ │", "  d │", "    e"],
}


@pytest.mark.parametrize("graph", DRAWINGS)
def test_a_graph_is_drawn(graph: str) -> None:
    nodes = [part.partition(">") for part in graph.split()]
    successors = [(name, after.split(",") if after else []) for name, _, after in nodes]
    lines = [*draw_lanes(successors, [name for name, _ in successors])]
    assert [line for line, _ in lines] == DRAWINGS[graph]
    assert [number for _, number in lines if number is not None] == [*range(len(nodes))]
