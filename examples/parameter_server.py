"""Train without a barrier while a worker and the leader die: `scripts/example parameter_server`.

The parameter server is one key on the workflow's board. Four tasks fit a linear regression, each on
its own shard of the data and at its own pace. A gradient carries the version of the model that it
was computed from, and is discarded if the model has changed too often since.
"""

from __future__ import annotations

import asyncio
import random
from dataclasses import dataclass
from functools import partial

from agentnode import Agent, Context, Node, Results, each
from examples.playground import Playground, playground

agent = Agent(queue="parameter-server")

SHARDS = 4
UPDATES = 25  # from each shard
MAX_STALENESS = 6  # how many versions old a gradient may be
BATCH_SIZE = 50
LEARNING_RATE = 0.1
TRUE_WEIGHTS = [2.0, -3.0, 0.5]  # of the process that makes the data


@dataclass
class Model:
    weights: list[float]
    updates: list[int]  # how many gradients of each shard were applied

    @property
    def version(self) -> int:
        return sum(self.updates)


@dataclass
class Gradient:
    shard: int
    version: int  # of the model that it was computed from
    slopes: list[float]


UNTRAINED = Model([0.0] * len(TRUE_WEIGHTS), [0] * SHARDS)


def predict(weights: list[float], features: list[float]) -> float:
    return sum(w * x for w, x in zip(weights, features, strict=True))


async def compute_gradient(shard: int, model: Model) -> Gradient:
    """Return the gradient of the squared error on the shard's next batch of synthetic data."""
    rng = random.Random(f"{shard}/{model.updates[shard]}")
    await asyncio.sleep(rng.uniform(0.02, 0.1))  # stands in for the work of a GPU
    slopes = [0.0] * len(model.weights)
    for _ in range(BATCH_SIZE):
        row = [rng.gauss(0, 1) for _ in slopes]
        error = predict(model.weights, row) - rng.gauss(predict(TRUE_WEIGHTS, row), 0.1)
        slopes = [s + error * x / BATCH_SIZE for s, x in zip(slopes, row, strict=True)]
    return Gradient(shard, model.version, slopes)


def apply(gradient: Gradient, model: Model) -> Model:
    if model.version - gradient.version > MAX_STALENESS:
        return model  # the task repeats its batch with these newer weights
    weights = [w - LEARNING_RATE * s for w, s in zip(model.weights, gradient.slopes, strict=True)]
    updates = model.updates.copy()
    updates[gradient.shard] += 1
    return Model(weights, updates)


async def push(ctx: Context, gradient: Gradient) -> Model:
    """Apply a gradient atomically, and return the new model. A replay does not apply it again."""
    return await ctx.board.update("model", partial(apply, gradient), default=UNTRAINED)


@agent.task()
async def train(ctx: Context, shard: int) -> Model:
    model: Model = await ctx.board.get("model", default=UNTRAINED)
    while model.updates[shard] < UPDATES:
        gradient = await ctx.step(compute_gradient, shard, model)
        model = await push(ctx, gradient)
    return model


@agent.workflow()
def training() -> Node[Results[Model]]:
    return train.map(each(range(SHARDS)))


def show(model: Model) -> None:
    weights = " ".join(f"{one:+.2f}" for one in model.weights)
    print(f"version {model.version:3}: weights {weights}, updates by shard {model.updates}")


async def main(place: Playground) -> None:
    async with agent.connect() as client:
        handle = await training.start()
        board = client.boards.of_workflow(handle.workflow_id)

        entry = await board.watch("model", until=lambda model: model.version >= 5, returns=Model)
        assert entry.author is not None
        show(entry.value)
        await asyncio.to_thread(place.fleet.kill, entry.author.name)
        print(f"killed the worker {entry.author.name}")

        entry = await board.watch("model", until=lambda model: model.version >= 20, returns=Model)
        show(entry.value)
        leader = await asyncio.to_thread(place.cluster.wait_for_leader)
        await asyncio.to_thread(place.cluster.kill, leader)
        print(f"killed the leader {leader}")

        await handle.result()
        show(await board.get("model", returns=Model))
        print(f"the true weights are {' '.join(f'{one:+.2f}' for one in TRUE_WEIGHTS)}")


if __name__ == "__main__":
    # The spare agent takes over from the one that is killed.
    with playground("examples.parameter_server", agents=SHARDS + 1) as running:
        asyncio.run(main(running))
