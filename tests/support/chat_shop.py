"""A chat task with every kind of part. The message selects what it does."""

import asyncio

from agentnode import Agent, ApprovalRejectedError, Context, PermanentError
from coord.integrations.chat import Turn, call_tool, chat_app, chat_task
from tests.support.chat import only_ada

agent = Agent()

ASKED = [
    "Let me look. ",
    ("price", {"item": "tea"}, 12),
    "north has tea ",
    "south has tea ",
    ("output", {"stock": 2}),
    ("buy", {"item": "tea"}, "approval-requested"),
]
BOUGHT = [*ASKED[:-1], ("buy", {"item": "tea"}, {"approved": True}), "I bought tea for you. "]


async def speak(ctx: Context, text: str) -> None:
    async def model(text: str) -> str:
        for word in text.split():
            ctx.emit(f"{word} ")
            await asyncio.sleep(0.3)
        return text

    await ctx.step(model, text)


async def price(item: str) -> int:
    return 12


@agent.task(max_attempts=20)
async def say(ctx: Context, text: str) -> None:
    await speak(ctx, text)


@chat_task(agent, conversations="shop", user_approvals=["buy"], max_attempts=20)
async def shop(ctx: Context, turn: Turn) -> str | None:
    if turn.text == "history":
        return "|".join(one["content"] for one in turn.messages)
    await speak(ctx, "Let me look.")
    if turn.text == "fail":
        raise PermanentError("secret detail")
    await call_tool(ctx, price, item=turn.text)
    children = [await ctx.start(say, f"{one} has {turn.text}") for one in ("north", "south")]
    await asyncio.gather(*(one.result() for one in children))
    ctx.emit({"stock": 2})
    try:
        order = await ctx.approve("buy", {"item": turn.text})
    except ApprovalRejectedError as error:
        return f"{error.by} declined."
    await speak(ctx, f"I bought {order['item']} for you.")
    return f"I bought {order['item']} for you."


app = chat_app(shop, authorize=only_ada)
