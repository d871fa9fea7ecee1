"""A Strands agent whose model calls and tools are steps. Its arguments are the questions."""

import sys
from collections.abc import AsyncIterator
from typing import Any

import strands
from strands.middleware import ExecuteToolStage, InvokeModelStage, ModelStopReason, ToolResultEvent
from strands.models.openai import OpenAIModel

from agentnode import Agent
from examples.frameworks.shop import price
from examples.frameworks.steps import as_step

agent = Agent()


async def model_step(call: Any, proceed: Any) -> AsyncIterator[ModelStopReason]:
    async def work() -> Any:
        return [one["stop"] async for one in proceed(call) if isinstance(one, ModelStopReason)][-1]

    prompt = [call.system_prompt, [[one["role"], one["content"]] for one in call.messages]]
    yield ModelStopReason(*await as_step("model", prompt, work))


async def tool_step(call: Any, proceed: Any) -> AsyncIterator[ToolResultEvent]:
    async def work() -> Any:
        results = [one async for one in proceed(call) if isinstance(one, ToolResultEvent)]
        return results[-1].tool_result

    yield ToolResultEvent(await as_step(call.tool_use["name"], call.tool_use, work))


@agent.task()
async def chat(questions: list[str]) -> list[str]:
    model = OpenAIModel(model_id="gpt-5-mini")
    assistant = strands.Agent(model, tools=[strands.tool(price)], callback_handler=None)
    assistant.add_middleware(InvokeModelStage, model_step)
    assistant.add_middleware(ExecuteToolStage, tool_step)
    return [str(await assistant.invoke_async(text)).strip() for text in questions]


if __name__ == "__main__":
    print(*agent.run(chat, sys.argv[1:]), sep="\n")
