"""One agent in two frameworks, on the real OpenAI client. It runs with or without a task.

The prompt is the model's script: "tea milk|rum" calls the tool `act` for tea and milk in parallel,
and then for rum. A word that names a tool calls that one. The answer lists the tools' results."""

from __future__ import annotations

import json

import agents
import httpx2
import pydantic_ai as ai
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from agentnode import Agent, Context, current_context
from coord.integrations.openai_agents import run_agent
from coord.integrations.pydantic_ai import CoordDurability
from tests.support.model_api import USAGE, event_stream, openai_client

REQUESTS: list[dict] = []


def _answer(request):
    REQUESTS.append(body := json.loads(request.content))
    messages, tools = body["messages"], [one["function"]["name"] for one in body.get("tools", ())]
    turns = next(one["content"] for one in messages if one["role"] == "user").split("|")
    turn, calls = sum(one["role"] == "assistant" for one in messages), []
    for at, word in enumerate(turns[turn].split() if turn < len(turns) and tools else ()):
        name, arguments = (word, {}) if word in tools else (tools[0], {"item": word})
        function = {"name": name, "arguments": json.dumps(arguments)}
        calls.append({"index": at, "id": f"c{turn}-{at}", "type": "function", "function": function})
    said = [one["content"] for one in messages[1:] if one["role"] in ("tool", "user")]
    message = {"tool_calls": calls} if calls else {"content": " ".join(said) or "Hello"}
    choice = {"index": 0, "finish_reason": "tool_calls" if calls else "stop"}
    choice["delta" if body.get("stream") else "message"] = {"role": "assistant", **message}
    reply = {"id": "r", "created": 1, "model": "m", "usage": USAGE, "choices": [choice]}
    if body.get("stream"):
        return event_stream(f"data: {json.dumps(reply | {'object': 'chat.completion.chunk'})}\n\n")
    return httpx2.Response(200, json=reply | {"object": "chat.completion"})


CLIENT = openai_client(httpx2.MockTransport(_answer))
PYDANTIC_MODEL = OpenAIChatModel("m", provider=OpenAIProvider(openai_client=CLIENT))
OPENAI_MODEL = agents.OpenAIChatCompletionsModel("m", CLIENT)


async def pydantic(script, state, action, *, sequential=False, capabilities=()):
    async def act(run: ai.RunContext, item: str) -> str:
        return str(await action(run.deps, item))

    tools, durable = [ai.Tool(act, sequential=sequential)], [*capabilities, CoordDurability()]
    agent = ai.Agent(PYDANTIC_MODEL, name="clerk", tools=tools, capabilities=durable)
    return (await agent.run(script, deps=state)).output


def openai_agent(action, *, needs_approval=False, **options):
    @agents.function_tool(failure_error_function=None, needs_approval=needs_approval)
    async def act(run: agents.RunContextWrapper, item: str) -> str:
        return str(await action(run.context, item))

    return agents.Agent("clerk", model=OPENAI_MODEL, tools=[act], **options)


async def openai(script, state, action, *, sequential=False, **options):
    if sequential:
        options["run_config"] = {"tool_execution": {"max_function_tool_concurrency": 1}}
    run = agents.Runner.run if current_context() is None else run_agent
    return (await run(openai_agent(action), script, context=state, **options)).final_output


def task_of(program, **options):
    """Return an agent and its strict task, whose last replay parks if the value differs."""
    app = Agent()

    @app.task(**options)
    async def work(ctx: Context) -> str:
        text = await ctx.step(str, repr(await program()))
        await ctx.sleep(60_000)
        return text

    return app, work


async def start(cluster, program, **options):
    app, work = task_of(program, **options)
    cluster.work(app)
    return await work.submit()


async def result_of(cluster, program, **options):
    return await (await start(cluster, program, **options)).result(timeout_ms=3_600_000)
