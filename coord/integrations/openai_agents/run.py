"""The durable run that the SDK's calls belong to."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from agentnode.handler.adapters import Describe
from coord.integrations.agent_steps import AgentSteps
from coord.integrations.usage import Budgets, charge_usage


@dataclass(frozen=True, slots=True)
class Run:
    """One call of `run_agent`."""

    steps: AgentSteps
    budget: Budgets
    stream: bool

    async def step(
        self, key: str, body: Callable[[], Awaitable[Any]], describe: Describe | None = None
    ) -> Any:
        """Run a step. What it calls belongs to no run, because a replay would not count it."""

        async def outside() -> Any:
            with running(None):
                return await body()

        return await self.steps.step(key, outside, describe)

    def charge(self, usage: object) -> None:
        """Charge usage to the run's budgets."""
        charge_usage(self.steps.ctx, self.budget, usage)


_current: ContextVar[Run | None] = ContextVar("openai_agents_run", default=None)


def current_run() -> Run | None:
    """Return the run that must record the caller's operation, if there is one."""
    return _current.get()


@contextmanager
def running(run: Run | None) -> Iterator[None]:
    """Make `run` the current one for a block."""
    token = _current.set(run)
    try:
        yield
    finally:
        _current.reset(token)
