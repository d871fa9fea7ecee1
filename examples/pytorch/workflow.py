"""The training as a workflow: stages of a few rounds, each of which ends in a checkpoint.

In a round, the task of each shard trains on its data, puts its parameters on the board, waits at a
barrier, and continues from the average. Each stage has new tasks that start from the checkpoint's
blob, so a task that loses its worker replays at most one stage, however long the training is.
"""

from __future__ import annotations

from asyncio import to_thread

from pydantic import BaseModel

from agentnode import Agent, Context, Node, PermanentError, Results
from examples.pytorch import model
from examples.training import barrier

agent = Agent(queue="pytorch")

STAGES = 4
ROUNDS_PER_STAGE = 5
ROUNDS = STAGES * ROUNDS_PER_STAGE


class Checkpoint(BaseModel):
    blob: str
    rounds: int  # that its parameters were trained for


async def save(ctx: Context, parameters: bytes, rounds: int) -> Checkpoint:
    """Store a checkpoint. A repeat stores the same bytes under the same name, so it is harmless."""
    blob = f"checkpoints/{ctx.workflow_id}/{rounds}"
    await ctx.client.blobs.put(blob, parameters)
    return Checkpoint(blob=blob, rounds=rounds)


@agent.task()
async def initialize(ctx: Context) -> Checkpoint:
    return await save(ctx, await to_thread(model.initial), 0)


@agent.task()
async def train_shard(ctx: Context, shard: int, start: Checkpoint) -> bytes:
    parameters = await ctx.client.blobs.get(start.blob)  # it never changes, so it needs no step
    for number in range(start.rounds + 1, start.rounds + ROUNDS_PER_STAGE + 1):
        own = await ctx.step(to_thread, model.descend, parameters, shard, number)
        await ctx.board.set(f"parameters/{number}/{shard}", own)
        await barrier(ctx, f"arrived/{number}", model.SHARDS)
        entries = await ctx.board.list(f"parameters/{number}/", returns=bytes)
        by_shard = sorted(entries, key=lambda entry: int(entry.key.rpartition("/")[2]))
        parameters = await ctx.step(to_thread, model.average, [one.value for one in by_shard])
        if shard == 0:
            score = await ctx.step(to_thread, model.score, parameters)
            await ctx.board.set(f"score/{number}", score)
    return parameters


@agent.task()
async def checkpoint(ctx: Context, start: Checkpoint, shards: Results[bytes]) -> Checkpoint:
    first, *others = await shards.all()
    if any(other != first for other in others):
        raise PermanentError("the shards' parameters differ: run the same code on every worker")
    saved = await save(ctx, first, start.rounds + ROUNDS_PER_STAGE)
    for entry in await ctx.board.list("parameters/", omit_values=True):
        await ctx.board.delete(entry.key)
    return saved


@agent.workflow()
def train_network() -> Node[Checkpoint]:
    latest = initialize.node()
    for _ in range(STAGES):
        shards = train_shard.map([*range(model.SHARDS)], latest)  # type: ignore[call-overload]
        latest = checkpoint.node(latest, shards)
    return latest
