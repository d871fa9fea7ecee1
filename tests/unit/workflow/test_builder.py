"""The builder: the same definitions as files, and clear words for those who expect values."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from coord.workflow.builder import Input, NodeBuilder, WorkflowBuilder
from coord.workflow.compiling import compiled
from coord.workflow.describing import definition_data
from coord.workflow.expressions import PlaceholderError
from coord.workflow.files import read_text
from coord.workflow.problems import DefinitionError

# The example of docs/contract, as people write it.
RESEARCH = """\
name: research
deadline_ms: 7200000
nodes:
  plan:   {queue: llm, type: make_plan}
  pages:
    {queue: web, type: read_page, after: [plan],
     map: {over: plan, window: 50, tolerate_permille: 50}}
  draft:  {queue: llm, type: write, after: [pages], compensate: {queue: llm, type: unpublish}}
  ok:     {approve: {roles: [editor], timeout_ms: 86400000}, after: [draft]}
  publish: {queue: web, type: publish, after: [ok], when: {fact: ok.approved, equals: true}}
  notify: {queue: web, type: notify, after: [{node: draft, on: failure}]}
"""


A = "a: {queue: q}"


def test_the_builder_and_a_file_have_one_digest() -> None:
    flow = WorkflowBuilder("research", deadline_ms=7_200_000)
    notify = flow.task("notify", queue="web", type="notify")  # in another order
    plan = flow.task("plan", queue="llm", type="make_plan")
    pages = flow.task("pages", queue="web", type="read_page")
    pages.map(plan.items, window=50, tolerate=50)
    draft = flow.task("draft", queue="llm", type="write").after(pages)
    draft.compensate(queue="llm", type="unpublish")
    ok = flow.approve("ok", roles=["editor"], timeout_ms=86_400_000).after(draft)
    flow.task("publish", queue="web", type="publish").when(ok.facts["approved"])
    notify.after(draft.failed)
    assert flow.build().digest == read_text(RESEARCH).digest


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("a: {queue: q, args: {x: 1, y: [2]}}", "a: {args: {y: [2], x: 1}, queue: q}"),
        (f"{A}\n  b: {{queue: q, after: a}}", f"b: {{queue: q, after: [{{node: a}}]}}\n  {A}"),
        (f"{A}\n  b: {{queue: q, after: a, join: any}}", f"{A}\n  b: {{queue: q, after: a}}"),
        (f"{A}\n  b: {{queue: q, after: a, input: [a]}}", f"{A}\n  b: {{queue: q, after: a}}"),
        ("a: {queue: q, input: [{input: '*'}]}", A),
        ("a: {queue: q, input: {x: {value: 1}}}", "a: {queue: q, args: {x: 1}}"),
        ("a: {queue: q, input: [{value: 1}, {value: 2}]}", "a: {queue: q, args: [1, 2]}"),
        (
            f"{A}\n  b: {{queue: q, map: {{over: a}}}}",
            f"{A}\n  b: {{queue: q, after: a, map: {{over: a}}, input: [{{item: true}}]}}",
        ),
        ("a: {approve: {quorum: 1}}", "a: {approve: {}}"),
        (f"{A}\noutput: a", A),
        (f"{A}\nguards: {{max_tasks: 10000, max_depth: 8}}", A),
        (
            "a: {queue: q, concurrency_key: k, concurrency_limit: 1}",
            "a: {queue: q, concurrency_key: k}",
        ),
    ],
)
def test_what_means_the_same_has_one_digest(one: str, other: str) -> None:
    digests = {read_text(f"name: x\nnodes:\n  {text}").digest for text in (one, other)}
    assert len(digests) == 1


@pytest.mark.parametrize(
    "other",
    [
        "a: {queue: q, args: null}",
        "a: {queue: q, type: t}",
        "b: {queue: q}",
        "a: {queue: q}\n  b: {queue: q}",
        "a: {queue: q}\ndeadline_ms: 1",
    ],
)
def test_what_means_something_else_has_another_digest(other: str) -> None:
    assert (
        read_text(f"name: x\nnodes:\n  {other}").digest
        != read_text("name: x\nnodes: {a: {queue: q}}").digest
    )


def test_facts_and_items_bring_their_nodes_before() -> None:
    flow = WorkflowBuilder("x")
    a, b = flow.task("a", queue="q"), flow.task("b", queue="q")
    c = flow.task("c", queue="q").after(b).when(a.facts["n"] > 3)
    d = flow.task("d", queue="q").after(c).when(a.facts["n"] < 9)
    nodes = {node.name: node for node in flow.build(d).definition.nodes}
    assert [edge.node for edge in nodes["c"].after] == ["b", "a"]
    assert [edge.node for edge in nodes["d"].after] == ["c"]  # a comes before c


def test_all_that_is_wrong_is_told_by_build() -> None:
    flow = WorkflowBuilder("x", deadline_ms=-1)
    flow.task("a", queue=5).after(flow.task("b", queu="q"))
    with pytest.raises(DefinitionError) as raised:
        flow.build()
    assert [str(one) for one in raised.value.problems] == [
        "deadline_ms: -1 is out of range: use 0 to 31622400000",
        "nodes.b.queu: unknown field 'queu'; did you mean 'queue'?",
        "nodes.a.queue: queue must be a string, not 5",
    ]


def test_workflows_stand_in_each_other_as_deep_as_the_guard_allows() -> None:
    bundle = WorkflowBuilder("w0")
    bundle.task("a", queue="q")
    below = bundle.build()
    for depth in range(1, 4):
        flow = WorkflowBuilder(f"w{depth}", guards={"max_depth": 2})
        flow.workflow("inner", below)
        if depth < 3:
            below = flow.build()
    assert [one.name for one in below.all] == ["w0", "w1", "w2"]
    with pytest.raises(DefinitionError, match="are nested 3 deep in this one"):
        flow.build()


def test_a_node_can_be_given_the_name_that_it_has() -> None:
    """That pins the name before its function is renamed."""
    flow = WorkflowBuilder("x")
    flow.rename(flow.task("a", queue="q"), "a")
    assert list(flow.nodes) == ["a"]


def test_two_nodes_of_one_name_are_refused() -> None:
    flow = WorkflowBuilder("x")
    flow.task("a", queue="q")
    with pytest.raises(ValueError, match="two nodes are named 'a': rename one"):
        flow.task("a", queue="q")


USES: dict[str, Callable[[NodeBuilder], object]] = {
    "if": lambda node: 1 if node else 2,
    "for": lambda node: [*node],
    "format": lambda node: f"{node}",
    "plus": lambda node: node + 1,  # type: ignore[operator]
    "index": lambda node: node[0],  # type: ignore[index]
    "equals": lambda node: node == "x",
    "less": lambda node: node < 3,  # type: ignore[operator]
    "in": lambda node: 3 in node,
    "items": lambda node: len(node.items),  # type: ignore[arg-type]
    "fact": lambda node: not node.facts["x"],
    "and": lambda node: node.facts["x"] and node.facts["y"],
    "facts compared": lambda node: node.facts["x"] == node.facts["y"],
    "call": lambda node: node(),  # type: ignore[operator]
}


@pytest.mark.parametrize("use", USES.values(), ids=USES.keys())
def test_a_result_to_come_is_no_value(use: Callable[[NodeBuilder], object]) -> None:
    node = WorkflowBuilder("x").task("plan", queue="q")
    with pytest.raises(PlaceholderError, match=r"plan|condition"):
        use(node)


def test_conditions_are_combined() -> None:
    flow = WorkflowBuilder("x")
    a = flow.task("a", queue="q")
    one = (a.facts["n"] >= 3) & (a.facts["n"] <= 9) & ~a.facts["bad"] | a.facts["ok"].present
    assert one.data == {
        "any": [
            {
                "all": [
                    {"fact": "a.n", "at_least": 3},
                    {"fact": "a.n", "at_most": 9},
                    {"not": {"fact": "a.bad", "equals": True}},
                ]
            },
            {"fact": "a.ok", "present": True},
        ]
    }


def test_inputs_in_parts() -> None:
    flow = WorkflowBuilder("x")
    a = flow.task("a", queue="q")
    flow.task("b", queue="q").input(a, Input("topic"), 5)
    flow.task("c", queue="q").input(text=[a, 7], words=[5])
    flow.task("d", queue="q").args(b"\xff")
    nodes = {node.name: node for node in flow.build().definition.nodes}
    assert [one.WhichOneof("is") for one in nodes["b"].input] == ["node", "input", "value"]
    shapes = [(one.name, one.in_list) for one in nodes["c"].input]
    assert shapes == [("text", True), ("text", True), ("words", False)]
    assert nodes["d"].args == b"\xff"


def test_a_partial_join_counts_what_after_names() -> None:
    """What a node works on, or asks for, has ended in any case, so it is no way to begin."""
    flow = WorkflowBuilder("w")
    a, b, c = (flow.task(name, queue="q") for name in "abc")
    one = flow.task("one", queue="q").input(a).after(b, c).join("any").when(c.facts["n"] > 1)
    first = flow.task("first", queue="q").input(a, b).join("any")
    flow.task("mapped", queue="q").map(a.items).after(b, c).join(1)
    nodes = {node.name: node for node in flow.build().definition.nodes}
    edges = {name: [edge.node for edge in node.after] for name, node in nodes.items()}
    assert (edges[one.name], nodes[one.name].join) == (["b", "c"], 1)
    assert (edges[first.name], nodes[first.name].join) == (["a", "b"], 1)
    assert (edges["mapped"], nodes["mapped"].join) == (["b", "c"], 1)


def test_nodes_stand_after_those_that_they_wait_for() -> None:
    flow = WorkflowBuilder("w")
    b, c, z = (flow.task(name, queue="q") for name in "bcz")
    flow.task("a", queue="q").after(b, c).join("any").when(z.facts["ok"])
    assert [node.name for node in flow.build().definition.nodes] == ["b", "c", "z", "a"]


def test_maps_that_nest_and_parts_of_inputs_are_written_as_in_files() -> None:
    inner = WorkflowBuilder("inner")
    inner.task("x", queue="q")
    other = inner.build()
    flow = WorkflowBuilder("w")
    plan = flow.task("plan", queue="q")
    pages = flow.task("pages", queue="q").map(plan.items)
    words = flow.task("words", queue="q").map(pages.items, batch=5)
    each = flow.workflow("each", other, limits={"w/budget": 1}).map(pages.items, window=2)
    flow.workflow("one", other).input(url=plan["url"], pages=plan.facts["pages"], all=[words, each])
    text = f"""
name: w
nodes:
  plan:  {{queue: q}}
  pages: {{queue: q, map: {{over: plan}}}}
  words: {{queue: q, map: {{over: pages, batch: 5}}}}
  each:
    workflow: {{digest: {other.digest}, limits: {{w/budget: 1}}}}
    map: {{over: pages, window: 2}}
  one:
    workflow: {{digest: {other.digest}}}
    after: [plan, words, each]
    input: {{url: {{node: plan, field: url}}, pages: {{fact: plan.pages}}, all: [words, each]}}
"""
    built = flow.build()
    assert built.digest == read_text(text).digest
    assert compiled(definition_data(built.definition)) == built.definition
