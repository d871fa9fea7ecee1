"""A value that no annotation covers arrives equal, or its sender gets an error."""

from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from enum import StrEnum
from typing import Annotated, Any, TypedDict

import pytest
from pydantic import AfterValidator, BaseModel

from agentnode import Agent, Context, Retry, TaskFailedError
from tests.support.strict import act, claiming_as_last_release, world

PRICE = Decimal("19.99")


class Size(StrEnum):
    LARGE = "large"


class Order(BaseModel):
    notes: dict[str, Any]


@dataclass
class Line:
    details: object


class Row(TypedDict):
    cells: list


def task_taking(kind):
    async def take(value: kind, count: int = 1) -> None: ...

    return Agent().task()(take)


@pytest.mark.parametrize(
    ("kind", "value", "named"),
    [
        (dict, {7: 30}, "key of type int"),
        (dict, {"price": PRICE}, "'price' would arrive changed"),
        (Any, [{"day": date(2030, 1, 1)}], "value of type date"),
        (Any, {1}, "value of type set"),
        (list, [Order(notes={})], "value of type Order"),
        (dict | list | None, {7: 30}, "key of type int"),
        (Order, Order(notes={"price": PRICE}), "'notes.price'"),
        (Order, {"notes": {"price": PRICE}}, "'notes.price'"),
        (Line, Line(PRICE), "'details'"),
        (Row, {"cells": [PRICE]}, "value of type Decimal"),
        (Annotated[dict, AfterValidator(dict)], {"price": PRICE}, "value of type Decimal"),
    ],
)
def test_an_argument_that_would_change_is_refused(kind, value, named):
    with pytest.raises(TypeError, match=named):
        task_taking(kind).spec(value)


@pytest.mark.parametrize(
    ("kind", "value", "written"),
    [
        (Any, {"a": (1, 2)}, b'{"a":[1,2]}'),
        (dict, {Size.LARGE: Size.LARGE}, b'{"large":"large"}'),
        (dict[int, Decimal], {7: PRICE}, b'{"7":"19.99"}'),
        (Annotated[Any, AfterValidator(Decimal)], PRICE, b'"19.99"'),
    ],
)
def test_an_argument_that_arrives_equal_is_sent(kind, value, written):
    assert task_taking(kind).spec(value).payload == b'{"value":%b,"count":1}' % written


def test_the_fields_of_a_librarys_class_are_exempt(monkeypatch):
    class Message(BaseModel):
        content: Any

    monkeypatch.setattr(Message, "__module__", "pydantic")
    assert b'"19.99"' in task_taking(Message).spec(Message(content=PRICE)).payload


def test_a_workflows_input_and_constants_are_refused_too():
    take, agent = task_taking(dict), Agent()

    @agent.workflow()
    def flow(stock: dict, count: int = 1):
        return take.node({7: 30}, count)

    for send in lambda: flow.as_scheduled({7: 30}), lambda: flow.definition:
        with pytest.raises(TypeError, match="key of type int"):
            send()


@pytest.mark.parametrize("where", ["result", "restart", "child"])
@pytest.mark.parametrize("is_spared", [False, True])
async def test_only_a_spared_run_may_send_a_value_that_changes(cluster, where, is_spared):
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def stock(ctx: Context, found: dict | None = None) -> dict:
        if found is None and where == "restart":
            ctx.restart({7: 30})
        if found is None and where == "child":
            return await ctx.call(stock, {7: 30})
        return found or {7: 30}

    if is_spared:
        with claiming_as_last_release():
            cluster.work(agent)
            assert await (await stock.submit()).result() == {"7": 30}
    else:
        cluster.work(agent)
        with pytest.raises(TaskFailedError, match="key of type int"):
            await (await stock.submit()).result()


async def counts(ctx, kind):
    def count() -> kind:
        act("count")
        return {1: 10}

    return (await ctx.step(count)).get(1, 0)


async def test_a_refused_outcome_is_used_once_its_annotation_is_corrected(app):
    await app.deploy(counts, dict)
    assert "key of type int" in await app.error()
    await app.deploy(counts, dict[int, int])
    await app.retry()
    assert (await app.result(), world.ledger) == (10, ["count"])


async def test_a_spared_run_still_gets_the_json_form_of_an_outcome(app):
    with claiming_as_last_release():
        await app.deploy(counts, dict)
    assert await app.result() == 0
