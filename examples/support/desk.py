"""The support desk: one workflow run for each message of a customer.

The model classifies the message and investigates it with tools. It can request a refund, but a
person decides, and code pays. Then the model writes the answer.
"""

from __future__ import annotations

import json
from typing import Literal

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from agentnode import Agent, Budget, Concurrency, Context, Node, Result, approve, days, key
from examples.support import model, shop
from examples.support.model import Message

agent = Agent(queue="support")

MAX_TURNS = 4
MAX_HISTORY = 10  # messages


class Ticket(BaseModel):
    customer: str = Field(pattern=r"^[\w.@ -]{1,64}$")
    text: str = Field(min_length=1, max_length=2_000)


class Triage(BaseModel):
    model_config = ConfigDict(extra="forbid")
    topic: Literal["order", "other"]


class OrderNumber(BaseModel):
    order: int = Field(ge=0, lt=10**9)


class Case(BaseModel):
    """What the investigation found."""

    orders: list[int] = []
    refund: int | None = None  # the order whose refund was requested


TRIAGE_FORMAT = {
    "type": "json_schema",
    "json_schema": {"name": "triage", "strict": True, "schema": Triage.model_json_schema()},
}
TOOLS = [
    {
        "type": "function",
        "function": {
            "name": name,
            "description": description,
            "parameters": OrderNumber.model_json_schema(),
        },
    }
    for name, description in (
        ("look_up_order", "Return the status of an order."),
        ("request_refund", "Ask a manager to refund a lost order."),
    )
]


async def conversation(ctx: Context, ticket: Ticket, instructions: str) -> list[Message]:
    """Return a prompt with the customer's earlier messages and the new one."""

    async def read_history() -> list[Message]:
        found = await ctx.client.kv.get(f"support/history/{ticket.customer}")
        return list(json.loads(found.value)) if found else []

    system = {"role": "system", "content": f"You work at a shop's support desk. {instructions}"}
    return [system, *await ctx.step(read_history), {"role": "user", "content": ticket.text}]


@agent.task()
async def triage(ctx: Context, ticket: Ticket) -> str:
    messages = await conversation(ctx, ticket, "Say whether the customer asks about an order.")
    reply = await model.ask(ctx, messages, response_format=TRIAGE_FORMAT)
    try:
        return Triage.model_validate_json(reply.get("content", "")).topic
    except ValidationError:
        return "order"  # investigating does no harm


@agent.task()
async def investigate(ctx: Context, ticket: Ticket, topic: str) -> Result[Case]:
    case = Case()
    if topic == "order":
        instructions = "Look up the customer's order. If it is lost, request a refund."
        messages = await conversation(ctx, ticket, instructions)
        for _ in range(MAX_TURNS):
            reply = await model.ask(ctx, messages, tools=TOOLS)
            if "tool_calls" not in reply:
                break
            messages.append(reply)
            for call in reply["tool_calls"]:
                output = await use_tool(ctx, case, call["function"])
                messages.append({"role": "tool", "tool_call_id": call["id"], "content": output})
    return Result(case, facts={"refund": case.refund is not None, "order": case.refund or 0})


async def use_tool(ctx: Context, case: Case, call: dict[str, str]) -> str:
    """Run a tool. The model's arguments are not trusted, and its mistakes are reported to it."""
    try:
        order = OrderNumber.model_validate_json(call["arguments"]).order
    except ValidationError:
        return 'The arguments must look like {"order": 123}.'
    status = await look_up(ctx, order)
    if order not in case.orders:
        case.orders.append(order)
    if call["name"] != "request_refund":
        return f"Order {order} is {status}."
    if status != "lost" or case.refund not in (None, order):
        return "Only one lost order can be refunded at a time."
    case.refund = order
    return "A manager will decide."


async def look_up(ctx: Context, order: int) -> str:
    async def order_status(order: int) -> str:
        return await shop.status_of(ctx.client, order)

    return await ctx.step(order_status, order)


@agent.task()
async def pay_back(ctx: Context, case: Case) -> None:
    assert case.refund is not None
    await ctx.once(shop.transfer, ctx.client, case.refund, key="refund", repeatable=True)


@agent.task(durable_output=True)
async def answer(ctx: Context, ticket: Ticket, case: Case) -> str:
    facts = []
    for order in case.orders:
        status = await look_up(ctx, order)
        facts.append(f"Order {order} is {status}.")
        if order == case.refund and status != "refunded":
            facts.append("The refund was not approved.")
    instructions = f"Answer briefly. Facts: {' '.join(facts) or 'none; ask for an order number.'}"
    messages = await conversation(ctx, ticket, instructions)
    text = await model.stream(ctx, messages)
    # A customer's runs never overlap, and the fence rejects a worker that has lost this task.
    history = [*messages[1:], {"role": "assistant", "content": text}][-MAX_HISTORY:]
    name = f"support/history/{ticket.customer}"
    await ctx.client.kv.put(name, json.dumps(history), fence=ctx.fence)
    return text


@agent.workflow(
    concurrency=Concurrency(key("ticket.customer"), strategy="ordered"),
    budget=Budget(20_000),  # tokens
    deadline=days(7),
)
def support(ticket: Ticket) -> Node[str]:
    case = investigate.node(ticket, triage.node(ticket))
    refund = approve(
        "refund", question="Refund the lost order?", timeout=days(2), on_timeout="reject"
    ).when(case.facts["refund"])
    paid = pay_back.node(case).when(refund.approved)
    return answer.node(ticket, case).after(paid, paid.skipped).join("any")
