"""An agent of Microsoft Agent Framework whose model calls and tools are steps. Its arguments are
the questions."""

import sys
from typing import Any

import agent_framework
from agent_framework import ChatResponse, Content, chat_middleware, function_middleware
from agent_framework.openai import OpenAIChatCompletionClient

from agentnode import Agent
from examples.frameworks.shop import price
from examples.frameworks.steps import as_step

agent = Agent()


@chat_middleware
async def model_step(call: Any, proceed: Any) -> None:
    async def work() -> Any:
        await proceed()
        return call.result.to_json()

    messages = [
        [one.role, one.text, [part.result for part in one.contents]] for one in call.messages
    ]
    recorded = await as_step("model", [call.options.get("instructions"), messages], work)
    call.result = ChatResponse.from_json(recorded)


@function_middleware
async def tool_step(call: Any, proceed: Any) -> None:
    async def work() -> Any:
        await proceed()
        return [one.to_dict() for one in call.result]

    recorded = await as_step(call.function.name, dict(call.arguments), work)
    call.result = [Content.from_dict(one) for one in recorded]


@agent.task()
async def chat(questions: list[str]) -> list[str]:
    client = OpenAIChatCompletionClient(model="gpt-5-mini")
    assistant = agent_framework.Agent(client, tools=[price], middleware=[model_step, tool_step])
    session = assistant.create_session()
    return [(await assistant.run(text, session=session)).text for text in questions]


if __name__ == "__main__":
    print(*agent.run(chat, sys.argv[1:]), sep="\n")
