"""The durable run that the SDK's calls belong to."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from agentnode.handler.adapters import Describe
from coord.client.durations import Duration
from coord.integrations.agent_steps import AgentSteps
from coord.integrations.model_calls.tokens import counts_of
from coord.integrations.model_calls.watching import Role, Watch
from coord.integrations.usage import Budgets, charge_usage


@dataclass(slots=True)
class Run:
    """One call of `run_agent`."""

    steps: AgentSteps
    budget: Budgets
    stream: bool
    has_failed: bool = False  # a tool has raised an exception, which ends the run

    async def step(
        self, key: str, body: Callable[[], Awaitable[Any]], describe: Describe | None = None
    ) -> Any:
        """Run a step. What it calls belongs to no run, because a replay would not count it."""

        async def outside() -> Any:
            with running(None):
                return await body()

        return await self.steps.step(key, outside, describe)

    @contextmanager
    def noting_failure(self) -> Iterator[None]:
        """Set `has_failed` if a block raises an exception."""
        try:
            yield
        except Exception:
            self.has_failed = True
            raise

    @contextmanager
    def charging_tool(self, usage: Any) -> Iterator[None]:
        """Charge the requests that agents inside a tool call add to `usage`."""
        token, models = _models.set({}), _models.get()
        try:
            with Watch(self.steps.ctx, Role.FAILURES, self.budget):
                yield
        finally:
            _models.reset(token)
            rest = counts_of(usage)
            for one in usage.request_usage_entries:
                known = models.get((one.input_tokens, one.output_tokens))
                model, latency_ms = known.pop(0) if known else ("", 0)
                charge_usage(self.steps.ctx, self.budget, one, model=model, latency_ms=latency_ms)
                rest -= counts_of(one)
            if rest or usage.requests > len(usage.request_usage_entries):
                charge_usage(self.steps.ctx, self.budget, rest)


_current: ContextVar[Run | None] = ContextVar("openai_agents_run", default=None)
# The SDK's usage names no models, so the requests inside a tool are recognized by their tokens.
_models: ContextVar[dict[tuple[int, int], list[tuple[str, Duration]]]] = ContextVar("tool_models")


def note_request_in_tool(usage: Any, model: str, latency_ms: Duration) -> None:
    """Remember the model and the latency of a request for the enclosing tool call, if any."""
    tokens = usage.input_tokens, usage.output_tokens
    _models.get({}).setdefault(tokens, []).append((model, latency_ms))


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
