"""A script with three steps on the embedded store. It prints its result, and waits for input."""

import sys

from agentnode import Agent, Context

agent = Agent()


async def double(number: int) -> int:
    return 2 * number


@agent.task()
async def work(ctx: Context, number: int) -> int:
    for _ in range(3):
        number = await ctx.step(double, number)
    return number


if __name__ == "__main__":
    print(agent.run(work, 1, id=sys.argv[1]), flush=True)
    sys.stdin.read()
