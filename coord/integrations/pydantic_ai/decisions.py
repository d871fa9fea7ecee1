"""The answers to the tool calls that a `HandleDeferredToolCalls` waits for.

The framework fails the run on a malformed answer. On one that covers only some calls, it runs those
and then fails. A recorded answer would do so on every retry, so answers are checked and collected
before the framework sees them.
"""

from __future__ import annotations

import inspect
import json
from collections.abc import Awaitable, Callable
from datetime import timedelta
from functools import partial
from typing import Any, Final, NamedTuple

from pydantic_ai import DeferredToolRequests, DeferredToolResults
from pydantic_ai.capabilities import HandleDeferredToolCalls
from pydantic_ai.durable_exec import JSON_CODEC, durable_unit_scope
from pydantic_ai.external_events import ExternalEventError
from pydantic_core import to_jsonable_python

from agentnode import WaitTimeoutError
from agentnode.handler.adapters import ask_person
from coord.integrations.agent_steps import AgentSteps, digest

FIELDS: Final = ("approvals", "calls", "metadata", "answered_by")
FAILED: Final = "-failed"


class Asker(NamedTuple):
    """The application's handler for deferred calls, and the calls that are pending."""

    handler: Callable[[DeferredToolRequests, str], Awaitable[Any]]
    requests: DeferredToolRequests

    @classmethod
    def behind(cls, ask: Any) -> Asker | None:
        """Return what a waiter's `ask` would call, or None for another kind of wait."""
        # A waiter is not given the requests. Only the function that `ask` wraps has them.
        ask = getattr(ask, "inline", ask)
        captured = inspect.getclosurevars(ask).nonlocals if inspect.isfunction(ask) else {}
        for one in captured.values():
            owner = getattr(one.func, "__self__", None) if isinstance(one, partial) else None
            if isinstance(owner, HandleDeferredToolCalls):
                ctx, requests = one.args
                return cls(partial(one.func, ctx), requests)
        return None

    def calls(self) -> list[dict[str, Any]]:
        """Describe the pending calls as the journal shows them."""
        return [
            {
                "id": one.tool_call_id,
                "tool": one.tool_name,
                "arguments": to_jsonable_python(one.args),
            }
            for one in (*self.requests.approvals, *self.requests.calls)
        ]

    async def ask(self, token: str, call_ids: set[str]) -> Any:
        """Pass a token and some of the calls to the handler. Return its answer, if it has one."""
        others = DeferredToolResults(
            approvals=dict.fromkeys(_ids(self.requests.approvals) - call_ids, False),
            calls=dict.fromkeys(_ids(self.requests.calls) - call_ids, ""),
        )
        with durable_unit_scope():
            return await self.handler(self.requests.remaining(others), token)


def signal_of(key: str) -> str:
    """Return a request's signal. It is unique, so a repeated answer cannot end a later wait."""
    return f"answer-{digest(key)}"


async def collect(
    steps: AgentSteps, request: dict[str, Any], asker: Asker | None, patience: timedelta | None
) -> dict[str, Any]:
    """Wait until each call of a recorded request has an answer. The first answer counts."""
    shown = {call["id"] for call in request["calls"]}
    # A call that is no longer deferred may have been of either kind.
    approvals = shown - _ids(asker.requests.calls if asker else [])
    external = shown - _ids(asker.requests.approvals if asker else [])
    results: dict[str, Any] = {field: {} for field in FIELDS}
    if approvals:
        ask_person(steps.ctx, request["signal"])
    while shown.difference(results["approvals"], results["calls"]):
        answer = await next_answer(steps, request["signal"], patience)
        if isinstance(answer, bool):
            answer = {"approvals": dict.fromkeys(sorted(approvals), answer)}
        try:
            _check(answer, approvals, external)
        except ValueError as error:
            steps.ctx.logger.warning(
                'answer ignored: send true, false or {"approvals": {"CALL_ID": true}}',
                signal=request["signal"],
                error=str(error),
            )
        else:
            results = {field: {**answer.get(field, {}), **results[field]} for field in FIELDS}
    return results


def _check(answer: Any, approvals: set[str], external: set[str]) -> None:
    """Raise ValueError unless `answer` is `DeferredToolResults` for some of these calls."""
    results = JSON_CODEC.load(DeferredToolResults, answer)
    named = {call_id for field in FIELDS for call_id in getattr(results, field)}
    has_right_kinds = approvals.issuperset(results.approvals) and external.issuperset(results.calls)
    if not named or not named <= approvals | external or not has_right_kinds:
        raise ValueError(
            f"an answer must name some of the approvals {sorted(approvals)} or the calls"
            f" {sorted(external)}"
        )


def _ids(calls: list[Any]) -> set[str]:
    return {one.tool_call_id for one in calls}


async def next_answer(steps: AgentSteps, signal: str, patience: timedelta | None) -> Any:
    """Wait for the value of a signal. Raises ExternalEventError for a timeout or a failure."""
    try:
        event = await steps.ctx.wait_any(
            signal, signal + FAILED, returns=bytes, key=steps.next_key(signal), timeout_ms=patience
        )
    except WaitTimeoutError:
        raise ExternalEventError(f"No answer arrived within {patience}.") from None
    try:
        value = json.loads(event.value or b"null")
    except ValueError, RecursionError:
        value = event.value.decode(errors="replace")
    if event.name != signal:
        raise ExternalEventError(str(value))
    return value
