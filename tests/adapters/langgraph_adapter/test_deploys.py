"""A deploy changes a graph while it waits at an interrupt."""

import operator
import sys
import uuid
from typing import Annotated, TypedDict

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph")

from typing import Any

from langchain_core.tools import tool
from langgraph.func import entrypoint, task
from langgraph.graph import START, StateGraph
from langgraph.prebuilt import ToolNode
from langgraph.types import interrupt
from pydantic import BaseModel

from agentnode import Agent, Context
from coord.integrations.langgraph import run, run_graph
from coord.integrations.langgraph.fingerprint import fingerprint_of
from tests.support.offline import replayed, verdicts
from tests.support.questions import answer_next

pytestmark = pytest.mark.slow


class Log(TypedDict):
    log: Annotated[list[str], operator.add]


def chain(**nodes):
    builder = StateGraph(Log).add_sequence(list(nodes.items()))
    return builder.add_edge(START, next(iter(nodes))).compile()


class Shop:
    """Runs one task with whichever graph is deployed. `ran` has the nodes that got to their end."""

    def __init__(self, cluster, is_nested):
        self.cluster, self.is_nested, self._ran = cluster, is_nested, []

    @property
    def ran(self):
        return self._ran

    def asks(self, *questions):
        async def review(state):
            answers = [f"{one}: {interrupt(one)}" for one in questions]
            self.ran.append("review")
            return {"log": answers}

        return review

    async def pay(self, state):
        self.ran.append("pay")
        return {}

    def deploy(self, **nodes):
        graph = chain(**nodes, pay=self.pay)
        self.graph = chain(inner=graph) if self.is_nested else graph

    async def start(self):
        self.agent = Agent()

        @self.agent.task()
        async def order(ctx: Context) -> list[str]:
            return (await run_graph(ctx, self.graph, {"log": []}))["log"]

        self.handle = await order.submit()
        await self.add_worker()

    async def add_worker(self):
        self.cluster.work(self.agent)
        await self.cluster.advance(10)

    async def answer(self, *answers):
        for answer in answers:
            await answer_next(self.cluster, self.handle, answer)
            await self.cluster.advance(10)

    async def parked(self):
        return (await self.cluster.client.tasks.get(self.handle.task_id)).parked

    async def result(self):
        return await self.handle.result(timeout_ms=120_000)


@pytest.fixture(params=["flat", "nested"])
def shop(cluster, request):
    return Shop(cluster, request.param == "nested")


@pytest.mark.parametrize(
    ("after", "answers", "log"),
    [
        ("abc", [3], ["a: 1", "b: 2", "c: 3"]),
        ("aB", [3], ["a: 1", "B: 3"]),
        ("b", [3], ["b: 3"]),
        ("ba", [3, 4], ["b: 3", "a: 4"]),
    ],
)
async def test_an_answer_reaches_only_its_own_question(shop, after, answers, log):
    shop.deploy(review=shop.asks(*"ab"))
    await shop.start()
    await shop.answer(1)
    shop.deploy(review=shop.asks(*after))
    await shop.answer(2)
    assert shop.ran == []
    await shop.answer(*answers)
    assert await shop.result() == log


@pytest.mark.parametrize("change", ["renamed", "call removed", "skipped"])
async def test_a_graph_that_ignores_an_answer_is_parked_until_a_rollback(shop, change):
    shop.deploy(review=shop.asks("refund"))
    await shop.start()
    changes = {
        "renamed": {"check": shop.asks("refund")},
        "call removed": {"review": shop.pay},
        "skipped": {"review": shop.asks()},
    }
    shop.deploy(**changes[change])
    await shop.answer(False)
    await shop.add_worker()
    assert "'refund'" in await shop.parked()
    assert shop.ran == (["review"] if change == "skipped" else [])
    shop.deploy(review=shop.asks("refund"))
    await shop.add_worker()
    assert await shop.result() == ["refund: False"]


async def test_an_operator_can_allow_that(shop):
    shop.deploy(review=shop.asks("refund"))
    await shop.start()
    shop.deploy(review=shop.asks())
    await shop.answer(True)
    await shop.cluster.client.tasks.resolve(shop.handle.task_id, keep=True)
    assert await shop.result() == []


@pytest.mark.parametrize(("question", "answers"), [("$5", [1]), ("$500", [1, 2])])
async def test_a_question_of_release_0_3_0(shop, monkeypatch, question, answers):
    shop.deploy(review=shop.asks("$5"))
    with monkeypatch.context() as patch:
        patch.setattr(run, "fingerprint_of", lambda *_: None)
        await shop.start()
    shop.deploy(review=shop.asks(question))
    await shop.answer(*answers)
    assert await shop.result() == [f"{question}: {answers[-1]}"]


async def test_a_deploy_continues_a_run_whose_question_kept_changing(shop):
    async def review(state):
        return {"log": [interrupt(uuid.uuid4().hex)]}

    shop.deploy(review=review)
    await shop.start()
    await shop.answer(1, 2, 3)
    await shop.add_worker()
    assert "changes whenever its node resumes" in await shop.parked()
    shop.deploy(review=shop.asks("refund"))
    await shop.add_worker()
    await shop.answer(4)
    assert await shop.result() == ["refund: 4"]


async def test_a_crash_after_the_answer_was_taken_does_not_park(shop):
    async def crash(state):
        if not shop.cluster.crashes:
            await shop.cluster.crash()

    shop.deploy(review=shop.asks("refund"))
    await shop.start()
    shop.deploy(review=shop.asks("refund"), crash=crash)
    await shop.answer(True)
    assert await shop.result() == ["refund: True"]
    assert shop.ran == ["review", "pay"]


async def test_questions_of_the_functional_api(cluster):
    def graph(*questions):
        @task
        async def ask(question):
            return f"{question}: {interrupt(question)}"

        @entrypoint()
        async def review(state):
            return {"log": [await ask(one) for one in questions]}

        return review

    shop = Shop(cluster, is_nested=False)
    shop.graph = graph("a", "b")
    await shop.start()
    shop.graph = graph("A", "b")
    await shop.answer(1, 2, 3)
    assert await shop.result() == ["A: 2", "b: 3"]


def test_the_fingerprint_covers_tools_and_the_settings_of_middleware():
    @tool
    def refund() -> str:
        """Refund the order."""
        return interrupt("refund?")

    class Middleware:
        def __init__(self, **gated):
            self.gated = gated

        def check(self, state):
            return self.ask()

        def ask(self):
            return self.gated["refund"] and interrupt("refund?")

    one, same, other = (
        fingerprint_of(chain(check=Middleware(refund=gated).check, tools=ToolNode([refund])), "")
        for gated in (True, True, False)
    )
    assert one == same != other
    assert one["interrupts"] == {"check": 1, "tools": 1}


@pytest.mark.parametrize(
    ("statement", "used"),
    [
        ("from lazy_shop.prices import LIMIT", "LIMIT"),
        ("from lazy_shop import prices", "prices.LIMIT"),
        ("import lazy_shop.prices", "lazy_shop.prices.LIMIT"),
    ],
)
def test_a_lazy_import_counts_before_it_is_loaded(tmp_path, monkeypatch, statement, used):
    def fingerprint(keyword, limit):
        folder = tmp_path / f"{keyword}{limit}"
        (folder / "lazy_shop").mkdir(parents=True)
        (folder / "lazy_shop/prices.py").write_text(f"LIMIT = {limit}")
        monkeypatch.syspath_prepend(folder)
        names = {"__name__": "app"}
        try:
            exec(f"{keyword} {statement}\ndef ask(state): return {used}".strip(), names)
            graph = chain(ask=lambda state, ask=names["ask"]: ask(state))
            return fingerprint_of(graph, "")
        finally:
            sys.modules.pop("lazy_shop.prices", None)
            sys.modules.pop("lazy_shop", None)

    assert fingerprint("lazy", 50) == fingerprint("", 50) != fingerprint("lazy", 900)


async def test_parallel_nodes_in_threads(cluster):
    def graph(*questions):
        def node(question):
            inner = chain(ask=lambda state: {"log": [f"{question}: {interrupt(question)}"]})
            return lambda state: inner.invoke({"log": []})

        builder = StateGraph(Log)
        for question in questions:
            builder.add_node(question.lower(), node(question)).add_edge(START, question.lower())
        return builder.compile()

    shop = Shop(cluster, is_nested=False)
    shop.graph = graph("a", "b")
    await shop.start()
    shop.graph = graph("a", "B")
    await shop.answer("old", "old", "new")
    assert await shop.result() == ["a: old", "B: new"]


async def test_a_check_does_not_vouch_for_a_changed_graph(cluster):
    shop, client = Shop(cluster, is_nested=False), cluster.client
    shop.deploy(review=shop.asks("pay?"))
    await shop.start()
    assert await verdicts(client, shop.agent) == {"continue": 1}
    shop.deploy()
    assert await verdicts(client, shop.agent) == {"undecided": 1}
    shop.deploy(review=shop.asks("pay?"))
    await shop.answer("yes")
    assert "returns the recorded result" in await replayed(client, shop.agent, shop.handle.task_id)
    assert shop.ran == ["review", "pay"]


class Receipt(BaseModel):
    total: int


@pytest.mark.parametrize(("declared", "shown"), [(Receipt, "Match"), (Any, "does not declare")])
async def test_an_exported_run_rebuilds_only_declared_classes(cluster, declared, shown):
    builder, agent = StateGraph(TypedDict("Paid", {"receipt": declared})), Agent()

    async def pay(state):
        return {"receipt": Receipt(total=3)}

    graph = builder.add_node(pay).set_entry_point("pay").compile()

    @agent.task()
    async def order(ctx: Context) -> int:
        return (await run_graph(ctx, graph, {}))["receipt"].total

    cluster.work(agent)
    task = await order.submit()
    assert await task.result() == 3
    assert shown in await replayed(cluster.client, agent, task.task_id)
