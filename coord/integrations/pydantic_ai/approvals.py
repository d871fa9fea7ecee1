"""The binding of decisions to tool calls.

A deploy can change which calls need an approval, so a request's position in the run says nothing.
A call belongs to the recorded request that showed it: after the same model response, and with the
same ID, tool and arguments."""

from __future__ import annotations

import asyncio
import json
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any, Final, NoReturn

from pydantic_ai import DeferredToolResults, RunContext, ToolApproved, ToolDenied
from pydantic_ai.durable_exec import JSON_CODEC
from pydantic_ai.exceptions import ApprovalRequired, SkipToolExecution
from pydantic_ai.external_events import ExternalEventError

from agentnode.handler.adapters import answer_for, may_park_later, note_read, park
from coord.integrations.agent_steps import AgentSteps, digest
from coord.integrations.pydantic_ai.decisions import FIELDS, Asker, collect, signal_of

_MODEL_REQUEST: Final = "__model.request"  # in the framework's name for that operation
_DEFERRALS: Final = ("approval_required", "call_deferred")


@dataclass
class _Request:
    """A recorded request. `unclaimed` has the calls that this replay has not asked about yet."""

    record: dict[str, Any]
    unclaimed: list[dict[str, Any]]
    answer: dict[str, Any] | ExternalEventError | None
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


class Approvals:
    """The approvals of one agent run. A turn is named by the key of its model response."""

    def __init__(self, steps: AgentSteps) -> None:
        self.steps = steps
        self._turn = ""
        self._decided: set[str] = set()  # the IDs of this turn's calls that have their decision
        self._finished: set[str] = set()  # and of those that ran before they needed one
        self._requests: dict[str, list[_Request]] = {}
        self._doubts: dict[str, str] = {}  # by key: calls that an answer may yet park
        may_park_later(steps.ctx, lambda: next(iter(self._doubts.values()), ""))
        turn = ""
        for key, data in steps.recorded.items():
            if _MODEL_REQUEST in key:
                turn = key
            elif signal_of(key).encode() in data and (record := json.loads(data))["calls"]:
                request = _Request(record, list(record["calls"]), record["answer"])
                note_read(steps.ctx, key)
                # An older record does not name its turn.
                self._requests.setdefault(record.get("turn", turn), []).append(request)
        if signals := tuple(
            one.record["signal"] for turn in self._requests.values() for one in turn
        ):
            answer_for(steps.ctx, lambda name: name.startswith(signals))

    def note_step(self, key: str) -> None:
        """Begin a new turn if the step that has finished was a model request."""
        if _MODEL_REQUEST in key:
            self._turn, self._decided, self._finished = key, set(), set()

    async def note_requirement(self, tool: str, call_id: str) -> None:
        """Record that a call needs an approval. The application may get that without a token."""
        key = self.steps.next_key(f"needs_approval:{tool}", self._turn + call_id)
        await self.steps.ctx.step(lambda: True, key=key)

    async def decide(self, name: str, asker: Asker, patience: timedelta | None) -> Any:
        """Return the decisions on some calls. Ask only about those that no request has shown."""
        calls = asker.calls()
        results: dict[str, dict[str, Any]] = {one: {} for one in FIELDS}
        for request in self._requests.get(self._turn, ()):
            if shown := [call for call in calls if call in request.unclaimed]:
                calls = [call for call in calls if call not in shown]
                request.unclaimed = [call for call in request.unclaimed if call not in shown]
                answer = await self._answer(request, asker, patience)
                others = {call["id"] for call in request.record["calls"] if call not in shown}
                self._add(results, answer, others)
        for call in [call for call in calls if self._has_run(call)]:
            calls.remove(call)
            self._finished.add(call["id"])
            results["approvals"][call["id"]] = True  # which replays its result
        if calls:
            request = await self._ask(name, asker, calls, patience)
            self._add(results, await self._answer(request, asker, patience), set())
        return results

    async def check(self, ctx: RunContext[Any], key: str) -> None:
        """Hold a tool call, whose step has this key, to the approval that it needed before a
        deploy. Raises the framework's exceptions to skip or defer the call."""
        tool, call_id = ctx.tool_name, ctx.tool_call_id or ""
        if call_id in self._finished and key not in self.steps.recorded:
            await self._park(tool, "has already run in another toolset")
        if call_id in self._decided:
            return
        for request in reversed(self._requests.get(self._turn, ())):
            is_shown = any((one["id"], one["tool"]) == (call_id, tool) for one in request.unclaimed)
            if is_shown and not self._defers(key) and await self._enforce(request, ctx, key):
                return
        required = self.steps.peek_key(f"needs_approval:{tool}", self._turn + call_id)
        is_new = key not in self.steps.recorded
        if required in self.steps.recorded and is_new and not ctx.tool_call_approved:
            raise ApprovalRequired

    async def _enforce(self, request: _Request, ctx: RunContext[Any], key: str) -> bool:
        """Return whether a request approves a call, and raise if it denies it."""
        seconds = request.record.get("timeout_s")
        self._doubts[key] = (
            f"tool {ctx.tool_name!r} no longer needs an approval, but a request is open. The run is"
            " parked if the answer changes the call"
        )
        try:
            answer = await self._answer(request, None, seconds and timedelta(seconds=seconds))
        except ExternalEventError as error:
            del self._doubts[key]
            denial = ToolDenied(f"No decision on this tool call arrived: {error}")
            raise SkipToolExecution(denial) from None
        del self._doubts[key]
        results = JSON_CODEC.load(DeferredToolResults, answer)
        decision = results.approvals.get(ctx.tool_call_id)
        if decision is False or isinstance(decision, ToolDenied):
            raise SkipToolExecution(decision or ToolDenied())
        is_edited = isinstance(decision, ToolApproved) and decision.override_args is not None
        if (is_edited or ctx.tool_call_id in results.calls) and key not in self.steps.recorded:
            await self._park(ctx.tool_name, "was answered with other arguments or with a result")
        return decision is not None

    async def _ask(
        self, name: str, asker: Asker, calls: list[dict[str, Any]], patience: timedelta | None
    ) -> _Request:
        key = self.steps.next_key(name)
        while key in self.steps.recorded:  # that request showed other calls
            key = self.steps.next_key(name)

        async def announce() -> dict[str, Any]:
            token = f"{self.steps.ctx.task_id}/{signal_of(key)}"
            return {
                "answer": await asker.ask(token, {call["id"] for call in calls}),
                "signal": signal_of(key),
                "calls": calls,
                "turn": self._turn,
                "timeout_s": None if patience is None else patience.total_seconds(),
            }

        record = await self.steps.step(key, announce)
        return _Request(record, [], record["answer"])

    async def _answer(
        self, request: _Request, asker: Asker | None, patience: timedelta | None
    ) -> dict[str, Any]:
        async with request.lock:  # parallel tool calls share one wait
            if request.answer is None:
                try:
                    request.answer = await collect(self.steps, request.record, asker, patience)
                except ExternalEventError as error:
                    request.answer = error
        if isinstance(request.answer, ExternalEventError):
            raise request.answer
        return request.answer

    def _add(self, results: dict[str, Any], answer: dict[str, Any], without: set[str]) -> None:
        for name in FIELDS:
            given = {key: one for key, one in answer.get(name, {}).items() if key not in without}
            results[name].update(given)
            self._decided.update(given)

    def _has_run(self, call: dict[str, Any]) -> bool:
        """Return whether the next step of a call has a recorded result, in any toolset."""
        operation = f".call_tool:{call['tool']}"
        label = f"{operation}[{digest(call['id'])}]"
        toolsets = {key.partition(label)[0] for key in self.steps.recorded if label in key}
        keys = [self.steps.peek_key(one + operation, call["id"]) for one in toolsets]
        return any(key in self.steps.recorded and not self._defers(key) for key in keys)

    def _defers(self, key: str) -> bool:
        """Return whether a step recorded that the tool itself deferred its call."""
        data = self.steps.recorded.get(key)
        return data is not None and json.loads(data)["result"].get("kind") in _DEFERRALS

    async def _park(self, tool: str, what: str) -> NoReturn:
        await park(
            self.steps.ctx,
            f"a call of tool {tool!r} {what}, and a deploy has changed whether it needs an"
            " approval: only a rollback can continue this run",
        )
