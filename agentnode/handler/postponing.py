"""How an integration makes a request wait without an error for the handler. This is not public API.

If the running step has done nothing that a second run would repeat, it is *postponed*: it ends, the
task suspends, and the whole step runs again. Otherwise the request has to wait in place."""

from __future__ import annotations

from typing import NoReturn

from agentnode.handler.base_context import BaseContext
from agentnode.replay.calls.tries import OwnWait, Tries
from agentnode.replay.calls.tries import StepPostponed as StepPostponed  # noqa: PLC0414
from agentnode.replay.calls.tries import Suspend as Suspend  # noqa: PLC0414
from agentnode.replay.execution.scope import current_step


def _tries_of(ctx: BaseContext) -> Tries | None:
    step = current_step()
    return step.tries if step is not None and step.owner is ctx._run and step.running else None


def can_postpone(ctx: BaseContext) -> bool:
    """Return whether the caller is directly inside a step that has made no durable call, no charge
    and no model request that may be billed."""
    tries = _tries_of(ctx)
    return tries is not None and tries.can_start_over


def postpone(
    ctx: BaseContext, reason: str, *, after_ms: float = 0, wait: OwnWait | None = None
) -> NoReturn:
    """End the step, which runs again after `after_ms`, or when `wait` has returned. It uses up no
    attempt. Call this only if `can_postpone`. Operators see the `reason`."""
    tries = _tries_of(ctx)
    assert tries is not None
    tries.postpone(reason, after_ms, wait)
