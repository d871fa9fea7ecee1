"""Agents that work on the tasks of a store in memory, in place of processes."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, NamedTuple

from agentnode import ApprovalRejectedError, UnfinishedSideEffectError
from chaos.handlers.journal import act
from chaos.handlers.transfers import StaleTokenError, move
from chaos.stores.flows import advance
from chaos.stores.memory import LATENCY_S, MemoryStore
from chaos.testbed.agents import JOURNAL_QUEUE, QUEUE, TRANSFER_QUEUE
from coord.client import ClaimedTask, CoordError, Fence

LEASE_MS = 40
JOURNAL_LEASE_MS = 200
# Steps and effects are counted apart, so that agents certainly die with either. Each agent counts
# for itself, and gets only about five tasks in a short run.
DIES_AFTER_STEPS = 11
DIES_AFTER_EFFECTS = 7


class AgentDiedError(Exception):
    """An agent ends in the middle of its task."""


class SuspendedError(Exception):
    """A task has to wait. It is claimed again when its lease has expired."""


class MemoryGrant(NamedTuple):
    name: str
    fencing_token: int


class Deaths:
    """The moments at which an agent dies: between what it does and the entry that says so."""

    def __init__(self, after: int) -> None:
        self._calls, self._after = itertools.count(1), after

    async def do(self, function: Callable[..., Awaitable[str]], *args: Any) -> str:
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
        self.task_id, self.fencing_token = task.task_id, task.fencing_token
        self.fence = Fence.task(task.task_id, task.fencing_token)
        self._store, self._in_steps, self._in_effects = store, in_steps, in_effects

    async def step(
        self, function: Callable[..., Awaitable[Any]], *args: Any, key: str | None
    ) -> Any:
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

    @contextlib.asynccontextmanager
    async def lock(self, name: str) -> AsyncIterator[MemoryGrant]:
        """The task keeps the lock after an exception."""
        if not (token := self._store.enter(name, self.task_id, self.fencing_token)):
            raise SuspendedError
        yield MemoryGrant(name, token)
        self._store.exit(name, self.task_id, self.fencing_token)

    async def approve(self, name: str, content: object) -> None:
        approved = self._store.decision(self.task_id, name)
        if approved is None:
            raise SuspendedError
        if not approved:
            raise ApprovalRejectedError(name, "", "")


async def commit_tasks(store: MemoryStore) -> None:
    """Work on tasks as the command of `chaos.testbed.agents`. Some leases expire before that."""
    async with store.connect("agent") as client:
        while True:
            for task in await client.tasks.claim([QUEUE], lease_ttl_ms=LEASE_MS, wait_ms=1_000):
                await asyncio.sleep(2 * LEASE_MS / 1_000 if task.fencing_token % 5 == 0 else 0)
                made = {"task_id": task.task_id, "attempt": task.attempt}
                with contextlib.suppress(CoordError):
                    await client.tasks.complete(task, json.dumps(made).encode())


async def _run_handler(
    store: MemoryStore, queue: str, handler: Callable[[str, MemoryContext], Awaitable[object]]
) -> None:
    in_steps, in_effects = Deaths(DIES_AFTER_STEPS), Deaths(DIES_AFTER_EFFECTS)
    async with store.connect("agent") as client:
        while True:
            for task in await client.tasks.claim(
                [queue], lease_ttl_ms=JOURNAL_LEASE_MS, wait_ms=1_000
            ):
                with contextlib.suppress(
                    CoordError, AgentDiedError, SuspendedError, StaleTokenError
                ):
                    context = MemoryContext(store, task, in_steps, in_effects)
                    made = await handler(json.loads(task.payload), context)
                    await client.tasks.complete(task, json.dumps(made).encode())


async def journal_tasks(store: MemoryStore) -> None:
    """Work on tasks with the handler of the workload `journal`."""
    await _run_handler(store, JOURNAL_QUEUE, lambda payload, ctx: act(payload, ctx, pause_s=0))


async def transfer_tasks(store: MemoryStore) -> None:
    """Work on tasks with the handler of the workload `transfers`."""
    await _run_handler(store, TRANSFER_QUEUE, move)


async def flow_tasks(store: MemoryStore) -> None:
    """Let the workflows of the workload `workflows` go on, step by step."""
    while True:
        for flow in list(store.flows.values()):
            advance(store, flow)
        await asyncio.sleep(LATENCY_S)


AGENTS = {
    "agents": commit_tasks,
    "journal": journal_tasks,
    "transfers": transfer_tasks,
    "workflows": flow_tasks,
}
