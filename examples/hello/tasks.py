"""Some tasks, and a workflow. `agentnode run examples/hello/tasks.py` is a worker for them, and
`python examples/hello/tasks.py` submits some."""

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
    """Greet somebody. A plain function like this one runs in a thread. Tasks without a type in the
    queue `hello` come here."""
    ctx.logger.info("greeting", name=name)
    return f"Hello, {name}!"


@agent.task()
async def total(ctx: Context, values: list[int], *, start: int = 0) -> dict[str, int]:
    """Add up numbers one by one. This is a coroutine. If its worker is killed in between, the next
    attempt starts from the checkpoint."""
    state = ctx.checkpoint_json(default={"done": 0, "total": start})
    for index in range(state["done"], len(values)):
        state = {"done": index + 1, "total": state["total"] + values[index]}
        ctx.save_checkpoint(state)
        ctx.report_progress(state["done"] / len(values))
        await asyncio.sleep(0)
    return {"total": state["total"]}


@agent.task()
def announce(ctx: TaskContext, text: str) -> str:
    """Announce something. This side effect, here a log line, happens once, however often the task
    is attempted."""

    def log() -> str:
        ctx.logger.info("announcement", text=text)
        return f"announced by attempt {ctx.attempt}"

    return ctx.once("log", log)


async def read(topic: str, part: str) -> str:
    """Read about a part of a topic. This stands for something that takes longer."""
    await asyncio.sleep(1)
    return f"the {part} of {topic}"


@agent.task()
async def research(ctx: Context, topic: str) -> list[str]:
    """Look into a topic, one part after the other. If the worker is killed in between, the next one
    has the parts that are done from the journal of the task."""
    return [await ctx.step(read, topic, part) for part in ("history", "causes", "effects")]


@agent.task()
async def outline(topic: str) -> Result[str]:
    """Plan an article. Each part that it names becomes a task."""
    return Result(topic, items=[f"the {part} of {topic}" for part in ("history", "future")])


@agent.task()
async def write(part: str) -> str:
    """Write a part of an article."""
    return f"All about {part}."


@agent.task()
async def publish(parts: Results[str]) -> str:
    """Put the parts together."""
    return " ".join(await parts.all())


@agent.workflow()
def article(topic: str) -> Node[str]:
    plan = outline.node(topic)
    parts = write.map(plan.items, window=50)  # a task for each part, on any machine
    editor = approve("editor", timeout=days(1)).after(parts)  # a person decides; no worker waits
    return publish.node(parts).when(editor.approved)


async def main() -> None:
    """Submit tasks, and print their results. Start a workflow, which waits for its editor."""
    async with agent.connect():
        greetings = await hello.map(["Ada", "Grace"])
        sum_up = await total.submit([1, 2, 3], start=4)
        print(await gather(*greetings, progress="greeting"), await sum_up.result())
        await article.start("tides", id="article-1")


if __name__ == "__main__":
    asyncio.run(main())
