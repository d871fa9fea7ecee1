"""A possibly wrong result ends a run on its first execution."""

import asyncio
import uuid
from typing import Any

import pytest
from pydantic import BaseModel, Field, SecretStr

from agentnode import Agent, Context, Result, Results, wait_for
from coord.client import TaskState


class Order(BaseModel):
    tags: int = Field(default_factory=lambda: [uuid.uuid4().hex])


def unkeyed_submit(agent):
    @agent.task()
    async def notify() -> None: ...

    @agent.task()
    async def parent() -> None:
        try:
            await notify.submit()
        except Exception:
            return

    return parent.submit()


def unnamed_start(agent):
    @agent.workflow()
    def flow():
        return wait_for("go")

    @agent.task()
    def parent() -> None:
        asyncio.run(flow.start())

    return parent.submit()


def masked_secret(agent):
    @agent.task()
    async def token():
        return {"key": SecretStr("hunter2")}

    return token.submit()


def unrecorded_default(agent):
    @agent.task()
    async def ship(order: Order) -> None: ...

    return agent._connections.current().tasks.submit("default", b"{}", type="ship")


def map_over(agent, value, *, is_mapped):
    @agent.task()
    async def read(page: Any = None) -> Any:
        return value

    @agent.task()
    async def count(pages: Results[int | None]) -> None: ...

    @agent.workflow()
    def child(pages: Results[int | None]):
        return count.node(pages)

    @agent.workflow()
    def flow():
        return child.node(read.map([1]) if is_mapped else read.map(read.node().items))

    return flow.start()


def missing_field(agent):
    @agent.task()
    async def quote(discount: int | None = None) -> dict:
        return {"discount": None}

    @agent.workflow()
    def payment(discount: int | None):
        return quote.node(discount)

    @agent.workflow()
    def order():
        return payment.node(quote.node()["discuont"])

    return order.start()


DOUBTS = {
    "Use ctx.start or ctx.call": unkeyed_submit,
    "or workflow ID": unnamed_start,
    "has no annotation": masked_secret,
    "generated again on every replay": unrecorded_default,
    "result is empty": lambda agent: map_over(agent, 7, is_mapped=False),
    "no map flattens them": lambda agent: map_over(agent, Result(1, items=[1]), is_mapped=True),
    "a failed item is null too": lambda agent: map_over(agent, None, is_mapped=True),
    "which does not exist": missing_field,
}


@pytest.mark.slow
@pytest.mark.parametrize("text", DOUBTS)
async def test_a_possibly_wrong_result_stops_the_run(cluster, text):
    agent = Agent()
    await DOUBTS[text](agent)
    cluster.work(agent)
    await cluster.advance(5)
    dead = await cluster.client.tasks.list(states=[TaskState.DEAD])
    assert [(text in one.last_error, one.attempt) for one in dead] == [(True, 1)]
    assert not await cluster.client.tasks.list(states=[TaskState.READY, TaskState.CLAIMED])


async def test_a_run_may_submit_with_a_key_or_inside_a_step(cluster):
    agent, ran = Agent(), []

    @agent.task()
    async def child(text: str) -> None:
        ran.append(text)

    async def notify(text: str) -> None:
        await child.submit(text)

    @agent.task()
    async def parent(ctx: Context) -> None:
        await child.options(idempotency_key="k").submit("keyed")
        await ctx.step(notify, "in a step")
        await ctx.sleep(5_000)

    cluster.work(agent)
    await (await parent.submit()).result()
    assert ran == ["keyed", "in a step"]
