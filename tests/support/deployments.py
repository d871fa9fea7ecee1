"""A local cluster whose state is checked at the end, and releases of a small application."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any

from agentnode import Agent, Context, Retry, wait_for
from coord.core import invariants
from coord.core.digest import digest
from coord.core.machine import Machine
from coord.core.snapshot import StateView
from coord.testing import LocalCluster
from tests.support.observers import fail_until


def check_state(cluster: LocalCluster) -> None:
    """Check the invariants of the cluster's state, and of a copy restored from its snapshot."""
    state = cluster._server.state_machine.state
    invariants.check_state(state)
    view, rows = StateView(state), []
    while (some := view.next_rows(1_000)) is not None:
        rows += some
    restored = Machine.from_rows(rows).state
    invariants.check_state(restored)
    assert digest(restored) == digest(state)


@asynccontextmanager
async def checked_cluster(**options: Any) -> AsyncIterator[LocalCluster]:
    async with LocalCluster(**options) as cluster:
        yield cluster
        check_state(cluster)


def release(version: str) -> SimpleNamespace:
    """Return an application whose results say which versions have worked on a run."""
    agent = Agent(version=version)

    @agent.task()
    async def stamp(seen: list[str]) -> list[str]:
        return [*seen, version]

    @agent.workflow()
    def inner(seen: list[str]):
        return stamp.node(seen)

    @agent.workflow()
    def flow():
        later = stamp.node(stamp.node([])).after(wait_for("go"))
        return inner.node(later)

    @agent.task(retry=Retry(2))
    async def parent(ctx: Context) -> list[str]:
        seen = await ctx.step(lambda: [agent.registry.version], key="first")
        await ctx.wait("go")
        await ctx.step(fail_until, 2)
        return await ctx.call(inner, await ctx.call(stamp, [*seen, version]))

    return SimpleNamespace(agent=agent, stamp=stamp, flow=flow, parent=parent)
