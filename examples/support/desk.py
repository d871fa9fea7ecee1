"""The support desk: a chat with each customer, and a workflow run for each message.

The model classifies the message, investigates it with tools and writes the answer. It can propose
a refund, but a person approves a large refund and its letter, and code books and pays it.
"""

from __future__ import annotations

import os
from typing import Any, Literal

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from agentnode import (
    Agent,
    ApprovalRejectedError,
    Concurrency,
    Context,
    Node,
    QueueEvent,
    Result,
    Retry,
    WaitTimeoutError,
    WorkflowBudget,
    days,
    key,
)
from coord.integrations.chat import Turn, call_tool, chat_task
from coord.integrations.sql import transaction
from examples.support import books, mail, model, shop
from examples.support.model import Message

agent = Agent(queue="support", record_inputs=True, events_topic="support-events")

TONE = "Answer briefly."
APPROVAL_LIMIT = 20  # dollars; a larger refund needs a manager
MAX_TURNS = 4
PATIENTLY = Retry(25, backoff_max_ms=30_000)  # about ten minutes


class Chat(BaseModel):
    """A conversation up to the message that needs an answer."""

    messages: list[Message]

    def prompt(self, instructions: str) -> list[Message]:
        system = f"You work at a shop's support desk. {instructions}"
        return [{"role": "system", "content": system}, *self.messages]


class Triage(BaseModel):
    model_config = ConfigDict(extra="forbid")
    topic: Literal["order", "other"]


class OrderNumber(BaseModel):
    order: int = Field(ge=0, lt=10**9)


class Case(BaseModel):
    """What the investigation found."""

    orders: list[int] = []
    refund: int | None = None  # the order whose refund was requested


class Offer(BaseModel):
    """What a manager approves."""

    order: int
    letter: str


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


@chat_task(agent, conversations="support", history=5, labels={"customer": key("conversation")})
async def reply(ctx: Context, turn: Turn) -> None:
    await ctx.call(support, Chat(messages=turn.messages))


@agent.task()
async def triage(ctx: Context, chat: Chat) -> str:
    messages = chat.prompt("Say whether the customer asks about an order.")
    message = await model.ask(ctx, messages, response_format=TRIAGE_FORMAT)
    try:
        return Triage.model_validate_json(message.get("content", "")).topic
    except ValidationError:
        return "order"  # investigating does no harm


@agent.task()
async def investigate(ctx: Context, chat: Chat, topic: str) -> Result[Case]:
    case = Case()
    if topic == "order":
        instructions = "Look up the customer's order. If it is lost, request a refund."
        messages = chat.prompt(instructions)
        for _ in range(MAX_TURNS):
            message = await model.ask(ctx, messages, tools=TOOLS)
            if "tool_calls" not in message:
                break
            messages.append(message)
            for call in message["tool_calls"]:
                output = await use_tool(ctx, case, call["function"])
                messages.append({"role": "tool", "tool_call_id": call["id"], "content": output})
    return Result(case, facts={"refund": case.refund is not None})


async def use_tool(ctx: Context, case: Case, call: dict[str, str]) -> str:
    """Run a tool. The model's arguments are not trusted, and its mistakes are reported to it."""
    try:
        order = OrderNumber.model_validate_json(call["arguments"]).order
    except ValidationError:
        return 'The arguments must look like {"order": 123}.'
    status = await look_up(ctx, order, in_chat=call["name"] == "look_up_order")
    if order not in case.orders:
        case.orders.append(order)
    if call["name"] != "request_refund":
        return f"Order {order} is {status}."
    if status != "lost" or case.refund not in (None, order):
        return "Only one lost order can be refunded at a time."
    case.refund = order
    return "A manager will decide."


async def look_up(ctx: Context, order: int, *, in_chat: bool = False) -> str:
    async def order_status(order: int) -> str:
        return await shop.status_of(order)

    # Model calls and transactions wait out an outage by default. An ordinary step needs a policy.
    with ctx.retrying(PATIENTLY):
        if in_chat:
            return str(await call_tool(ctx, order_status, order=order))
        return await ctx.step(order_status, order=order)


# Two customers can ask about one order. With this key, the second sees the first one's refund.
@agent.task(concurrency=Concurrency(key("case.refund"), strategy="ordered"))
async def refund(ctx: Context, chat: Chat, case: Case) -> str | None:
    """Refund the order if it is small or a manager approves, and return the letter."""
    if case.refund is None or await look_up(ctx, case.refund) != "lost":
        return None
    draft = await model.ask(ctx, chat.prompt(f"{TONE} Facts: Order {case.refund} is refunded."))
    offer = Offer(order=case.refund, letter=draft.get("content", ""))
    if shop.price_of(offer.order) > APPROVAL_LIMIT:
        try:
            offer = await ctx.approve("refund", offer, roles=["manager"], timeout_ms=days(2))
        except ApprovalRejectedError, WaitTimeoutError:
            return None

    dollars = shop.price_of(offer.order)
    await transaction(ctx, books.engine(), books.add_refund, offer.order, dollars)
    try:
        with ctx.retrying(PATIENTLY):  # once the compensation has run, the failure is final
            await ctx.step(shop.recall_parcel, offer.order)
    except ConnectionError:
        await transaction(ctx, books.engine(), books.remove_refund, offer.order)
        raise

    async def pay() -> None:
        await shop.transfer(ctx.client, offer.order, ctx.idempotency_key, ctx.task_id)

    await ctx.once(pay, key="pay", repeatable=True)
    await ctx.wait("paid", timeout_ms=days(3))
    return offer.letter


@agent.subscribe(
    "support-events", subscription="manager-mail", retry=Retry(30, backoff_max_ms=600_000)
)
def notify_manager(event: QueueEvent) -> None:
    if event.kind == "approval.pending":
        link = event.url(f"{os.environ['SUPPORT_URL']}/dashboard")
        mail.send("A refund awaits your approval", link, event.id)


@agent.task()
async def bank_event(event: dict[str, Any]) -> None:
    """The bank's webhook starts this task, once for each event."""
    await refund.handle(event["reference"]).signal("paid", signal_id=event["id"])


@agent.task()
async def answer(ctx: Context, chat: Chat, case: Case, letter: str | None) -> str:
    if letter:
        ctx.emit(letter)
        return letter
    facts = []
    for order in case.orders:
        status = await look_up(ctx, order)
        facts.append(f"Order {order} is {status}.")
        if order == case.refund and status != "refunded":
            facts.append("The refund was not approved.")
    instructions = f"{TONE} Facts: {' '.join(facts) or 'none; ask for an order number.'}"
    return await model.stream(ctx, chat.prompt(instructions))


@agent.workflow(budget=WorkflowBudget(20_000), deadline=days(7))  # the budget counts tokens
def support(chat: Chat) -> Node[str]:
    case = investigate.node(chat, triage.node(chat))
    letter = refund.node(chat, case).when(case.facts["refund"])
    return answer.node(chat, case, letter).after(letter, letter.skipped).join("any")
