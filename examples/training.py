"""Train one model on four agents, one of which is killed: `scripts/example training`.

Each agent fits a logistic regression to its own shard by gradient descent. After every round, the
agents put their weights on the workflow's board, meet at a barrier, and continue from the average.
"""

from __future__ import annotations

import asyncio
import math
import random
from collections.abc import Callable

from pydantic import BaseModel

from agentnode import Agent, Context, Node, Results
from examples.playground import playground

agent = Agent(queue="training")

SHARDS = 4
SAMPLES = 100  # in each shard
EPOCHS = 10  # in each round
LEARNING_RATE = 1.0
TRUE_WEIGHTS = (2.0, -3.0, 1.0, 0.5)  # of the process that makes the data; the last is the bias

Weights = list[float]


class Report(BaseModel):
    weights: list[list[float]]  # of each agent
    accuracy: float  # on data that no agent has seen


def predict(weights: Weights, features: list[float]) -> float:
    return 1 / (1 + math.exp(-sum(w * x for w, x in zip(weights, features, strict=True))))


def data_of(shard: int) -> list[tuple[list[float], bool]]:
    """Return synthetic samples with noisy labels."""
    rng = random.Random(shard)
    rows = [[*(rng.gauss(0, 1) for _ in TRUE_WEIGHTS[1:]), 1.0] for _ in range(SAMPLES)]
    return [(row, rng.random() < predict([*TRUE_WEIGHTS], row)) for row in rows]


def descend(shard: int, weights: Weights) -> Weights:
    """Return the weights after one round of gradient descent on a shard."""
    data = data_of(shard)
    for _ in range(EPOCHS):
        errors = [(row, predict(weights, row) - label) for row, label in data]
        slopes = [sum(error * row[at] for row, error in errors) for at in range(len(weights))]
        weights = [w - LEARNING_RATE * s / len(data) for w, s in zip(weights, slopes, strict=True)]
    return weights


def average(models: list[Weights]) -> Weights:
    return [sum(column) / len(models) for column in zip(*models, strict=True)]


async def barrier(ctx: Context, name: str, parties: int) -> None:
    """Wait for all parties. One that restarts neither arrives twice nor waits again."""
    await ctx.board.update(name, lambda arrived: arrived + 1, default=0)
    await ctx.board.watch(name, until=lambda arrived: arrived >= parties)


@agent.task()
async def train(ctx: Context, shard: int, rounds: int) -> Weights:
    weights = [0.0] * len(TRUE_WEIGHTS)
    for number in range(1, rounds + 1):
        own = await ctx.step(descend, shard, weights)
        await ctx.board.set(f"weights/{number}/{shard}", own)
        await barrier(ctx, f"arrived/{number}", SHARDS)
        entries = await ctx.board.list(f"weights/{number}/", returns=Weights)
        weights = average([entry.value for entry in entries])
    return weights


@agent.task()
async def evaluate(models: Results[Weights]) -> Report:
    weights, unseen = await models.all(), data_of(SHARDS)
    correct = sum((predict(weights[0], row) > 0.5) == label for row, label in unseen)
    return Report(weights=weights, accuracy=correct / len(unseen))


@agent.workflow()
def training(rounds: int) -> Node[Report]:
    return evaluate.node(train.map([*range(SHARDS)], rounds))


async def main(kill: Callable[[str], object], rounds: int = 6) -> Report:
    async with agent.connect() as client:
        handle = await training.start(rounds)
        board = client.boards.of_workflow(handle.workflow_id)
        author = (await board.watch("weights/2/0")).author
        assert author is not None
        kill(author.name)
        print(f"killed {author.name}, which had just trained shard 0")
        report = await handle.result()
    for shard, weights in enumerate(report.weights):
        print(f"shard {shard}: {' '.join(f'{one:+.6f}' for one in weights)}")
    is_equal = all(one == report.weights[0] for one in report.weights)
    print(f"the weights are {'equal' if is_equal else 'DIFFERENT'}; accuracy {report.accuracy:.0%}")
    return report


if __name__ == "__main__":
    with playground("examples.training", agents=SHARDS) as place:
        asyncio.run(main(place.fleet.kill))
