"""The chain of no-op steps and the agent run for DBOS."""

from __future__ import annotations

import importlib
import os
from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

from bench.apps.agent_work import STEPS, think
from bench.drivers.base import CHAIN_STEPS, CHAINS


class Workflows(NamedTuple):
    chain: Callable[[str], Awaitable[str]]
    agent_run: Callable[[str, int, float], Awaitable[str]]


def launch(url: str) -> Workflows:
    """Connect to the system database, and return the workflows."""
    dbos: Any = importlib.import_module("dbos").DBOS
    config = {
        "name": "bench",
        "executor_id": str(os.getpid()),  # or a process would recover another's workflows
        "system_database_url": url,
        "sys_db_pool_size": CHAINS,
        "log_level": "ERROR",
    }
    dbos(config=config)

    async def noop(data: str) -> str:
        return data

    noop_step, think_step = dbos.step()(noop), dbos.step()(think)

    async def chain(data: str) -> str:
        for _ in range(CHAIN_STEPS):
            data = await noop_step(data)
        return data

    async def agent_run(run: str, size: int, call_s: float) -> str:
        text = ""
        for step in range(STEPS):
            text = await think_step(run, step, size, call_s)
        return text

    workflows = Workflows(dbos.workflow()(chain), dbos.workflow()(agent_run))
    dbos.launch()
    return workflows
