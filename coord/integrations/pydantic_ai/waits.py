"""Pydantic AI's external events, such as approvals, as signals to the task.

A resume token is `TASK/SIGNAL`. The signal's value is the answer."""

from __future__ import annotations

import json
import re
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import Any, Final

import pydantic_core
from pydantic_ai.external_events import ExternalEventError, ExternalEventWaiter

from agentnode import WaitTimeoutError
from coord.client import Client
from coord.integrations.agent_steps import AgentSteps, digest
from coord.integrations.pydantic_ai.decisions import Decisions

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
        decisions = Decisions.asked_by(ask)

        async def announce() -> dict[str, Any]:
            answer = await ask(f"{steps.ctx.task_id}/{signal}")
            # The journal then shows what is to be decided.
            return {"answer": answer, "signal": signal, "calls": decisions and decisions.pending()}

        if (answer := (await steps.step(key, announce))["answer"]) is not None:
            return answer
        if decisions is None:
            return await _next_answer(steps, signal, timeout)
        while decisions.pending():
            answer = await _next_answer(steps, signal, timeout)
            try:
                decisions.add(answer)
            except ValueError as error:
                steps.ctx.logger.warning(
                    'answer ignored: send true, false or {"approvals": {"CALL_ID": true}}',
                    signal=signal,
                    error=str(error),
                )
        return decisions.payload


async def _next_answer(steps: AgentSteps, signal: str, patience: timedelta | None) -> Any:
    try:
        event = await steps.ctx.wait_any(
            signal, signal + _FAILED, returns=bytes, key=steps.next_key(signal), timeout_ms=patience
        )
    except WaitTimeoutError:
        raise ExternalEventError(f"No answer arrived within {patience}.") from None
    try:
        value = json.loads(event.value or b"null")
    except (ValueError, RecursionError):
        value = event.value.decode(errors="replace")
    if event.name != signal:
        raise ExternalEventError(str(value))
    return value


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
    await client.tasks.signal(task_id, signal + _FAILED, reason, signal_id=signal + _FAILED)


def _parse(token: str) -> tuple[str, str]:
    found = _TOKEN.fullmatch(token)
    if found is None:
        raise ValueError(
            f"{token!r} is not a resume token of CoordDurability: pass the token that the approval"
            " handler received"
        )
    return found[1], found[2]
