"""Calls to the model through the `openai` client.

Each call is a step, so a replay neither repeats it nor pays for it again. OPENAI_BASE_URL,
OPENAI_API_KEY and SUPPORT_MODEL select the model.
"""

from __future__ import annotations

import functools
import os
from typing import Any

from agentnode import Context
from coord.integrations.usage import metered, set_price

BUDGET = "support/budget"  # the budget of the running `support` workflow
PLAN = "support/plan"  # a budget for each tenant, which an operator must create for SUPPORT_PLANS
NAMES = (BUDGET, PLAN) if os.environ.get("SUPPORT_PLANS") else (BUDGET,)
BUDGETS = dict.fromkeys(NAMES, lambda tokens: tokens.total)
set_price("scripted", input=3, output=15)  # $ per million tokens; real models have list prices

Message = dict[str, Any]


@functools.cache
def client() -> Any:
    from openai import AsyncOpenAI  # slow to import, and only workers need it

    # The cluster retries instead, which frees the worker while the provider is overloaded.
    llm = AsyncOpenAI(base_url=os.environ["OPENAI_BASE_URL"], max_retries=0, timeout=120)
    return metered(llm, budget=BUDGETS)


if {"SUPPORT_MODEL", "OPENAI_BASE_URL"} <= os.environ.keys():
    _ = client().chat.completions  # load it now: in a handler, it would block the other tasks


async def create(ctx: Context, messages: list[Message], **options: Any) -> Any:
    return await client().chat.completions.create(
        model=os.environ["SUPPORT_MODEL"],
        messages=messages,
        max_completion_tokens=2_000,
        user=ctx.labels.get("tenant", "none"),  # for the provider's own bill
        **options,
    )


async def ask(ctx: Context, messages: list[Message], **options: Any) -> Message:
    """Return the model's next message."""

    async def call_model(messages: list[Message]) -> Message:
        response = await create(ctx, messages, **options)
        reply = response.choices[0].message.to_dict()
        return {name: reply[name] for name in ("role", "content", "tool_calls") if reply.get(name)}

    return await ctx.step(call_model, messages)


async def stream(ctx: Context, messages: list[Message]) -> str:
    """Stream the model's answer to the task's readers, and return all of it."""

    async def stream_model(messages: list[Message]) -> str:
        text = ""
        async with await create(ctx, messages, stream=True) as chunks:
            async for chunk in chunks:
                if chunk.choices and (token := chunk.choices[0].delta.content):
                    ctx.emit(token)
                    text += token
        return text

    return await ctx.step(stream_model, messages)
