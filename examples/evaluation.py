"""Rank prompts with 1,000 parallel evaluations: `scripts/example evaluation`.

Ten prompts are scored on 100 questions each. Each evaluation is a separate task, at most 100 run at
a time, and a final task merges the scores.
"""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from dataclasses import dataclass

from agentnode import Agent, Node, Result, Results, minutes
from examples.playground import playground

PROMPTS = (
    *("plain", "polite", "strict", "terse", "in steps"),
    *("with tools", "with examples", "as an expert", "as a critic", "twice"),
)
QUESTIONS = 100

agent = Agent(queue="evaluation")


@dataclass(frozen=True)
class Case:
    """A prompt and a question to test it on."""

    prompt: str
    question: int


@dataclass(frozen=True)
class Score:
    """The grade of one answer, from 0 to 10."""

    prompt: str
    mark: int


@agent.task()
async def make_cases(questions: int) -> Result[int]:
    """Return the cases as items, so that the map creates a task for each."""
    cases = [Case(prompt, number) for prompt in PROMPTS for number in range(questions)]
    return Result(len(cases), items=cases)


@agent.task()
async def evaluate(case: Case) -> Score:
    """Grade one answer. Real code would call a model here, and a second model as the judge."""
    answer = random.Random(f"{case.prompt}/{case.question}")
    await asyncio.sleep(answer.uniform(0.01, 0.05))
    return Score(case.prompt, min(10, answer.randrange(11) + PROMPTS.index(case.prompt) // 3))


@agent.task()
async def rank(scores: Results[Score]) -> dict[str, int]:
    """Return the total score of each prompt, best first. The scores are fetched in pages."""
    sums: Counter[str] = Counter()
    async for _, score in scores.indexed():  # omits the cases that have failed
        sums[score.prompt] += score.mark
    return dict(sums.most_common())


@agent.workflow(deadline=minutes(10))
def evaluation(questions: int) -> Node[dict[str, int]]:
    cases = make_cases.node(questions)
    scores = evaluate.map(cases.items, window=100, tolerate=0.01)
    return rank.node(scores)


async def main() -> None:
    handle = await evaluation.start(QUESTIONS, id="evaluation-1")
    ranking = await handle.result(progress="evaluating")
    for prompt, marks in ranking.items():
        print(f"{marks / QUESTIONS:5.2f}  {prompt}")


if __name__ == "__main__":
    with playground("examples.evaluation", "--slots", "50"):
        asyncio.run(main())
