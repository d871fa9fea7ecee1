"""The kinds of work that release 0.4.0 introduced, for the recording of `in_flight.py`.

The recorded journals need the handlers here to stay as they are. There is no erasure, because it
would truncate the log, which a test replays from its start."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from agentnode import Agent, Context, Debounce, Operation, PermanentError, key
from coord.client import Budget, Client, TaskState
from coord.integrations.chat import Turn, call_tool, chat_task
from coord.integrations.usage import charge_usage
from coord.integrations.webhooks import webhook_app
from tests.compat.in_flight import DAY_MS, ON_DISK, is_idle, outage, pay, until, working
from tests.support.chat import Site
from tests.support.webhooks import SECRET, deliver

baggage: dict[str, str] = {}  # by task ID, what the attempts in this process have received


def carry_request_id(op: Operation) -> Iterator[None]:
    if op.kind == "submit":
        op.baggage.setdefault("request_id", "r1")
    elif op.kind == "attempt":
        baggage[op.task_id] = op.baggage.get("request_id", "")
    yield


agent = Agent(queue="level9", record_inputs=True, middleware=[carry_request_id])


@agent.task(limits={"tokens": 10}, labels={"tenant": key("tenant")})
async def refund(ctx: Context, tenant: str, text: str) -> str:
    async def ask(prompt: str) -> str:
        usage = {"input_tokens": 30, "output_tokens": 12}
        charge_usage(ctx, "tokens", usage, model="gpt-5-mini")
        return await pay(prompt)

    tone = "friendly" if await ctx.patched("tone") else "brief"
    return tone + await ctx.approve("send", await ctx.step(ask, text), roles=["admin"])


@agent.task()
async def transfer(ctx: Context) -> str:
    async def send() -> str:
        if outage:
            raise PermanentError(f"no response for {ctx.idempotency_key}")
        return ctx.idempotency_key

    return await ctx.once(send, key="send", repeatable=True)


@agent.task(debounce=Debounce(key("page"), quiet_ms=60_000))
async def reindex(page: str, text: str) -> str:
    return text


@agent.task()
async def triage(ctx: Context, event: dict[str, str]) -> str:
    title = await ctx.step(pay, event["title"])
    await ctx.wait("continue")
    return title


@agent.task()
async def collect(ctx: Context) -> list[str]:
    (delivery,) = await ctx.client.topics.fetch("letters", "reader")
    noted = await ctx.step(pay, delivery.json())
    await ctx.client.topics.ack(delivery)
    await ctx.wait("continue")
    return [delivery.json(), noted]


@agent.subscribe("parcels")
async def ship(ctx: Context, parcel: str) -> None:
    if parcel == "first":
        await ctx.step(pay, parcel)
        await ctx.receive("dock")
    await ctx.send("shipped", parcel)


@agent.mailbox("basket")
async def basket(ctx: Context, items: tuple[str, ...] = ()) -> None:
    message = await ctx.receive_message(returns=str)
    if message.value == "jam" and outage:
        raise PermanentError("out of jam")
    items = (*items, message.value)
    await ctx.reply(message, items)
    ctx.restart(items)


@agent.schedule(every_ms=3_600_000)
async def digest() -> None:
    pass


async def price(item: str) -> str:
    return await pay(f"{item} costs 3")


@chat_task(agent, user_approvals=["buy"])
async def shop(ctx: Context, turn: Turn) -> str:
    if turn.text == "history":
        return "|".join(one["content"] for one in turn.messages)
    ctx.emit("Let me look.")
    await call_tool(ctx, price, item=turn.text)
    order = await ctx.approve("buy", {"item": turn.text})
    return f"I bought {order['item']}."


github = webhook_app(triage, provider="github", secret=SECRET)

# Two versions of one task. The edit parks the runs that `original` has started.
original, edited = Agent(queue="deploys"), Agent(queue="deploys")


@original.task()
async def review(ctx: Context) -> str:
    draft = await ctx.step(pay, "brief")
    await ctx.wait("reviewed")
    await ctx.wait("published")
    return draft


@edited.task(name="review")
async def edited_review(ctx: Context) -> str:
    draft = await ctx.step(pay, "generous")
    await ctx.wait("reviewed")
    await ctx.wait("published")
    return draft


async def is_parked(client: Client, task_id: str) -> bool:
    return "PARKED" in (await client.tasks.explain(task_id)).reasons


async def is_in(client: Client, task_id: str, state: TaskState) -> bool:
    return (await client.tasks.get(task_id)).state is state


async def start_edited_runs(client: Client) -> dict[str, str]:
    """`continued` has run since it was resolved. `kept` and `rerun` have not."""
    names = ("parked", "also_parked", "kept", "rerun", "continued")
    ids = {name: (await review.submit()).task_id for name in names}
    async with working(client, original):
        await until(partial(is_idle, client, "deploys"))
    async with working(client, edited):
        for task_id in ids.values():
            await client.tasks.signal(task_id, "reviewed")
            await until(partial(is_parked, client, task_id))
        await client.tasks.resolve(ids["continued"], keep=True)
        await until(partial(is_in, client, ids["continued"], TaskState.SUSPENDED))
    await client.tasks.resolve(ids["kept"], keep=True)
    await client.tasks.resolve(ids["rerun"], rerun=True)
    return ids


async def start_handlers(client: Client) -> dict[str, str]:
    async def only_the_second_parcel_is_ready() -> bool:
        states = [TaskState.READY, TaskState.CLAIMED, TaskState.SCHEDULED]
        return [one.spec.type for one in await client.tasks.list("level9", states)] == ["ship"]

    await client.limits.set("tokens", budget=Budget(1_000), by="tenant")
    await client.limits.set_key_budget("tokens", "bob", 0)
    await client.topics.subscribe("letters", "reader", ack_wait_ms=DAY_MS)
    for letter in "AB":
        await client.topics.publish("letters", letter)
    for parcel in ("first", "second"):
        await client.topics.publish("parcels", parcel, key="ann")
    submits = {
        "undecided": refund.submit("ann", ON_DISK),
        "approved": refund.submit("ann", "yes"),
        "rejected": refund.submit("ann", "no"),
        "transfer": transfer.submit(),
        "collect": collect.submit(),
    }
    ids = {name: (await submit).task_id for name, submit in submits.items()}
    response = await deliver(github, {"title": "hook"})
    assert response.is_success, response.text
    async with working(client, agent):
        await client.mailboxes.request("basket/ann", "tea", message_id="m1")
        await client.mailboxes.send("basket/ann", "jam")
        chat = Site(shop, "ada")
        await chat.say("history")
        await chat.say("tea")
        await until(only_the_second_parcel_is_ready)
    await client.topics.publish("parcels", "third", key="ann")
    await client.tasks.signal(ids["collect"], "continue")
    ids["over_budget"] = (await refund.submit("bob", "bob")).task_id
    for text in ("H", "He"):
        ids["debounced"] = (await reindex.submit("home", text)).task_id
    (hooked,) = (await client.tasks.search(type="triage")).tasks
    return ids | {"hooked": hooked.task_id}


async def start(client: Client, connect: Callable[[str], Client]) -> dict[str, Any]:
    """Start the work, and return its IDs. `connect` makes a client for a token."""
    facts: dict[str, Any] = await start_edited_runs(client) | await start_handlers(client)
    await client.auth.put_user("max", ["admin"])
    async with connect((await client.auth.create_token("max")).text) as manager:
        await manager.tasks.decide(facts["approved"], "send", approve=True)
        await manager.tasks.decide(facts["rejected"], "send", approve=False, reason="too much")
    for _ in range(2):
        facts["urgent"] = (await client.tasks.submit("priorities")).task_id
    await client.tasks.set_priority(facts["urgent"], 5)
    facts["provider_key"] = (await client.tasks.get(facts["transfer"])).last_error
    return facts
