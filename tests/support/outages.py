"""An agent whose tasks can be broken and fixed, for tests of resumes and forks."""

from __future__ import annotations

import asyncio
import re
import shlex
from collections import Counter
from typing import Any

import pytest

from agentnode import Agent, Context, PermanentError, service
from coord.client import WorkflowFailedError
from coord.testing import LocalCluster


@service
class Shop:
    """`work(name, before)` has an effect, takes a second, and fails if its name is `broken`."""

    def __init__(self) -> None:
        self.agent = Agent(queue="q")
        self.broken: set[str] = set()
        self.runs: Counter[object] = Counter()
        self.effects: Counter[str] = Counter()

        @self.agent.task()
        async def work(ctx: Context, name: str, before: str = "") -> str:
            self.runs[name] += 1
            await ctx.once(self.effect, name, key=name)
            await asyncio.sleep(1)
            if name in self.broken:
                raise PermanentError(f"{name} is down")
            return f"{name}({before})"

        self.work = work

    async def effect(self, name: str) -> None:
        self.effects[name] += 1

    def node(self, name: str, *before: Any) -> Any:
        return self.work.node(name, *before).named(name)


@pytest.fixture
def shop() -> Shop:
    return Shop()


async def failed(flow: Any, *args: Any, **options: Any) -> Any:
    """Start a workflow, and return its handle once it has failed."""
    handle = await flow.start(*args, **options)
    with pytest.raises(WorkflowFailedError):
        await handle.result()
    return handle


async def follow_advice(cluster: LocalCluster, message: str) -> list[str]:
    """Run every `coord workflow` command that a message advises, and return their verbs."""
    commands = [shlex.split(one) for one in re.findall(r"`coord workflow (.*?)`", message)]
    for verb, *arguments in commands:
        await getattr(cluster.client.workflows, verb)(*arguments)
    return [verb for verb, *_ in commands]
