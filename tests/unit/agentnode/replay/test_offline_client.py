"""The replay of a file has no cluster, which matters only to a handler that uses its client."""

import pytest

from agentnode import Agent, Context
from coord.client import CoordError
from coord.client.runs.recordings import RecordingError
from tests.support.offline import replayed


async def reads(ctx: Context) -> None:
    await ctx.client.kv.get("key")


async def wraps(ctx: Context) -> None:
    try:
        await reads(ctx)
    except CoordError:
        raise LookupError("no settings") from None


async def only_says_so(ctx: Context) -> None:
    raise RuntimeError("the client is closed")


def agent_of(handler):
    agent = Agent()
    return agent, agent.task(name="load")(handler)


@pytest.fixture
async def task_id(cluster):
    agent, task = agent_of(reads)
    async with cluster.work(agent):
        handle = await task.submit()
        await handle.result()
    return handle.task_id


@pytest.mark.parametrize("handler", [reads, wraps])
async def test_a_failure_on_the_client_is_no_difference(cluster, task_id, handler):
    with pytest.raises(RecordingError, match="a file has no cluster"):
        await replayed(cluster.client, agent_of(handler)[0], task_id)


async def test_the_same_words_from_the_handler_are_a_difference(cluster, task_id):
    assert "RuntimeError" in await replayed(cluster.client, agent_of(only_says_so)[0], task_id)
