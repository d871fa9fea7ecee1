"""The agent run for Restate, as an ASGI application."""

from __future__ import annotations

import importlib
from typing import Any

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


service.handler()(agent_run)
app = restate.app([service])
