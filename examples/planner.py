"""An agent that plans its own tasks within a budget: `scripts/example planner`.

Each question is a task that calls a model. The model either answers or returns subquestions. In
that case, the task adds a node for each subquestion, and one that combines the answers.
"""

from __future__ import annotations

import asyncio

from agentnode import (
    Agent,
    Client,
    Context,
    LimitBudget,
    Node,
    WorkflowBudget,
    WorkflowFailedError,
    micro,
    minutes,
)
from examples.playground import playground

BUDGET = "investigate/budget"  # the workflow's name followed by "/budget"

# A scripted model that returns subquestions or an answer. The last two questions form a cycle.
MODEL: dict[str, list[str] | str] = {
    "Why did sales drop?": ["Where did they drop?", "When did they drop?", "What changed then?"],
    "Where did they drop?": ["In which shops?", "For which products?"],
    "In which shops?": "only online",
    "For which products?": "for all products",
    "When did they drop?": "since Monday",
    "What changed then?": "the checkout was updated",
    "Which came first, the chicken or the egg?": ["Where do chickens come from?"],
    "Where do chickens come from?": ["Where do eggs come from?"],
    "Where do eggs come from?": ["Where do chickens come from?"],
}

agent = Agent(queue="planner")


async def ask_model(question: str) -> list[str] | str:
    """Return the scripted reply. Real code would call a model here."""
    await asyncio.sleep(0.05)
    return MODEL[question]


@agent.task()
async def look_into(ctx: Context, question: str) -> str:
    """Answer a question, or split it into subquestions."""
    reply = await ctx.step(ask_model, question)
    ctx.charge(BUDGET, micro("0.01"))
    if isinstance(reply, str):
        return reply
    answers = [ctx.spawn(look_into, one) for one in reply]
    ctx.spawn(sum_up, answers)  # the last node's result becomes this task's result
    return ""


@agent.task()
async def sum_up(answers: list[str]) -> str:
    return ", ".join(answers)


@agent.workflow(
    deadline=minutes(10), budget=WorkflowBudget(usd="0.05"), max_tasks=50, max_repeats=3
)
def investigate(question: str) -> Node[str]:
    return look_into.node(question)


async def stay_within_the_budget(client: Client) -> None:
    """Six questions cost $0.06, so the run waits until its $0.05 budget is raised."""
    handle = await investigate.start("Why did sales drop?", id="sales")
    async for _ in handle.watch():
        explanation = await client.workflows.explain("sales")
        reasons = [node.reason for node in explanation.nodes if "budget" in node.reason]
        if reasons:
            print(f"the planner is waiting: {reasons[0]}")
            break
    more = LimitBudget(micro("0.10"))
    await client.limits.set(BUDGET, budget=more, by="workflow:investigate")
    print(f"with a larger budget: sales dropped {await handle.result()}")


async def hit_a_guard() -> None:
    """`max_repeats` stops a planner that keeps asking the same question."""
    handle = await investigate.start("Which came first, the chicken or the egg?", id="chicken")
    try:
        await handle.result()
    except WorkflowFailedError as error:
        print(f"stopped by a guard: {error}")


async def main() -> None:
    async with agent.connect() as client:
        await stay_within_the_budget(client)
        await hit_a_guard()


if __name__ == "__main__":
    with playground("examples.planner"):
        asyncio.run(main())
