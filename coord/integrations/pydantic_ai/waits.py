"""Pydantic AI's external events, such as approvals, as signals to the task.

A resume token is `TASK/SIGNAL`. The signal's value is the answer."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import Any, Final

import pydantic_core
from pydantic_ai.external_events import ExternalEventError, ExternalEventWaiter

from agentnode import WaitTimeoutError
from coord.client import Client
from coord.integrations.agent_steps import AgentSteps, digest

_TOKEN: Final = re.compile(r"([^/\s]+)/(answer-[0-9a-f]{16})")
_FAILED: Final = "-failed"


class SignalWaiter(ExternalEventWaiter):
    """Suspends the task until a resume token is resolved."""

    def __init__(self, steps: Callable[[], AgentSteps]) -> None:
        self._steps = steps

    async def wait(
        self,
        name: str,
        *,
        ask: Callable[[str], Awaitable[Any]],
        timeout: timedelta | None,  # noqa: ASYNC109
    ) -> Any:
        """Pass a token to `ask` in a step, and unless that answers, wait for the token's signal."""
        steps = self._steps()
        key = steps.next_key(name)
        signal = f"answer-{digest(key)}"  # unique, so a repeated answer cannot end a later wait
        answer = await steps.step(key, lambda: ask(f"{steps.ctx.task_id}/{signal}"))
        if answer is not None:
            return answer
        try:
            event = await steps.ctx.wait_any(
                signal, signal + _FAILED, key=signal, timeout_ms=timeout
            )
        except WaitTimeoutError:
            raise ExternalEventError(f"No answer arrived within {timeout}.") from None
        if event.name != signal:
            raise ExternalEventError(str(event.value))
        return event.value


async def resolve_external_event(client: Client, token: str, payload: object) -> None:
    """Answer the wait that issued a resume token, for example with `DeferredToolResults`. The first
    answer counts. Raises FailedPreconditionError if the task has finished."""
    task_id, signal = _parse(token)
    value = pydantic_core.to_json(payload, by_alias=True)
    await client.tasks.signal(task_id, signal, value, signal_id=signal)


async def fail_external_event(client: Client, token: str, reason: str) -> None:
    """End the wait that issued a resume token without an answer. Pending tool calls are denied, and
    the model is told the reason."""
    task_id, signal = _parse(token)
    await client.tasks.signal(task_id, signal + _FAILED, reason, signal_id=signal)


def _parse(token: str) -> tuple[str, str]:
    found = _TOKEN.fullmatch(token)
    if found is None:
        raise ValueError(
            f"{token!r} is not a resume token of CoordDurability: pass the token that the approval"
            " handler received"
        )
    return found[1], found[2]
