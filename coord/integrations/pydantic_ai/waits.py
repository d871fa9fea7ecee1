"""Pydantic AI's external events, such as approvals, as signals to the task.

A resume token is `TASK/SIGNAL`. The signal's value is the answer."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import Any, Final

import pydantic_core
from pydantic_ai.external_events import ExternalEventWaiter

from coord.client import Client
from coord.integrations.agent_steps import digest
from coord.integrations.pydantic_ai.approvals import Approvals
from coord.integrations.pydantic_ai.decisions import FAILED, Asker, next_answer, signal_of

_TOKEN: Final = re.compile(r"([^/\s]+)/(answer-[0-9a-f]{16})")


class SignalWaiter(ExternalEventWaiter):
    """Suspends the task until a resume token is resolved."""

    def __init__(self, approvals: Callable[[], Approvals]) -> None:
        self._approvals = approvals

    async def wait(
        self,
        name: str,
        *,
        ask: Callable[[str], Awaitable[Any]],
        timeout: timedelta | None,  # noqa: ASYNC109
    ) -> Any:
        """Pass a token to `ask` in a step, and unless that answers, wait for the token's signal."""
        approvals = self._approvals()
        if (asker := Asker.behind(ask)) is not None:
            return await approvals.decide(name, asker, timeout)
        steps = approvals.steps
        key = steps.next_key(name)
        signal = signal_of(key)

        async def announce() -> dict[str, Any]:
            answer = await ask(f"{steps.ctx.task_id}/{signal}")
            return {"answer": answer, "signal": signal, "calls": None}

        if (answer := (await steps.step(key, announce))["answer"]) is not None:
            return answer
        return await next_answer(steps, signal, timeout)


async def resolve_external_event(client: Client, token: str, payload: object) -> None:
    """Answer the wait that issued a resume token, for example with `DeferredToolResults`. The first
    answer to each call counts. Raises FailedPreconditionError if the task has finished."""
    task_id, signal = _parse(token)
    value = pydantic_core.to_json(payload, by_alias=True)
    await client.tasks.signal(task_id, signal, value, signal_id=digest(f"{signal}{value!r}"))


async def fail_external_event(client: Client, token: str, reason: str) -> None:
    """End the wait that issued a resume token without an answer. Pending tool calls are denied, and
    the model is told the reason."""
    task_id, signal = _parse(token)
    await client.tasks.signal(task_id, signal + FAILED, reason, signal_id=signal + FAILED)


def _parse(token: str) -> tuple[str, str]:
    found = _TOKEN.fullmatch(token)
    if found is None:
        raise ValueError(
            f"{token!r} is not a resume token of CoordDurability: pass the token that the approval"
            " handler received"
        )
    return found[1], found[2]
