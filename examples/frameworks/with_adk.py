"""A Google ADK agent whose model calls and tools are steps. Its arguments are the questions."""

import sys
from collections.abc import AsyncIterator
from typing import Any

from google.adk.agents import LlmAgent
from google.adk.models import Gemini, LlmRequest, LlmResponse
from google.adk.runners import InMemoryRunner
from google.adk.tools import FunctionTool, ToolContext

from agentnode import Agent
from examples.frameworks.shop import price
from examples.frameworks.steps import as_step

agent = Agent()


class DurableGemini(Gemini):
    async def generate_content_async(
        self, llm_request: LlmRequest, stream: bool = False
    ) -> AsyncIterator[LlmResponse]:
        generate = super().generate_content_async

        async def work() -> list[str]:
            return [one.model_dump_json() async for one in generate(llm_request, stream)]

        prompt = [llm_request.config.system_instruction, llm_request.contents]
        for one in await as_step("model", prompt, work):
            yield LlmResponse.model_validate_json(one)


class DurableTool(FunctionTool):
    async def run_async(self, *, args: dict[str, Any], tool_context: ToolContext) -> Any:
        run, actions = super().run_async, tool_context.actions
        kept = {"state_delta", "transfer_to_agent", "escalate", "skip_summarization"}

        async def work() -> Any:
            return await run(args=args, tool_context=tool_context), actions.model_dump(include=kept)

        result, recorded = await as_step(self.name, args, work)
        tool_context.state.update(recorded.pop("state_delta"))
        for name, value in recorded.items():
            setattr(actions, name, value)
        return result


@agent.task()
async def chat(questions: list[str]) -> list[str]:
    model = DurableGemini(model="gemini-2.5-flash")
    runner = InMemoryRunner(LlmAgent(name="shop", model=model, tools=[DurableTool(price)]))
    turns = [await runner.run_debug(text, quiet=True) for text in questions]
    return [events[-1].content.parts[0].text for events in turns]


if __name__ == "__main__":
    print(*agent.run(chat, sys.argv[1:]), sep="\n")
