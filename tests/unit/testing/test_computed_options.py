"""Keys, labels and delays that come from the data of a workflow."""

from __future__ import annotations

import json
from datetime import timedelta
from typing import Any

import pytest
from pydantic import BaseModel, Field

from agentnode import Agent, Concurrency, Context, Node, PermanentError, Result, delay, key
from coord.client import TaskSpec, WorkflowFailedError
from coord.testing import LocalCluster
from coord.workflow.compiling import compiled
from coord.workflow.describing import definition_data
from coord.workflow.problems import DefinitionError


class Order(BaseModel):
    customer: str = Field(alias="customerId")
    tenant: int = 7
    wait: timedelta = timedelta(seconds=90)


ORDER = Order(customerId="ada")
agent = Agent(queue="q")


@agent.task()
async def plan() -> Result[Order]:
    items = [Order(customerId="bob"), Order(customerId="eve")]
    return Result(Order(customerId="max"), items=items, facts={"tier": "gold", "wait_ms": 40})


@agent.task(
    concurrency=Concurrency(key("order.customer"), limit=2, strategy="ordered"),
    affinity=lambda order: order.customer,
    labels={"user": key("order.customer"), "app": "shop"},
)
async def ship(order: Order) -> Order:
    return order


@agent.task()
async def note() -> None: ...


@agent.task()
async def fail() -> None:
    raise PermanentError("no")


@agent.task()
async def grow(ctx: Context) -> None:
    ctx.spawn(ship, ctx.spawn(plan))


async def specs_of(cluster: LocalCluster, workflow_id: str, node: str) -> list[TaskSpec]:
    nodes = (await cluster.client.workflows.get(workflow_id)).nodes
    (found,) = [one for one in nodes if one.name == node]
    return [(await cluster.client.tasks.get(one)).spec for one in found.task_ids]


async def test_options_from_the_input_items_results_and_facts(cluster: LocalCluster) -> None:
    @agent.workflow(fairness=key("order.tenant"))
    def flow(order: Order, rush: bool) -> None:
        planned = plan.node()
        ship.node(order).named("input")
        ship.map(planned.items).named("items")
        ship.node(planned).named("result")
        facts: Any = planned.facts
        note.options(fairness_key=facts["tier"], delay_ms=facts["wait_ms"]).node()
        grow.node()

    cluster.work(agent)
    handle = await flow.start(ORDER, False)
    await handle.result()
    expected = {"input": ["ada"], "items": ["bob", "eve"], "result": ["max"], "grow/ship": ["max"]}
    for node, users in expected.items():
        found = [
            (one.concurrency_key, one.concurrency_limit, one.affinity_key, one.labels)
            for one in await specs_of(cluster, handle.workflow_id, node)
        ]
        assert found == [(user, 2, user, {"user": user, "app": "shop"}) for user in users]
    (noted,), (planned,) = [
        await specs_of(cluster, handle.workflow_id, one) for one in ("note", "plan")
    ]
    assert (noted.fairness_key, noted.delay_ms, planned.fairness_key) == ("gold", 40, "7")
    definition = flow.definition.definition
    assert compiled(definition_data(definition)) == definition


def test_the_same_options_apply_to_a_submitted_task() -> None:
    spec = ship.options(delay_ms=key("order.wait")).spec(ORDER)
    assert (spec.labels, spec.delay_ms) == ({"user": "ada", "app": "shop"}, 90_000)


async def test_children_take_keys_from_parts_and_inherit_the_tenant(cluster: LocalCluster) -> None:
    @agent.workflow(concurrency=Concurrency(key("order.customer")))
    def inner(order: Order, rush: bool) -> Node[Order]:
        return ship.node(order).after(delay(order.wait))

    @agent.workflow(fairness=key("order.tenant"))
    def outer(order: Order) -> Node[Order]:
        return inner.node(order, True)

    cluster.work(agent)
    began = cluster.now
    await (await outer.start(ORDER, id="o")).result()
    assert 90 <= (cluster.now - began).total_seconds() < 95
    assert (await cluster.client.workflows.get("o/inner")).concurrency_key == "ada"
    (spec,) = await specs_of(cluster, "o/inner", "ship")
    assert (spec.concurrency_key, spec.fairness_key) == ("ada", "7")


async def test_a_compensation_takes_its_key_from_the_result(cluster: LocalCluster) -> None:
    @agent.workflow()
    def flow() -> None:
        fail.node().after(plan.node().compensate(ship))

    cluster.work(agent)
    with pytest.raises(WorkflowFailedError):
        await (await flow.start()).result()
    tasks = await cluster.client.tasks.list("q")
    assert [one.spec.concurrency_key for one in tasks if one.spec.type == "ship"] == ["max"]


async def test_a_limit_by_a_computed_label(cluster: LocalCluster) -> None:
    await cluster.client.limits.set("per-user", slots=1, by="user")
    node = {"queue": "q", "labels": {"user": {"input": "user.id"}}, "limits": {"per-user": 1}}
    for user in 1, 1, 2:
        await cluster.client.workflows.start(
            {"name": "w", "nodes": {"n": node}}, {"user": {"id": user}}
        )
    claimed = await cluster.client.tasks.claim(["q"], max_tasks=9)
    assert [one.labels["user"] for one in claimed] == ["1", "2"]


@pytest.mark.parametrize(
    ("node", "given", "error"),
    [
        ({"concurrency_key": {"input": "a.b"}}, {"a": {}}, "=input.a.b: the value is missing"),
        ({"fairness_key": {"input": "a"}}, {"a": "x" * 300}, "up to 256 bytes"),
        ({"labels": {"u": {"input": "a"}}}, {"a": "\ud800"}, "labels.u=input.a"),
        ({"delay_ms": {"input": "a"}}, {"a": -1}, "0 to 366 days"),
        ({"delay_ms": {"input": "a"}}, {"a": "soon"}, "0 to 366 days"),
    ],
)
async def test_an_unusable_value_fails_the_node(
    cluster: LocalCluster, node: dict[str, Any], given: Any, error: str
) -> None:
    flows, definition = (
        cluster.client.workflows,
        {"name": "w", "nodes": {"n": {"queue": "q", **node}}},
    )
    started = await flows.start(definition, json.dumps(given).encode())
    assert error in (await flows.get(started.workflow_id)).error


@pytest.mark.parametrize(
    ("whole", "node", "error"),
    [
        ({}, {"concurrency_key": {"item": "a"}}, "only available in a node with a map"),
        ({}, {"concurrency_key": {"fact": "a.n"}}, "'a' may not have finished yet"),
        ({}, {"concurrency_key": {"inptu": "a"}}, "did you mean 'input'"),
        ({}, {"delay_ms": {"input": "a", "item": True}}, "a computed value must be"),
        ({}, {"fairness_key": {"item": "a"}, "map": {"over": "a", "batch": 2}}, "remove batch"),
        ({"concurrency_key": {"fact": "a.n"}}, {}, "of a workflow must be a string or"),
        ({"concurrency_strategy": "ordered"}, {}, "requires concurrency_key"),
    ],
)
def test_mistakes_in_files(whole: dict[str, Any], node: dict[str, Any], error: str) -> None:
    with pytest.raises(DefinitionError, match=error):
        compiled(
            {"name": "w", **whole, "nodes": {"a": {"queue": "q"}, "b": {"queue": "q", **node}}}
        )


def test_a_misspelt_key_is_a_definition_error() -> None:
    @agent.workflow(fairness=key("order.tenat"))
    def whole(order: Order) -> None:
        note.node()

    @agent.workflow()
    def of_items() -> None:
        ship.options(fairness=key("order.tenat")).map(plan.node().items)

    for flow in whole, of_items:
        with pytest.raises(DefinitionError, match="did you mean 'tenant'"):
            _ = flow.definition
