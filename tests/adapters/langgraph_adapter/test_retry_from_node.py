"""A retry from a step must not leave a graph's checkpoints ahead of the journal."""

from __future__ import annotations

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph")

from langgraph.graph import START, MessagesState, StateGraph

from agentnode import Agent, Context, PermanentError
from coord.client import FailedPreconditionError, TaskFailedError
from coord.integrations.langgraph import CoordSaver, run_graph

pytestmark = pytest.mark.slow


async def test_a_finished_graph_is_repeated_only_from_its_beginning(cluster):
    replies, agent = ["malformed", "fine"], Agent()

    async def draft(state: MessagesState):
        return {"messages": [("ai", replies.pop(0))]}

    builder = StateGraph(MessagesState).add_sequence([draft]).add_edge(START, "draft")
    graph = builder.compile(checkpointer=CoordSaver())

    @agent.task()
    async def chat(ctx: Context) -> str:
        state = await run_graph(ctx, graph, {"messages": [("user", "hello")]})
        if (reply := state["messages"][-1].content) == "malformed":
            raise PermanentError(reply)
        return reply

    cluster.work(agent)
    run, tasks = await chat.submit(), cluster.client.tasks
    with pytest.raises(TaskFailedError):
        await run.result()
    entries = await cluster.client.journal.read(run.task_id)
    turn = next(one for one in entries if one.key.startswith("langgraph/"))
    with pytest.raises(FailedPreconditionError, match="begin_graph"):
        await tasks.retry(run.task_id, from_entry=turn.number)
    await tasks.retry(run.task_id, from_entry=1)
    assert await run.result() == "fine"
