"""Formats of values, and the layout of graphs."""

from __future__ import annotations

import itertools
import json
import random

import pytest

from coord.client import NodeState, WorkflowEdge, WorkflowNode
from coord.web.dashboard import formats, graph
from coord.web.dashboard.pages import workflow


def node(name: str, *after: str, **fields) -> WorkflowNode:
    return WorkflowNode(name, NodeState.DONE, after=tuple(map(WorkflowEdge, after)), **fields)


@pytest.mark.parametrize(
    ("ms", "text"),
    [(-5, "0 ms"), (999, "999 ms"), (9_999, "9.9 s"), (60_000, "1 min"), (3_605_000, "1 h")],
)
def test_durations(ms: int, text: str) -> None:
    assert formats.duration(ms) == text


def test_json_is_shown_without_changing_its_values() -> None:
    text = r'{"a": 1.10, "a": [1e999, {}, [ ]], "\u00fc\":": "<b>, \ud800 \\", "z": null}'
    found = formats.shown(text.encode())
    plain = found.html.striptags()
    assert (found.kind, json.loads(plain)) == ("JSON", json.loads(text))
    assert plain.startswith('{ "a": 1.10, "a": [ 1e999, {}, [] ], "ü')


def test_long_deep_and_binary_values_are_bounded() -> None:
    long = formats.shown("€".encode() * 100_000)
    assert (long.kind, long.cut, len(long.html)) == ("text", True, formats.MAX_SHOWN_BYTES // 3)
    assert len(formats.shown(b"[" * 15_000 + b"]" * 15_000).html) < 50 * 30_000
    assert formats.shown(b"\xff\x00").html == "ff 00"
    assert formats.gist(b"\xff" * 2_048) == "2 KiB of binary data"
    assert formats.gist("a\n\x1b b" + "c" * 500, 10) == "a \\x1b bc…"


def test_edges_point_right_and_boxes_never_overlap() -> None:
    rng = random.Random(1)
    names = [f"n{number}" for number in range(60)]
    nodes = [node(name, *rng.sample(names[:at], min(at, 2))) for at, name in enumerate(names)]
    rng.shuffle(nodes)
    layout = graph.layout_of(nodes)
    assert len(layout.arrows) == sum(len(one.after) for one in nodes)
    assert all(layout.boxes[one.source][0] < layout.boxes[one.target][0] for one in layout.arrows)
    for (x, y), (other_x, other_y) in itertools.combinations(layout.boxes.values(), 2):
        assert abs(x - other_x) > graph.BOX_WIDTH or abs(y - other_y) > graph.BOX_HEIGHT
    for x, y in layout.boxes.values():
        assert 0 < x < layout.width - graph.BOX_WIDTH
        assert 0 < y < layout.height - graph.BOX_HEIGHT


def test_parallel_branches_do_not_cross() -> None:
    boxes = graph.layout_of(
        [node("a"), node("b"), node("after_b", "b"), node("after_a", "a")]
    ).boxes
    assert (boxes["a"][1], boxes["b"][1]) == (boxes["after_a"][1], boxes["after_b"][1])


def test_a_large_workflow_collapses_added_nodes_until_they_are_selected() -> None:
    plan = node("plan")
    added = [node(f"plan/{number}", added_by="plan") for number in range(1_000)]
    assert workflow._unfolded([plan, *added], None) == [plan]
    drawn = workflow._unfolded([plan, *added], added[700])
    assert len(drawn) == workflow.MAX_BOXES
    assert added[700] in drawn
