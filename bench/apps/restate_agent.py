"""The agent run and long runs for Restate, as an ASGI application."""

from __future__ import annotations

import asyncio
import importlib
from datetime import timedelta
from typing import Any

from bench.apps import shapes
from bench.apps.agent_work import STEPS, think

restate: Any = importlib.import_module("restate")
service = restate.Service("Agent")


async def agent_run(ctx: Any, request: dict[str, Any]) -> str:
    text = ""
    for step in range(STEPS):
        text = await ctx.run_typed(
            "think",
            think,
            run=request["run"],
            step=step,
            size=request["size"],
            call_s=request.get("call_s", 0),
        )
    return text


async def _tool(ctx: Any, request: list[int]) -> int:
    _, takes_ms = request
    if takes_ms:
        await asyncio.sleep(takes_ms / 1_000)
    return 1


tool = service.handler("tool")(_tool)


async def shaped_run(ctx: Any, request: dict[str, Any]) -> int:
    run, shape, port = request["run"], request["shape"], request["port"]
    rounds: int = request["rounds"]
    if shape == shapes.FAN_OUT:
        calls = [ctx.service_call(tool, [number, 0]) for number in range(rounds)]
        return sum([await call for call in calls])
    if shape == shapes.CHAT:
        history: list[str] = []
        for _ in range(rounds):
            reply_to, message = ctx.awakeable()
            arguments = {"run": run, "history": history, "port": port, "reply_to": reply_to}
            history.append(await ctx.run_typed("answer", shapes.answer, **arguments))
            history.append(await message)
        return len(history) // 2
    takes_ms = shapes.SLOW_CHILD_MS if shape == shapes.SLOW_CHILD else 0
    for number in range(rounds):
        await ctx.run_typed("think", think, run=run, step=number, size=shapes.STEP_BYTES)
        if shape == shapes.SLEEP:
            await ctx.sleep(timedelta(milliseconds=shapes.SLEEP_MS))
        else:
            await ctx.service_call(tool, [number, takes_ms])
    return rounds


service.handler()(agent_run)
service.handler()(shaped_run)
app = restate.app([service])
