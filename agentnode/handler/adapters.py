"""What the framework adapters need of a run beyond its context. This is not public API."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NoReturn

from agentnode.errors import ReplayError
from agentnode.handler.base_context import BaseContext
from agentnode.replay.calls import Kind


def recorded_steps(ctx: BaseContext) -> Iterator[tuple[str, bytes]]:
    """Yield the key and outcome of each successful step in journal order, without replaying it."""
    for (kind, key), found in ctx._run.history.outcomes.items():
        if kind is Kind.STEP:
            yield key, found.entry.outcome


def stop_changed_run(ctx: BaseContext, reason: str) -> NoReturn:
    """Stop a run that the deployed code cannot continue, even if the handler catches the error."""
    ctx._run.break_with(ReplayError(reason))
