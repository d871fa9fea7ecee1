"""Functions that describe workflows: the nodes that they make, and what is wrong with them."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pytest

from agentnode import (
    Agent,
    Budget,
    Concurrency,
    Context,
    Rate,
    Result,
    Results,
    Retry,
    approve,
    days,
    delay,
    hours,
    key,
    micro,
    permille,
    wait_for,
)
from coord.workflow.describing import definition_data
from coord.workflow.files import read_text

agent = Agent()


@dataclass
class Plan:
    urls: list[str]


@agent.task(queue="llm")
async def make_plan(ctx: Context, topic: str) -> Result[Plan]:
    return Result(Plan([topic]), items=[topic])


@agent.task(queue="web", rate=Rate(5))
async def read_page(url: str, language: str = "en") -> str:
    return url + language


@agent.task(queue="llm", retry=Retry(5))
async def write(pages: Results[str]) -> str:
    return "".join(pages)


@agent.task(queue="web")
async def publish(draft: str, title: str = "", *, draft_only: bool = False) -> None: ...


@agent.task(queue="web")
async def notify() -> None: ...


@agent.task(queue="web", concurrency=Concurrency(key("user")))
async def mail(user: str, text: str) -> None: ...


def nodes_of(function: Callable[..., Any]) -> dict[str, Any]:
    """What a function with `@agent.workflow()` describes, as it would stand in a file."""
    return dict(definition_data(agent.workflow()(function).definition.definition)["nodes"])


def tolerated(share: float) -> int:
    def pages() -> Any:
        return read_page.map(["a", "b", "c"], tolerate=share)

    pages.__name__ = f"pages_{type(share).__name__}_{round(share * 1e6)}"
    return nodes_of(pages)["read_page"]["map"]["tolerate_permille"]


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize(
    ("share", "thousandths"), [(1 / 3, 334), (2 / 3, 667), (0.07, 70), (permille(1), 1), (50, 50)]
)
def test_a_tolerated_fraction_is_rounded_up(share: float, thousandths: int) -> None:
    assert tolerated(share) == thousandths


def test_a_tolerance_that_looks_like_a_count_gets_a_warning() -> None:
    with pytest.warns(UserWarning, match=r"tolerate=1 means that 0\.1% of the items may fail"):
        assert tolerated(1) == 1


def test_a_function_and_a_file_have_one_digest() -> None:
    @agent.workflow(deadline=hours(2))
    def research(topic: str) -> Any:
        plan = make_plan.node(topic)
        pages = read_page.map(plan.items, window=50, tolerate=permille(50))
        draft = write.node(pages).compensate(notify)
        ok = approve("editor", roles=["editor"], timeout=days(1)).after(draft)
        notify.node().after(draft.failed)
        return publish.node(draft).when(ok.approved)

    text = """\
name: research
deadline_ms: 7200000
output: publish
nodes:
  make_plan: {queue: llm, type: make_plan}
  read_page: {queue: web, type: read_page, limits: {web/read_page: 1}, after: make_plan,
              map: {over: make_plan, window: 50, tolerate_permille: 50}}
  write: {queue: llm, type: write, max_attempts: 5, after: read_page,
          compensate: {queue: web, type: notify}}
  editor: {approve: {roles: editor, timeout_ms: 86400000}, after: write}
  notify: {queue: web, type: notify, after: [{node: write, on: failure}]}
  publish: {queue: web, type: publish, after: [write, editor], input: [write],
            when: {fact: editor.approved, equals: true}}
"""
    assert research.definition.digest == read_text(text).digest


def test_arguments_are_checked_and_become_the_input() -> None:
    def flow(topic: str, title: str) -> None:
        publish.node("text", draft_only=True)
        page = read_page.node(topic, "de")
        publish.node(page, title=title)
        publish.node(page, title).named("last")

    nodes = nodes_of(flow)
    assert nodes["publish"]["args"] == {"draft": "text", "title": "", "draft_only": True}
    assert nodes["read_page"]["input"] == [{"input": "topic"}, {"value": "de"}]
    assert nodes["publish_2"]["input"] == {
        "draft": {"node": "read_page"},
        "title": {"input": "title"},
    }
    assert nodes["last"]["input"] == [{"node": "read_page"}, {"input": "title"}]


def test_lists_of_nodes_are_arguments() -> None:
    def flow(topic: str) -> None:
        pages = [read_page.node(url) for url in "ab"]
        write.node(pages)
        publish.node([*pages, "c"], topic)

    nodes = nodes_of(flow)
    assert nodes["write"]["input"] == [[{"node": "read_page"}, {"node": "read_page_2"}]]
    assert nodes["publish"]["input"] == {
        "draft": [{"node": "read_page"}, {"node": "read_page_2"}, {"value": "c"}],
        "title": {"input": "*"},
    }


def test_a_single_parameter_is_the_whole_input() -> None:
    def flow(topic: str) -> None:
        make_plan.node(topic)

    node = {"queue": "llm", "type": "make_plan", "payload_form": "single"}
    assert nodes_of(flow) == {"make_plan": node}


def test_maps_take_further_arguments() -> None:
    def flow(language: str) -> None:
        read_page.map(make_plan.node("x").items, language, batch=5)

    node = nodes_of(flow)["read_page"]
    assert node["input"] == {"url": {"item": True}, "language": {"input": "*"}}
    assert node["map"] == {"over": "make_plan", "batch": 5}


def test_waits_and_delays() -> None:
    def flow() -> None:
        paid = wait_for("paid", "cancelled", timeout=days(3), on_timeout="go_on")
        notify.node().after(delay(days(1))).when(paid.facts["signal"] == "paid")

    nodes = nodes_of(flow)
    assert nodes["wait_for_paid"]["wait"] == {
        "signals": ["paid", "cancelled"],
        "timeout_ms": 259_200_000,
        "on_timeout": "go_on",
    }
    assert nodes["delay"] == {"sleep_ms": 86_400_000}
    assert nodes["notify"]["after"] == ["delay", "wait_for_paid"]


def test_loops() -> None:
    def flow(topic: str) -> None:
        plan = make_plan.node(topic)
        plan.loop(until=plan.facts["good"], max_iterations=5)

    until = {"fact": "make_plan.good", "equals": True}
    assert nodes_of(flow)["make_plan"]["loop"] == {"until": until, "max_iterations": 5}


def test_answers_have_a_schema() -> None:
    def flow() -> None:
        approve("editor", answer=Plan)

    schema = nodes_of(flow)["editor"]["approve"]["answer_schema"]
    assert schema["properties"]["urls"]["type"] == "array"


def test_workflows_are_nodes_of_others() -> None:
    @agent.workflow()
    def inner(topic: str) -> Any:
        return make_plan.node(topic)

    @agent.workflow()
    def outer(topic: str) -> Any:
        return publish.node(inner.node(topic, abandon=True))

    bundle = outer.definition
    assert [one.name for one in bundle.all] == ["inner", "outer"]
    node = bundle.definition.nodes[0]
    assert (node.workflow.digest, node.workflow.abandon) == (inner.definition.digest, True)


MISTAKES: dict[str, tuple[Callable[..., Any], str]] = {
    "a value": (lambda topic: make_plan.node(f"about {topic}"), "the input of the workflow has no"),
    "if": (lambda topic: make_plan.node("x" if topic else "y"), "`if`, `and`, `or` and `not`"),
    "in a list": (lambda topic: make_plan.node([[topic]]), "pass it as a separate argument"),
    "missing argument": (lambda topic: make_plan.node(), "make_plan: missing a required argument"),
    "unknown argument": (lambda topic: make_plan.node(topic, words=3), "unexpected keyword"),
    "wrong constant": (lambda topic: make_plan.node(5), "valid string"),
    "wrong constant beside": (lambda topic: publish.node(topic, 5), "'title' cannot be sent"),
    "not items": (lambda topic: read_page.map(make_plan.node(topic).done), "a map needs a list"),
    "key": (
        lambda topic: mail.options(fairness=lambda user: user.lower()).node(topic, "x"),
        "mail.options(concurrency_key=...)",
    ),
    "result": (lambda topic: topic, "return the node that produces the workflow's result"),
    "condition": (
        lambda topic: make_plan.node(topic).when(True),
        "a condition must be built from facts",
    ),
    "edge": (lambda topic: make_plan.node(topic).after("x"), "after another node or its end"),
    "name": (
        lambda topic: write.node(make_plan.node(topic).named("a")).named("a"),
        "two nodes are named 'a'",
    ),
}  # fmt: skip


@pytest.mark.parametrize(("function", "said"), MISTAKES.values(), ids=MISTAKES.keys())
def test_a_wrong_function_is_told(function: Callable[..., Any], said: str) -> None:
    with pytest.raises((TypeError, ValueError)) as raised:
        _ = agent.workflow(name="flow")(function).definition
    assert said in str(raised.value)


def test_a_node_is_named_before_others_use_it() -> None:
    def flow(topic: str) -> None:
        plan = make_plan.node(topic)
        write.node(plan)
        plan.named("plan")

    with pytest.raises(
        ValueError, match="is already referenced by other nodes: name it before using it"
    ):
        nodes_of(flow)


def test_nodes_need_a_workflow() -> None:
    with pytest.raises(RuntimeError, match="nodes can only be created in a workflow"):
        make_plan.node("x")


def test_a_workflow_is_no_coroutine() -> None:
    async def flow() -> None: ...

    with pytest.raises(TypeError, match="must be defined by a plain function"):
        agent.workflow()(flow)


def test_wrong_options() -> None:
    with pytest.raises(TypeError, match="unknown option 'deadlin'; did you mean 'deadline'"):
        agent.workflow(deadlin=5)  # type: ignore[call-arg]
    with pytest.raises(TypeError, match="with parentheses"):
        agent.workflow(nodes_of)  # type: ignore[arg-type]


def test_budgets() -> None:
    assert Budget(usd="2").amount == 2_000_000 == micro("2")
    assert Budget(5).amount == 5
    for wrong in ("x", "0.0000001", "NaN"):
        with pytest.raises(ValueError, match=wrong):
            Budget(usd=wrong)
    with pytest.raises(TypeError, match="a budget must be"):
        Budget()
    with pytest.raises(ValueError, match="would prevent any task from starting"):
        Budget(-5)
    with pytest.raises(TypeError, match="an amount of money must be a string"):
        Budget(usd=2)  # type: ignore[arg-type]
