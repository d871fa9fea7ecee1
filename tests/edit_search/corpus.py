"""Ordinary agent programs. The search reads this file as text, and never imports it.

Every task that no other task calls is a program, and runs with its default arguments."""

import asyncio
from typing import Any

from agentnode import (
    Agent,
    ApprovalRejectedError,
    Context,
    TaskContext,
    UnfinishedSideEffectError,
    current_context,
    minutes,
)

agent = Agent()
world: Any = None  # the search provides a `World`

LIMIT = 100
TONE = "Be brief."
ORDERS = ("order-a", "order-b")


async def ask(prompt: str) -> str:
    return world.model(prompt)


async def look_up(query: str) -> str:
    return world.read(query)


async def pay(order: str) -> str:
    return world.pay(order)


async def pay_with_key(order: str) -> str:
    return world.pay(order, idempotency_key=current_context().idempotency_key)


async def mail(address: str, text: str) -> str:
    return world.mail(address, text)


async def publish(text: str) -> str:
    return world.publish(text)


# ---- decisions


@agent.task()
async def refund_with_limit(ctx: Context, order: str = "order-a") -> str:
    dollars = 150
    if dollars > LIMIT:
        try:
            await ctx.approve("refund", {"order": order})
        except ApprovalRejectedError:
            return "rejected"
    return await ctx.once(pay, order, key="refund")


@agent.task()
async def refund_each(ctx: Context) -> list[str]:
    receipts = []
    for order in ORDERS:
        try:
            await ctx.approve("refund", order)
        except ApprovalRejectedError:
            continue
        receipts.append(await ctx.once(pay, order, key=f"refund-{order}"))
    return receipts


@agent.task()
async def draft_approve_publish(ctx: Context, topic: str = "tides") -> str:
    facts = await ctx.step(look_up, topic)
    draft = await ctx.step(ask, f"{TONE} {facts}")
    await ctx.approve("article", draft)
    return await ctx.once(publish, draft, key="publish")


@agent.task()
async def draft_signal_publish(ctx: Context, topic: str = "tides") -> str:
    draft = await ctx.step(ask, f"Write about {topic}", key="draft")
    await ctx.wait("approved")
    return await ctx.once(publish, draft, key="publish")


@agent.task()
async def daily_digest(ctx: Context) -> str:
    digest = await ctx.step(ask, f"Write the digest for {world.today()}")
    await ctx.wait("approved")
    return await ctx.once(publish, digest, key="publish")


@agent.task()
async def daily_prices(ctx: Context) -> str:
    prices = await ctx.step(look_up, f"prices on {world.today()}")
    await ctx.wait("approved")
    return await ctx.once(publish, prices, key="publish")


# ---- effects and keys


@agent.task()
async def pay_by_tier(ctx: Context, order: str = "order-a", is_express: bool = True) -> str:
    if is_express:
        receipt = await ctx.once(pay, order, key="express")
    else:
        receipt = await ctx.once(pay, order, key="standard")
    await ctx.sleep(minutes(5))
    await ctx.once(mail, "ann", receipt, key="receipt")
    return receipt


@agent.task()
async def mail_unless_sent(ctx: Context, address: str = "ann") -> None:
    try:
        await ctx.once(mail, address, "welcome", key="welcome")
    except UnfinishedSideEffectError:
        if not world.has_mailed(address):
            await ctx.once(mail, address, "welcome", key="welcome", repeatable=True)


@agent.task()
async def loop_with_keys(ctx: Context) -> list[str]:
    receipts = []
    for order in ORDERS:
        receipts.append(await ctx.once(pay, order, key=f"pay-{order}"))
        await ctx.sleep(minutes(1))
    return receipts


@agent.task()
async def loop_with_one_key(ctx: Context) -> list[str]:
    return [await ctx.once(pay, order, key="pay") for order in ORDERS]


@agent.task()
async def steps_with_one_key(ctx: Context) -> list[str]:
    answers = [await ctx.step(ask, question, key="ask") for question in ("why", "how")]
    await ctx.wait("read")
    return answers


@agent.task()
async def idempotent_effect(ctx: Context, order: str = "order-a") -> str:
    async def charge() -> str:
        return world.pay(order, idempotency_key=ctx.idempotency_key)

    receipt = await ctx.once(charge, key="charge", repeatable=True)
    await ctx.wait("settled")
    return receipt


@agent.task()
async def idempotent_step(ctx: Context, order: str = "order-a") -> str:
    receipt = await ctx.step(pay_with_key, order)
    await ctx.sleep(minutes(5))
    return receipt


# ---- lambdas and closures


@agent.task()
async def lambdas(ctx: Context) -> str:
    question = "Where is my parcel?"
    await ctx.step(lambda: ask("Internal notes: " + question), key="notes")
    reply = await ctx.step(lambda: ask("Reply: " + question), key="answer")
    await ctx.wait("approved")
    return await ctx.once(mail, "ann", reply, key="reply")


@agent.task()
async def closures_in_a_loop(ctx: Context) -> list[str]:
    sections = []
    for heading in ("causes", "effects"):

        async def write() -> str:
            return world.model(heading)  # noqa: B023

        sections.append(await ctx.step(write))
    await ctx.wait("approved")
    return sections


async def complete(ctx: Context, prompt: str) -> str:
    return await ctx.step(lambda: ask(prompt), key="complete")


@agent.task()
async def through_a_helper(ctx: Context) -> str:
    await complete(ctx, "Classify the ticket")
    reply = await complete(ctx, "Answer the ticket")
    await ctx.wait("approved")
    return await ctx.once(publish, reply, key="publish")


# ---- children and concurrency


@agent.task()
async def fulfil(ctx: Context, order: str) -> str:
    return await ctx.once(pay, order, key="pay")


@agent.task()
async def fan_out(ctx: Context) -> list[str]:
    receipts = await asyncio.gather(*[ctx.call(fulfil, order) for order in ORDERS])
    await ctx.wait("reviewed")
    return list(receipts)


@agent.task()
async def research(ctx: Context, topic: str) -> str:
    return await ctx.step(ask, f"Research {topic}")


@agent.task()
async def children_in_turn(ctx: Context) -> str:
    notes = [await ctx.call(research, topic) for topic in ("tides", "winds")]
    text = await ctx.approve("report", " ".join(notes))
    return await ctx.once(publish, text, key="publish")


@agent.task()
async def gather_steps(ctx: Context) -> str:
    title, body = await asyncio.gather(ctx.step(ask, "title"), ctx.step(ask, "body"))
    await ctx.wait("approved")
    return await ctx.once(publish, f"{title} {body}", key="publish")


@agent.task()
async def gather_effects(ctx: Context, order: str = "order-a") -> list[str]:
    receipts = await asyncio.gather(
        ctx.once(pay, order, key="pay"), ctx.once(mail, "ann", order, key="mail")
    )
    await ctx.sleep(minutes(5))
    return list(receipts)


# ---- messages and checkpoints


@agent.task()
async def send_for_review(ctx: Context) -> str:
    draft = await ctx.step(ask, "Write the newsletter")
    await ctx.send("editors", draft)
    await ctx.receive("verdicts")
    await ctx.send("archive", "reviewed")
    return await ctx.once(publish, draft, key="publish")


@agent.task()
async def checkpointed_summaries(ctx: Context) -> list[str]:
    async def summarize() -> list[str]:
        summaries = ctx.checkpoint_json([])
        while len(summaries) < 2:
            summaries.append(await ask(f"Summarize page {len(summaries)}"))
            ctx.save_checkpoint(summaries)
        return summaries

    summaries = await ctx.step(summarize)
    await ctx.wait("approved")
    return summaries


# ---- plain handlers


def ask_blocking(prompt: str) -> str:
    return world.model(prompt)


def pay_blocking(order: str) -> str:
    return world.pay(order)


@agent.task()
def plain_refund(ctx: TaskContext, order: str = "order-a") -> str:
    letter = ctx.step(ask_blocking, f"Apologize for {order}")
    dollars = 150
    if dollars > LIMIT:
        ctx.approve("refund", {"order": order, "letter": letter})
    return ctx.once(pay_blocking, order, key="refund")


@agent.task()
def plain_lambdas(ctx: TaskContext) -> str:
    topic = "tides"
    ctx.step(lambda: ask_blocking("Outline " + topic), key="outline")
    text = ctx.step(lambda: ask_blocking("Write about " + topic), key="write")
    ctx.wait("approved")
    return ctx.once(lambda: world.publish(text), key="publish")
