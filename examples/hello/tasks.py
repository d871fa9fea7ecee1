"""A few tasks and a workflow. Start a worker with `agentnode run examples/hello/tasks.py`, then
submit work with `python examples/hello/tasks.py`."""

from __future__ import annotations

import asyncio

from agentnode import (
    Agent,
    Context,
    Node,
    Result,
    Results,
    TaskContext,
    approve,
    days,
    gather,
)

agent = Agent(queue="hello")


@agent.task()
def hello(ctx: TaskContext, name: str) -> str:
    """Return a greeting. A synchronous handler runs in a thread. This one is named after its queue,
    so it also handles the queue's untyped tasks."""
    ctx.logger.info("greeting", name=name)
    return f"Hello, {name}!"


@agent.task()
async def total(ctx: Context, values: list[int], *, start: int = 0) -> dict[str, int]:
    """Add up numbers one by one. If the worker is killed, the next attempt resumes from the last
    checkpoint."""
    state = ctx.checkpoint_json(default={"done": 0, "total": start})
    for index in range(state["done"], len(values)):
        state = {"done": index + 1, "total": state["total"] + values[index]}
        ctx.save_checkpoint(state)
        ctx.report_progress(state["done"] / len(values))
        await asyncio.sleep(0)
    return {"total": state["total"]}


@agent.task()
def announce(ctx: TaskContext, text: str) -> str:
    """Log an announcement. `ctx.once` keeps a retry from repeating the side effect."""

    def log() -> str:
        ctx.logger.info("announcement", text=text)
        return f"announced by attempt {ctx.attempt}"

    return ctx.once(log, key="log")


async def read(topic: str, part: str) -> str:
    """Simulate a slow call that looks up one aspect of a topic."""
    await asyncio.sleep(1)
    return f"the {part} of {topic}"


@agent.task()
async def research(ctx: Context, topic: str) -> list[str]:
    """Research a topic in three steps. If the worker is killed, the next one replays the finished
    steps from the task's journal."""
    return [await ctx.step(read, topic, part) for part in ("history", "causes", "effects")]


@agent.task()
async def outline(topic: str) -> Result[str]:
    """Plan an article. Each item becomes a task."""
    return Result(topic, items=[f"the {part} of {topic}" for part in ("history", "future")])


@agent.task()
async def write(part: str) -> str:
    """Write one section of an article."""
    return f"All about {part}."


@agent.task()
async def publish(parts: Results[str]) -> str:
    """Join the sections."""
    return " ".join(await parts.all())


@agent.workflow()
def article(topic: str) -> Node[str]:
    plan = outline.node(topic)
    parts = write.map(plan.items, window=50)  # a task for each part, on any machine
    editor = approve("editor", timeout=days(1)).after(parts)  # a person decides; no worker waits
    return publish.node(parts).when(editor.approved)


async def main() -> None:
    """Submit tasks and print their results, then start a workflow that waits for approval."""
    async with agent.connect():
        greetings = await hello.map(["Ada", "Grace"])
        sum_up = await total.submit([1, 2, 3], start=4)
        print(await gather(*greetings, progress="greeting"), await sum_up.result())
        await article.start("tides", id="article-1")


if __name__ == "__main__":
    asyncio.run(main())
