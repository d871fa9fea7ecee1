"""The kinds of work that release 0.5.0 introduced, for the recording of `in_flight.py`.

The recorded journals need the handlers here to stay as they are."""

from __future__ import annotations

import asyncio
import base64
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any
from uuid import uuid4

import httpx2
import openai
from pydantic import BaseModel, Field
from sqlalchemy import Engine, create_engine, text
from sqlalchemy.orm import Session

from agentnode import Agent, Context, Node, PermanentError, QueueEvent, key
from agentnode.offline.check import Check
from agentnode.offline.keeping import keep
from coord.client import Budget, Charges, Client, Fence, TaskHandle
from coord.client.primitives.fences import set_owned
from coord.client.tasks.methods import CLAIM
from coord.integrations.chat import Turn, chat_task
from coord.integrations.sql import transaction
from coord.integrations.usage import metered
from coord.pb.task_pb2 import ClaimRequest
from tests.compat.in_flight import DAY_MS, ON_DISK, is_idle, outage, paid, pay, until, working
from tests.support.chat import Site
from tests.support.model_api import USAGE, openai_client, rate_limited

PDF = b"%PDF-1.7"
SHOP = "shop.db"
OPEN_ESTIMATE = 90

agent = Agent(queue="level10", record_inputs=True, events_topic="events")
engines: list[Engine] = []  # the last one is in use


@contextmanager
def shop_in(folder: Path) -> Iterator[Engine]:
    engines.append(create_engine(f"sqlite:///{folder / SHOP}"))
    try:
        yield engines[-1]
    finally:
        engines.pop().dispose()


# ---- replay


@agent.task()
async def draw(ctx: Context) -> list[str]:
    drawn = [str(await ctx.now()), str(await ctx.uuid()), str((await ctx.random()).random())]
    await ctx.send("drawn", drawn)
    await ctx.wait("continue")
    return drawn


class Ticket(BaseModel):
    photo: bytes
    id: str = Field(default_factory=lambda: uuid4().hex)


async def annotate(ticket: Ticket, notes: list[str]) -> Ticket:
    notes.append(await pay("note"))
    return ticket


@agent.task()
async def file_ticket(ctx: Context) -> list[Any]:
    """It has a generated field, binary data, and a step that changes its argument."""
    ticket, notes = Ticket(photo=b"\xff\x00"), list[str]()
    stored = await ctx.step(annotate, ticket, notes)
    await ctx.wait("continue")
    return [stored.id == ticket.id, stored.photo.hex(), notes]


@agent.task()
async def reserve(ctx: Context) -> str:
    """The argument of its paid step differs after the recording."""

    async def book(seat: str) -> str:
        return await pay(f"{seat} {ctx.idempotency_key}")

    booked = await ctx.step(book, "aisle" if outage else "window")
    await ctx.wait("continue")
    return booked


@agent.task()
async def build() -> str:
    return await pay("build")


@agent.task()
async def ship(ctx: Context) -> str:
    """After the recording it omits its child, which only unchanged code may do."""
    if outage:
        await ctx.call(build)
    await ctx.wait("continue")
    return "shipped"


@agent.task()
async def count(ctx: Context) -> int:
    for page in range(ctx.checkpoint_json(0), 3):
        await ctx.step(pay, f"page {page}")
        if page == 1:
            await ctx.wait("continue")
        ctx.save_checkpoint(page + 1)
    return 3


def add_refund(session: Session, cents: int) -> int:
    session.execute(text("INSERT INTO refunds VALUES (:cents)"), {"cents": cents})
    return cents


@agent.task()
async def repay(ctx: Context) -> int:
    first = await transaction(ctx, engines[-1], add_refund, 1)
    await ctx.approve("rest", 20)
    return first + await transaction(ctx, engines[-1], add_refund, 20)


# ---- retries


@agent.task()
async def publish(ctx: Context) -> str:
    await ctx.step(pay, "outline")
    draft = await ctx.step(lambda: pay("bad" if outage else "good"), key="draft")
    if draft == "bad":
        raise PermanentError("the draft is bad")
    return draft


@agent.task()
async def fetch(ctx: Context) -> str:
    page = await ctx.step(pay, "fetch")
    if outage:
        raise PermanentError("the site is down")
    return page


@agent.task()
async def crawl(ctx: Context) -> str:
    return await ctx.call(fetch)


# ---- costs


def complete(request: httpx2.Request) -> httpx2.Response:
    paid.append("model")
    if b"busy" in request.content:
        return rate_limited(1)
    if b"slow" in request.content:
        raise httpx2.ReadTimeout("no response")
    choice = {"index": 0, "message": {"role": "assistant", "content": "ok"}}
    return httpx2.Response(200, json={"model": "gpt-5-mini", "choices": [choice], "usage": USAGE})


llm = metered(openai_client(httpx2.MockTransport(complete)), budget="models")


async def ask(prompt: str) -> str | None:
    with suppress(openai.APIError):
        messages: Any = [{"role": "user", "content": prompt}]
        response = await llm.chat.completions.create(model="gpt-5-mini", messages=messages)
        return response.choices[0].message.content
    return None


@agent.task(limits={"models": 10}, labels={"team": "sales"})
async def consult(ctx: Context) -> list[str | None]:
    """Its first requests are billed, rejected and of unknown outcome."""
    answers = [await ctx.step(ask, prompt) for prompt in ("first", "busy", "slow")]
    await ctx.wait("continue")
    return [*answers, await ctx.step(ask, "last")]


# ---- chats


async def summary_of(messages: list[dict[str, Any]]) -> str:
    return await pay(f"{len(messages)} messages")


@chat_task(agent)
async def remember(ctx: Context, turn: Turn) -> str:
    if turn.text == "summarize":
        turn = await turn.summarize(summary_of, keep=1)
    if turn.text == "long":
        return await ctx.step(pay, ON_DISK)
    return str(turn.messages) if turn.text == "history" else f"re: {turn.text}"


async def start_chat() -> None:
    chat = Site(remember, "ada-memory")
    for said in ("long", "hello", "summarize", "typo"):
        await chat.say(said)
    url = f"data:application/pdf;base64,{base64.b64encode(PDF).decode()}"
    parts = [
        {"type": "text", "text": "edited"},
        {"type": "file", "mediaType": "application/pdf", "url": url},
    ]
    body = {"id": chat.name, "messages": [{"id": "typo", "role": "user", "parts": parts}]}
    edit = await chat.call("POST", chat.api, {**body, "messageId": "typo"})
    assert edit.shown == ["re: edited"], edit.text


# ---- deleted results. No worker serves the queue "payouts" during the recording.

payouts = Agent(queue="payouts")


@agent.task(queue="prices")
async def quote(order: int) -> int:
    return order


@payouts.task()
async def pay_out(cents: int | None) -> None:
    await pay(f"paid out {cents}")


@payouts.task()
async def prepare() -> None:
    pass


@agent.workflow()
def pay_all() -> Node[Any]:
    return pay_out.map(quote.map([1, 2]))


@agent.workflow()
def pay_one(cents: int | None) -> Node[None]:
    return pay_out.node(cents)


@agent.workflow()
def pay_later() -> Node[None]:
    return pay_one.node(quote.node(3)).after(prepare.node())


# ---- applications whose workers are absent

notifiers, undeclared = Agent(queue="notifiers"), Agent(queue="undeclared")


@notifiers.subscribe("events")
async def notify(ctx: Context, event: QueueEvent) -> None:
    await ctx.send(f"events/{event.task_id}", event.kind)


@undeclared.task(labels={"user": key("user")})
async def greet(ctx: Context, user: str, note: str = "") -> str:
    return ctx.labels["user"]


# Two versions of one task. An operator keeps the outcomes of `original` before `edited` runs.
original, edited = Agent(queue="foreseen"), Agent(queue="foreseen")


@original.task()
async def answer(ctx: Context) -> str:
    draft = await ctx.step(pay, "brief")
    await ctx.wait("continue")
    return draft


@edited.task(name="answer")
async def edited_answer(ctx: Context) -> str:
    draft = await ctx.step(pay, "generous")
    await ctx.wait("continue")
    return draft


async def start_kept_run(client: Client) -> str:
    task_id = (await answer.submit()).task_id
    async with working(client, original):
        await until(partial(is_idle, client, "foreseen"))
    report = await Check(edited.registry, client, ["foreseen"], keep=True).run()
    assert list(report.plans) == [task_id], report
    assert not await keep(client, report.plans)
    return task_id


async def retry_from_draft(client: Client, task_id: str) -> None:
    (draft,) = [one for one in await client.journal.read(task_id) if one.key == "draft"]
    await client.tasks.retry(task_id, from_entry=draft.number)


async def start_handlers(client: Client) -> dict[str, str]:
    async def all_are_idle() -> bool:
        return all(await asyncio.gather(is_idle(client, "level10"), is_idle(client, "prices")))

    async def has_subscribed() -> bool:
        return bool((await client.topics.get("events")).subscriptions)

    await client.limits.set("models", budget=Budget(1_000_000))
    await client.history.set_cost_label("team")
    await client.topics.create("events")
    async with working(client, notifiers):
        await until(has_subscribed)
    async with working(client, agent):
        await start_chat()
        tasks: Any = (draw, file_ticket, reserve, ship, count, repay, publish, crawl, consult)
        ids = {task.__name__: (await task.submit()).task_id for task in tasks}
        ids["republish"] = (await publish.submit()).task_id
        await pay_all.start(id="pay_all")
        await pay_later.start(id="pay_later")
        await until(all_are_idle)
    await client.queues.delete("prices")
    await retry_from_draft(client, ids["republish"])
    return ids


async def claim_as_go_worker(client: Client) -> list[TaskHandle]:
    def build_request(header: Any) -> ClaimRequest:
        return ClaimRequest(header=header, queues=["undeclared"], journal_dialect="go")

    claimed = (await client._core.write(CLAIM, build_request, None)).tasks
    return [TaskHandle(one.task_id, one.fencing_token) for one in claimed]


async def start_plain_tasks(client: Client) -> dict[str, Any]:
    """Start the work of a client that is not a worker of the SDK, and return its IDs."""
    tasks, payload = client.tasks, b'{"user": "ann"}'
    await tasks.submit("undeclared", payload, type="greet")
    (foreign,) = await claim_as_go_worker(client)
    await client.journal.record(foreign, "greeted", b"hi")
    await tasks.release(foreign)
    early = await tasks.submit("undeclared", payload, type="greet")

    await tasks.submit("requests", labels={"team": "support"}, limits={"models": 10})
    (asking,) = await tasks.claim(["requests"], lease_ttl_ms=DAY_MS)
    call = {"number": 1, "request": 1, "kind": "KIND_STARTED", "model": "gpt-5-mini"}
    call |= {"estimated_tokens": OPEN_ESTIMATE, "charges": {"models": OPEN_ESTIMATE}}
    await client.limits.charge(asking, Charges({}, {}, [call]))

    await tasks.submit("owners", retention_ms=100_000)
    (owner,) = await tasks.claim(["owners"])
    fence = Fence.task(owner.task_id, owner.fencing_token)
    await set_owned(client._core, fence, ["scratch/"], owned=True)
    await client.kv.put("scratch/note", b"1")
    await tasks.complete(owner, b"")
    ids = {"foreign": foreign.task_id, "early": early.task_id, "asking": asking.task_id}
    return ids | {"asking_token": asking.fencing_token}


async def start(client: Client, folder: Path) -> dict[str, str]:
    """Start the work of handlers, and return its IDs. The shop's database goes into `folder`."""
    with shop_in(folder) as engine:
        with engine.begin() as connection:
            connection.execute(text("CREATE TABLE refunds (cents INTEGER)"))
        return await start_handlers(client) | {"foreseen": await start_kept_run(client)}
