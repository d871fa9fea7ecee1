"""Agents that work on the tasks of a store in memory, in place of processes."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
from collections.abc import Awaitable, Callable

from agentnode import UnfinishedSideEffectError
from chaos.handlers.journal import act
from chaos.stores.flows import advance
from chaos.stores.memory import LATENCY_S, MemoryStore
from chaos.testbed.agents import JOURNAL_QUEUE, QUEUE
from coord.client import ClaimedTask, CoordError

LEASE_MS = 40
JOURNAL_LEASE_MS = 200
# Steps and effects are counted apart, so that agents certainly die with either. Each agent counts
# for itself, and gets only about five tasks in a short run.
DIES_AFTER_STEPS = 11
DIES_AFTER_EFFECTS = 7


class AgentDiedError(Exception):
    """An agent ends in the middle of its task."""


class Deaths:
    """The moments at which an agent dies: between what it does and the entry that says so."""

    def __init__(self, after: int) -> None:
        self._calls, self._after = itertools.count(1), after

    async def do(self, function: Callable[[str], Awaitable[str]], *args: str) -> str:
        """Call the function. Every so many calls, the agent dies then."""
        outcome = await function(*args)
        if next(self._calls) % self._after == 0:
            raise AgentDiedError
        return outcome


class MemoryContext:
    """The context of a task from a store in memory."""

    def __init__(
        self, store: MemoryStore, task: ClaimedTask, in_steps: Deaths, in_effects: Deaths
    ) -> None:
        self.task_id, self.attempt = task.task_id, task.attempt
        self.fencing_token = task.fencing_token
        self._store, self._in_steps, self._in_effects = store, in_steps, in_effects

    async def step(
        self, function: Callable[[str], Awaitable[str]], *args: str, key: str | None
    ) -> str:
        place = self.task_id, str(key)
        known = self._store.steps.get(place)
        if known is not None:
            return known
        outcome = await self._in_steps.do(function, *args)
        return self._store.record(place, self.fencing_token, outcome)

    async def once(self, act: Callable[[str], Awaitable[str]], /, *args: str, key: str) -> str:
        place = self.task_id, key
        if not self._store.begin(place, self.fencing_token):
            outcome = self._store.effects[place]
            if outcome is None:
                raise UnfinishedSideEffectError(key, 0, "", 0)
            return outcome
        outcome = self._store.effects[place] = await self._in_effects.do(act, *args)
        return outcome


async def commit_tasks(store: MemoryStore) -> None:
    """Work on tasks as the command of `chaos.testbed.agents`. Some leases expire before that."""
    async with store.connect("agent") as client:
        while True:
            for task in await client.tasks.claim([QUEUE], lease_ttl_ms=LEASE_MS, wait_ms=1_000):
                await asyncio.sleep(2 * LEASE_MS / 1_000 if task.fencing_token % 5 == 0 else 0)
                made = {"task_id": task.task_id, "attempt": task.attempt}
                with contextlib.suppress(CoordError):
                    await client.tasks.complete(task, json.dumps(made).encode())


async def journal_tasks(store: MemoryStore) -> None:
    """Work on tasks with the handler of the workload `journal`."""
    in_steps, in_effects = Deaths(DIES_AFTER_STEPS), Deaths(DIES_AFTER_EFFECTS)
    async with store.connect("agent") as client:
        while True:
            for task in await client.tasks.claim(
                [JOURNAL_QUEUE], lease_ttl_ms=JOURNAL_LEASE_MS, wait_ms=1_000
            ):
                with contextlib.suppress(CoordError, AgentDiedError):
                    context = MemoryContext(store, task, in_steps, in_effects)
                    made = await act(json.loads(task.payload), context, pause_s=0)
                    await client.tasks.complete(task, json.dumps(made).encode())


async def flow_tasks(store: MemoryStore) -> None:
    """Let the workflows of the workload `workflows` go on, step by step."""
    while True:
        for flow in list(store.flows.values()):
            advance(store, flow)
        await asyncio.sleep(LATENCY_S)


AGENTS = {"agents": commit_tasks, "journal": journal_tasks, "workflows": flow_tasks}
