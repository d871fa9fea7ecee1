"""A mailbox agent against a model: it takes no message between a pause and its resume, however its
instances end, and takes every message once and in order."""

import asyncio
import random

import pytest

from agentnode import Agent, Context, PermanentError
from tests.support.deployments import check_state, checked_cluster

pytestmark = pytest.mark.slow
ENDINGS = ("return", "return", "restart", "loop", "die")


def release(name: str, taken: dict) -> Agent:
    agent = Agent()

    @agent.mailbox("desk", name=name, retention_ms=30_000)
    async def desk(ctx: Context) -> None:
        ending = "loop"
        while ending == "loop":
            number, ending = await ctx.receive()
            taken[number] = None
            await ctx.step(asyncio.sleep, 5)
        if ending == "die":
            raise PermanentError("failed")
        if ending == "restart":
            ctx.restart()

    return agent


async def explore(seed: int) -> None:
    chance, taken, sent, paused, allowed = random.Random(seed), {}, 0, "", 0
    async with checked_cluster() as cluster:
        tasks = cluster.client.tasks
        cluster.work(release("first", taken))
        for turn in range(60):
            live = [one.task_id for one in await tasks.list() if not one.finished]
            move = chance.choice(["send", "send", "switch", "wait", "deploy"])
            if move == "send":
                await cluster.client.mailboxes.send("desk/ann", [sent, chance.choice(ENDINGS)])
                sent += 1
            elif move == "wait":
                await cluster.advance(chance.choice([5, 100]))
            elif move == "deploy" and turn % 3 == 0:
                cluster.work(release(f"renamed{turn}", taken), name=f"worker{turn}")
            elif move == "switch" and paused:
                await tasks.resume(chance.choice([paused, *live]))
                paused = ""
            elif move == "switch" and live:
                await tasks.pause(paused := live[0])
                allowed = len(taken)
            await cluster.advance(0.73)
            assert not paused or len(taken) == allowed, f"seed {seed}: taken during a pause"
            check_state(cluster)
        if paused:
            await tasks.resume(paused)
        await cluster.advance(minutes=20)
        assert [*taken] == [*range(sent)], seed


@pytest.mark.parametrize(
    "seed", [0, 1, *[pytest.param(n, marks=pytest.mark.long) for n in range(2, 60)]]
)
async def test_an_agent_follows_the_model(seed):
    await explore(seed)


@pytest.mark.parametrize(
    ("name", "planted"),
    [
        ("coord.core.mailboxes.pausing.AGENT_PAUSE_LEVEL", 1_000),
        ("agentnode.replay.execution.waits.Waits._is_held", lambda _, wait: wait.is_pause),
    ],
    ids=["later instances", "messages"],
)
async def test_an_incomplete_pause_is_caught(name, planted, monkeypatch):
    monkeypatch.setattr(name, planted)
    with pytest.raises(AssertionError, match=r"during a pause"):  # noqa: PT012 - any seed may find it
        for seed in range(10):
            await explore(seed)
