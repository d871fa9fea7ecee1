"""A graph and a mailbox agent that send prompts to the provider at PROVIDER_URL."""

import os
from typing import TypedDict

import httpx
from langgraph.graph import END, START, StateGraph

from agentnode import Agent, Context
from coord.integrations.langgraph import run_graph

agent = Agent(queue="paused")


class State(TypedDict):
    prompts: list[str]


async def ask(prompt: str) -> None:
    url, body = os.environ["PROVIDER_URL"], {"model": "m", "messages": [{"content": prompt}]}
    async with httpx.AsyncClient(base_url=url, timeout=300, trust_env=False) as http:
        (await http.post("/chat/completions", json=body)).raise_for_status()


async def think(state: State) -> State:
    await ask(state["prompts"][0])
    return {"prompts": state["prompts"][1:]}


_loop = StateGraph(State).add_node(think).add_edge(START, "think")
_loop.add_conditional_edges("think", lambda state: "think" if state["prompts"] else END)
flat = _loop.compile()
nested = StateGraph(State).add_node("inner", flat).add_edge(START, "inner").compile()


@agent.task(max_attempts=1)
async def campaign(ctx: Context, prompts: list[str], is_nested: bool) -> None:
    await run_graph(ctx, nested if is_nested else flat, {"prompts": prompts})


@agent.task()
async def ping() -> None:
    """Its claim follows earlier notifications on the worker's stream."""


@agent.mailbox("desk")
async def desk(ctx: Context) -> None:
    await ctx.step(ask, await ctx.receive(returns=str))
