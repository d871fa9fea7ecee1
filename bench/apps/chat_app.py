"""The worker and the web application of `bench.profiling.chat_streams`."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import AsyncIterator

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse
from starlette.routing import Mount, Route

from agentnode import Agent, Context
from coord.integrations.chat import Turn, chat_app, chat_task

agent = Agent(queue="chat")


async def model(chunks: int) -> AsyncIterator[str]:
    """Yield ten chunks a second. Each is the time at which it was due, so a late sender counts."""
    began = time.monotonic()
    for number in range(chunks):
        due = began + number / 10
        await asyncio.sleep(due - time.monotonic())
        yield f"{due:.4f} "


@chat_task(agent, conversations="chat/reply")
async def reply(ctx: Context, turn: Turn) -> None:
    async def stream() -> None:
        async for chunk in model(int(turn.text)):
            ctx.emit(chunk)

    await ctx.step(stream)


async def plain(request: Request) -> Response:
    chunks = int((await request.json())["messages"][0]["parts"][0]["text"])
    events = (
        f"data: {json.dumps({'type': 'text-delta', 'id': 'text', 'delta': chunk})}\n\n"
        async for chunk in model(chunks)
    )
    return StreamingResponse(events, media_type="text/event-stream")


app = Starlette(
    routes=[
        Route("/plain", plain, methods=["POST"]),
        Mount("/chat", chat_app(reply, authorize=lambda request, conversation: True)),
    ]
)
