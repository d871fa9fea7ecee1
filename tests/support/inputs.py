"""Runs a handler with recorded inputs."""

from __future__ import annotations

from typing import Any

from agentnode import Agent
from coord.client.runs.inputs import StepInputs, step_name
from coord.testing import LocalCluster


async def inputs_of(handler: Any) -> list[tuple[str, Any]]:
    """Return the name and input of each step that has one."""
    agent = Agent(record_inputs=True)
    task = agent.task()(handler)
    async with LocalCluster() as cluster:
        cluster.work(agent)
        handle = await task.submit()
        await handle.result()
        entries = await cluster.client.journal.read(handle.task_id)
    inputs = StepInputs(entries)
    found = [(step_name(one), inputs.of(one.number)) for one in entries]
    return [(name, one.problem or one.value) for name, one in found if one is not None]
