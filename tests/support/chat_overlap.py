"""A chat that every release can run. As a program, it takes a command from each line of input."""

import asyncio
import json
import sys
from contextlib import AsyncExitStack

from agentnode import Agent, Context
from coord.integrations.chat import Turn, chat_task
from tests.support.chat import Site

agent = Agent()


@chat_task(agent, user_approvals=["go"])
async def reply(ctx: Context, turn: Turn) -> str:
    if turn.text == "ask":
        await ctx.approve("go", 1)
    asked = [one["content"] for one in turn.messages if one["role"] == "user"]
    return "|".join(one if isinstance(one, str) else f"{one[0]['text']}+file" for one in asked)


async def main(address: str) -> None:
    async with agent.connect(address), AsyncExitStack() as worker:
        site = Site(reply)
        while line := await asyncio.to_thread(sys.stdin.readline):
            result = None
            match json.loads(line):
                case ["work"]:
                    await worker.enter_async_context(agent.serve())
                case ["rest"]:
                    await worker.aclose()
                case ["say", text]:
                    result = (await site.say(text)).shown
                case ["stop"]:
                    await site.stop()
                case ["questions"]:
                    result = [one["parts"][0]["text"] for one in (await site.messages())[::2]]
            print(f"={json.dumps(result)}", flush=True)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
