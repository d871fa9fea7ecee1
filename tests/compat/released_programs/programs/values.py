"""Steps that change their arguments, and models that generate values for their own fields."""

from __future__ import annotations

import uuid
from dataclasses import dataclass, field
from typing import Any

from pydantic import BaseModel, Field

from agentnode import Agent, Context, minutes
from coord.client import Client
from tests.compat.released_programs.program import RETRY, program
from tests.compat.released_programs.world import act, ask, child_runs, fail_once, now, work

agent = Agent()
GO = [("go", "yes")]


async def chat(history: list[str], prompt: str) -> list[str]:
    history += [prompt, await ask(prompt)]
    return history


@program(result=["a", "re: a", "b", "re: b"], ledger=["ask a", "ask b"], signals=GO)
async def step_appends_and_returns_list(ctx: Context) -> list[str]:
    history: list[str] = []
    for prompt in "ab":
        history = await ctx.step(chat, history, prompt)
    await ctx.wait("go")
    return history


@program(result=["a", "re: a", "b", "re: b"], ledger=["ask a", "ask b"], signals=GO)
async def step_appends_to_list(ctx: Context) -> list[str]:
    history: list[str] = []
    for prompt in "ab":
        await ctx.step(chat, history, prompt)
    await ctx.wait("go")
    return history


async def send_request(request: dict[str, Any]) -> str:
    request["sent_at"] = now()
    return await ask(request.pop("prompt"))


@program(result="re: a", ledger=["ask a"], signals=GO)
async def step_changes_dict_that_is_discarded(ctx: Context) -> str:
    answer = await ctx.step(send_request, {"prompt": "a"})
    await ctx.wait("go")
    return answer


async def connect(options: dict[str, Any]) -> str:
    options["connection"] = object()
    return await work("connect")


@program(result="connect ok", ledger=["connect"], signals=GO)
async def step_stores_object_in_dict(ctx: Context) -> str:
    status = await ctx.step(connect, {"host": "db"})
    await ctx.wait("go")
    return status


async def median(numbers: list[int]) -> int:
    numbers.sort()
    await work("median")
    return numbers[len(numbers) // 2]


@program(result=[2, 6], ledger=["median"], signals=GO)
async def step_sorts_list(ctx: Context) -> list[int]:
    numbers = [3, 1, 2]
    middle = await ctx.step(median, numbers)
    await ctx.wait("go")
    return [middle, sum(numbers)]


@program(result=["re: a", "re: b"], ledger=["ask a", "ask b"], signals=GO)
async def closure_appends_to_captured_list(ctx: Context) -> list[str]:
    timings: list[int] = []

    async def timed_ask(prompt: str) -> str:
        timings.append(now())
        return await ask(prompt)

    answers = [await ctx.step(timed_ask, prompt) for prompt in "ab"]
    await ctx.wait("go")
    return answers


async def reply_to(history: list[str]) -> str:
    return await ask(history[-1])


@program(result=["a", "re: a", "re: re: a"], ledger=["ask a", "ask re: a"])
async def handler_appends_between_steps(ctx: Context) -> list[str]:
    history = ["a"]
    for _ in range(2):
        history.append(await ctx.step(reply_to, history))
        await ctx.sleep(minutes(1))
    return history


class Order(BaseModel):
    item: str
    id: uuid.UUID = Field(default_factory=uuid.uuid4)
    notes: list[str] = Field(default_factory=list)


@dataclass
class Event:
    name: str
    at: int = field(default_factory=now)


async def check_stock(order: Order) -> str:
    return await work(f"check {order.item}")


async def describe(order: Order) -> str:
    return await ask(order.item)


@program(result="check tea ok", repeated=["check tea"], signals=GO)
async def generated_field_in_step(ctx: Context) -> str:
    stock = await ctx.step(check_stock, Order(item="tea"))
    await ctx.wait("go")
    return stock


@program(result="re: tea", ledger=["ask tea"], signals=GO)
async def generated_field_in_paid_step(ctx: Context) -> str:
    text = await ctx.step(describe, Order(item="tea"))
    await ctx.wait("go")
    return text


async def store(order: Order) -> uuid.UUID:
    await work("store")
    return order.id


@program(result=True, repeated=["store"])
async def step_returns_generated_field(ctx: Context) -> bool:
    """The handler goes on to use the ID of its own object, so that ID must have been stored."""
    order = Order(item="tea")
    stored_id = await ctx.step(store, order)
    fail_once()
    return stored_id == order.id


@program(result=2, repeated=["store"], signals=GO)
async def models_differ_only_in_generated_field(ctx: Context) -> int:
    ids = {await ctx.step(store, Order(item="tea")) for _ in range(2)}
    await ctx.wait("go")
    return len(ids)


@program(result="yes", repeated=['events <- {"name": "started", "at": *}'], signals=GO)
async def generated_field_in_publish(ctx: Context) -> str:
    await ctx.publish("events", Event("started"))
    return await ctx.wait("go")


@program(result="yes", ledger=['board last = {"name": "started", "at": *}'], signals=GO)
async def generated_field_on_board(ctx: Context) -> str:
    await ctx.board.named("status").set("last", Event("started"))
    return await ctx.wait("go")


@agent.task(retry=RETRY)
async def ship(order: Order) -> str:
    child_runs(f"ship {order.item}")
    return order.item


@program(agent=agent, result="tea", ledger=["child ship tea"])
async def generated_field_in_child(ctx: Context) -> str:
    return await ctx.call(ship, Order(item="tea"))


async def new_order() -> Order:
    return Order(item="tea")


@program(agent=agent, result="tea", ledger=["pay *", "child ship tea"])
async def generated_field_from_step(ctx: Context) -> str:
    order = await ctx.step(new_order)
    await ctx.once(act, f"pay {order.id}", key=str(order.id))
    return await ctx.call(ship, order)


async def submit_order(client: Client) -> Any:
    return await generated_field_in_payload.submit(Order(item="tea"))


@program(result="re: tea", ledger=["pay *", "ask tea"], signals=GO, start=submit_order)
async def generated_field_in_payload(ctx: Context, order: Order) -> str:
    text = await ctx.step(describe, order)
    await ctx.once(act, f"pay {order.id}", key=str(order.id))
    await ctx.wait("go")
    return text


async def submit_order_without_id(client: Client) -> Any:
    task = await client.tasks.submit(
        queue="default", type="field_missing_from_payload", payload=b'{"item": "tea"}'
    )
    return field_missing_from_payload.handle(task.task_id)


@program(result="yes", repeated=["check tea"], signals=GO, start=submit_order_without_id)
async def field_missing_from_payload(ctx: Context, order: Order) -> str:
    await ctx.step(check_stock, order)
    return await ctx.wait("go")
