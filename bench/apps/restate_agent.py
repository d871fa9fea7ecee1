"""The agent run for Restate, as an ASGI application."""

from __future__ import annotations

import importlib
from typing import Any

from bench.apps.agent_work import STEPS, reply

restate: Any = importlib.import_module("restate")
service = restate.Service("Agent")


async def think(run: str, step: int, size: int) -> str:
    return reply(run, step, size)


async def agent_run(ctx: Any, request: dict[str, Any]) -> str:
    text = ""
    for step in range(STEPS):
        text = await ctx.run_typed(
            "think", think, run=request["run"], step=step, size=request["size"]
        )
    return text


service.handler()(agent_run)
app = restate.app([service])
