"""The answers to the tool calls that a `HandleDeferredToolCalls` waits for.

The framework fails the run on a malformed answer. On one that covers only some calls, it runs those
and then fails. A recorded answer would do so on every retry, so answers are checked and collected
before the framework sees them.
"""

from __future__ import annotations

import inspect
from functools import partial
from typing import Any, Final

from pydantic_ai import DeferredToolRequests, DeferredToolResults
from pydantic_ai.capabilities import HandleDeferredToolCalls
from pydantic_ai.durable_exec import JSON_CODEC

_FIELDS: Final = ("approvals", "calls", "metadata", "answered_by")


class Decisions:
    """Collects answers until each pending call has one. The first answer to a call counts."""

    def __init__(self, requests: DeferredToolRequests) -> None:
        self._requests = requests
        self._calls = {one.tool_call_id: one for one in (*requests.approvals, *requests.calls)}
        self.payload: dict[str, dict[str, Any]] = {field: {} for field in _FIELDS}

    @classmethod
    def asked_by(cls, ask: Any) -> Decisions | None:
        """Return the decisions that a waiter's `ask` is for, or None for another kind of wait."""
        # A waiter is not given the requests. Only the function that `ask` wraps has them.
        ask = getattr(ask, "inline", ask)
        captured = inspect.getclosurevars(ask).nonlocals if inspect.isfunction(ask) else {}
        for one in captured.values():
            owner = getattr(one.func, "__self__", None) if isinstance(one, partial) else None
            if isinstance(owner, HandleDeferredToolCalls):
                return next((cls(r) for r in one.args if isinstance(r, DeferredToolRequests)), None)
        return None

    def pending(self) -> list[dict[str, Any]]:
        """Describe the calls that have no answer yet."""
        answered = self.payload["approvals"].keys() | self.payload["calls"].keys()
        return [
            {"id": call_id, "tool": call.tool_name, "arguments": call.args}
            for call_id, call in self._calls.items()
            if call_id not in answered
        ]

    def add(self, answer: Any) -> None:
        """Add the JSON form of `DeferredToolResults`, or a boolean that decides all approvals.
        Raises ValueError for anything else, and then adds nothing."""
        if isinstance(answer, bool):
            answer = {"approvals": {one.tool_call_id: answer for one in self._requests.approvals}}
        results = JSON_CODEC.load(DeferredToolResults, answer)
        self._requests.build_results(approvals=results.approvals, calls=results.calls)
        named = {call_id for field in _FIELDS for call_id in getattr(results, field)}
        if not named or not named <= self._calls.keys():
            raise ValueError(f"an answer must name some of the calls {[*self._calls]}")
        for field in _FIELDS:
            self.payload[field] = {**answer.get(field, {}), **self.payload[field]}
