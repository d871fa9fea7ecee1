"""Random graphs: the builder, YAML and JSON give one digest, and the core takes what passes the
checks."""

from __future__ import annotations

import io
import json
import random
from typing import Any

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st
from ruamel.yaml import YAML

from coord.core.workflows.definitions.validation import check_definition
from coord.node.codec.workflows.definitions import definition_in
from coord.workflow.builder import NodeBuilder, WorkflowBuilder
from coord.workflow.bundle import Bundle
from coord.workflow.canonical import in_order
from coord.workflow.compiling import compiled
from coord.workflow.describing import definition_data
from coord.workflow.digest import digest_of
from coord.workflow.files import read_text
from coord.workflow.problems import DefinitionError
from tests.support.effort import examples

pytestmark = pytest.mark.filterwarnings("ignore::coord.workflow.problems.DefinitionWarning")

TEXTS = st.text(st.characters(exclude_categories=["Cs", "Cc"]), min_size=1, max_size=5)
NAMES = st.text(
    st.characters(categories=["L", "N", "P", "S"], exclude_characters="/"), min_size=1, max_size=5
)
VALUES = st.recursive(
    st.none()
    | st.booleans()
    | st.integers()
    | st.floats(allow_nan=False, allow_infinity=False)
    | TEXTS,
    lambda inside: st.lists(inside, max_size=3) | st.dictionaries(TEXTS, inside, max_size=3),
    max_leaves=5,
)
FACTS = st.booleans() | st.integers(-(2**63) + 1, 2**63 - 1) | TEXTS
TASKS = st.fixed_dictionaries(
    {"queue": TEXTS},
    optional={
        "type": TEXTS,
        "priority": st.integers(-(2**31), 2**31 - 1),
        "max_attempts": st.integers(0, 1_000),
        "total_timeout_ms": st.integers(0, 366 * 86_400_000),
        "labels": st.dictionaries(TEXTS, TEXTS, max_size=3),
        "requires": st.just(["gpu=a100", "ssd"]),
        "resources": st.dictionaries(TEXTS, st.integers(1, 9), max_size=2),
        "concurrency_key": TEXTS,
        "on_exhausted": st.sampled_from(["dead", "pause", "ask"]),
        "fairness_key": TEXTS,
    },
)


def add_work(flow: WorkflowBuilder, name: str, draw: Any) -> NodeBuilder:
    kind = draw(st.sampled_from(["task"] * 5 + ["approve", "wait", "sleep"]))
    if kind == "task":
        return flow.task(name, **draw(TASKS))
    if kind == "approve":
        roles = draw(st.lists(TEXTS, max_size=2, unique=True))
        schema = draw(st.sampled_from([None, {"type": "object"}, False]))
        return flow.approve(name, roles=roles, question=draw(TEXTS), answer_schema=schema)
    if kind == "wait":
        signals = draw(st.lists(TEXTS, min_size=1, max_size=3, unique=True))
        return flow.wait(name, *signals, timeout_ms=5, on_timeout="go_on")
    return flow.sleep(name, draw(st.integers(1, 9)))


def connect(node: NodeBuilder, before: list[NodeBuilder], draw: Any) -> None:
    """Give a node edges, a condition, and something to work on."""
    for other in draw(st.lists(st.sampled_from(before), max_size=4, unique=True)):
        node.after(draw(st.sampled_from([other, other, other, other.done, other.failed])))
    for approval in [one for one in before if "approve" in one._data]:
        node.when(approval.facts["approved"].present)
    if draw(st.integers(0, 3)) == 0:
        fact = draw(st.sampled_from(before)).facts["timed_out"]
        node.when((fact == draw(st.booleans())) | ~fact.present)
    tasks = [one for one in before if "queue" in one._data and "map" not in one._data]
    if "queue" in node._data and tasks and draw(st.integers(0, 3)) == 0:
        node.map(draw(st.sampled_from(tasks)).items, window=draw(st.integers(1, 9)))
    elif "queue" in node._data and draw(st.integers(0, 2)) == 0:
        node.input(draw(st.sampled_from(before)), draw(VALUES))
    elif "queue" in node._data and draw(st.booleans()):
        node.args(draw(VALUES | st.binary(max_size=3)))


@st.composite
def definitions(draw: Any) -> Bundle:
    flow = WorkflowBuilder(draw(TEXTS), deadline_ms=draw(st.sampled_from([0, 1_000])))
    nodes: list[NodeBuilder] = []
    for name in draw(st.lists(NAMES, min_size=1, unique=True)):
        nodes.append(add_work(flow, name, draw))
        if len(nodes) > 1:
            connect(nodes[-1], nodes[:-1], draw)
    try:
        return flow.build(draw(st.sampled_from([None, *nodes])))
    except DefinitionError as error:
        expected = ("can never start", "ignores the decision")
        assume(any(text in one.message for one in error.problems for text in expected))
        assume(False)
        raise


def shuffled(data: dict[str, Any], seed: int) -> dict[str, Any]:
    nodes = [*data["nodes"].items()]
    random.Random(seed).shuffle(nodes)
    return {"nodes": dict(nodes), **{name: data[name] for name in data if name != "nodes"}}


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(12))
@given(definitions(), st.integers())
def test_files_in_any_order_have_the_digest_of_the_builder(bundle: Bundle, seed: int) -> None:
    data = shuffled(definition_data(bundle.definition), seed)
    assert digest_of(compiled(data)) == bundle.digest
    assert read_text(json.dumps(data)).digest == bundle.digest
    stream = io.StringIO()
    writer = YAML(typ="safe", pure=True)
    writer.default_style = '"'  # it writes some texts so that nobody can read them otherwise
    writer.dump(data, stream)
    assert read_text(stream.getvalue()).digest == bundle.digest


@settings(deadline=None, max_examples=examples(12))
@given(definitions())
def test_nodes_take_what_passes_the_checks(bundle: Bundle) -> None:
    assert check_definition(definition_in(bundle.definition)) is None


@settings(deadline=None, max_examples=examples(12))
@given(definitions())
def test_nodes_stand_after_those_that_they_name(bundle: Bundle) -> None:
    seen: set[str] = set()
    for node in bundle.definition.nodes:
        assert {edge.node for edge in node.after} <= seen
        seen.add(node.name)


@pytest.mark.slow
@given(st.dictionaries(st.integers(0, 9), st.sets(st.integers(0, 9)), max_size=10))
def test_what_is_left_out_of_the_order_hangs_on_a_circle(graph: dict[int, set[int]]) -> None:
    before = {str(name): {str(one) for one in graph[name]} for name in graph}
    order = in_order(before)
    for place, name in enumerate(order):
        assert before[name] & before.keys() <= {*order[:place]}
    left = before.keys() - {*order}
    assert all(before[name] & left for name in left)
