"""The drivers that run one LangGraph graph with each system's checkpointer."""

from __future__ import annotations

import itertools
import json
import operator
import os
from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, aclosing
from importlib import import_module
from typing import Annotated, Any, TypedDict

from langgraph.graph import END, START, StateGraph

from bench.apps.agent_work import STEPS, reply
from bench.drivers.base import Driver
from bench.errors import BenchError
from bench.harness.job import Job
from bench.harness.load import Operation
from coord.client import Client
from coord.integrations.langgraph import CoordSaver


class Conversation(TypedDict):
    messages: Annotated[list[str], operator.add]


class _GraphDriver(Driver):
    """Each run has a new thread, and adds a message to it in each of its steps."""

    async def open(self, job: Job) -> None:
        os.environ["LANGSMITH_TRACING_V2"] = "false"
        self._stack = AsyncExitStack()
        self._saver = await self._open_saver(job)

    async def _open_saver(self, job: Job) -> Any:
        raise NotImplementedError

    async def close(self) -> None:
        await self._stack.aclose()

    def op_graph(self, job: Job) -> Operation:
        numbers = itertools.count()

        async def answer(state: Conversation) -> Conversation:
            messages = state["messages"]
            return {"messages": [reply(messages[0], len(messages), job.payload_bytes)]}

        async def route(state: Conversation) -> Any:
            return END if len(state["messages"]) > STEPS else "answer"

        builder = StateGraph(Conversation).add_node(answer).add_edge(START, "answer")
        graph = builder.add_conditional_edges("answer", route).compile(checkpointer=self._saver)

        async def steps() -> AsyncGenerator[int]:
            while True:
                thread, count = f"{job.name}-{next(numbers)}", 0
                given, config = {"messages": [thread]}, {"configurable": {"thread_id": thread}}
                states = graph.astream(given, config, stream_mode="values", durability="sync")
                async with aclosing(states):
                    async for state in states:
                        if (count := len(state["messages"]) - 1) > 0:
                            yield 1
                if count != STEPS:
                    raise BenchError(f"thread {thread} has had {count} steps")

        # An operation is a step: threads end their runs in waves, which are too few to count.
        callers = [steps() for _ in range(job.callers)]
        for caller in callers:
            self._stack.push_async_callback(caller.aclose)
        return lambda number: anext(callers[number])


class CoordGraphDriver(_GraphDriver):
    async def _open_saver(self, job: Job) -> Any:
        client = Client(
            job.connect["endpoints"], timeout_ms=30_000, credentials=job.connect.get("credentials")
        )
        return CoordSaver(await self._stack.enter_async_context(client))


class PostgresGraphDriver(_GraphDriver):
    """LangGraph's own checkpointer, with a pool so that threads do not wait for each other."""

    async def _open_saver(self, job: Job) -> Any:
        where = json.loads(job.connect["dsn"])
        where["dbname"] = where.pop("database")
        rows = import_module("psycopg.rows").dict_row
        pool = import_module("psycopg_pool").AsyncConnectionPool(
            kwargs={**where, "autocommit": True, "prepare_threshold": 0, "row_factory": rows},
            min_size=min(2 * job.callers, int(job.connect["connections"])),
            open=False,
        )
        await self._stack.enter_async_context(pool)
        await pool.wait()
        saver = import_module("langgraph.checkpoint.postgres.aio").AsyncPostgresSaver(pool)
        await saver.setup()
        return saver
