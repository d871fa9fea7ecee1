"""Approvals of tool calls as waits for a signal."""

from __future__ import annotations

import asyncio
import dataclasses
import inspect
import json
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from agentnode import WaitTimeoutError
from agentnode.handler.adapters import ask_person
from coord.integrations.agent_steps import AgentSteps, digest
from coord.integrations.openai_agents.run import Run


@dataclass(frozen=True, slots=True)
class ApprovalRequest:
    """A tool call that waits for a decision. To decide, send `signal` to the task with the value
    `True`, `False`, or `{"approved": False, "reason": "..."}`. `arguments` is JSON text."""

    task_id: str
    signal: str
    tool: str
    arguments: str


Ask = Callable[[ApprovalRequest], object]


class Decider(ABC):
    """An `on_approval` that also gets the decision itself, so that no signal is needed."""

    def __call__(self, request: ApprovalRequest) -> None:
        return

    @abstractmethod
    async def rejection(self, item: Any, timeout_ms: int | timedelta | None) -> str | None:
        """Wait durably. Return None for an approval, and otherwise the reason, if any."""


async def decide(
    run: Run, state: Any, items: list[Any], ask: Ask | None, timeout_ms: int | timedelta | None
) -> None:
    """Wait for a decision on each interruption of a run, and apply them to its state."""
    waits = []
    for item in items:
        key = _key_of(run.steps, item)
        # The name is unique, so a repeated decision cannot approve a later call.
        signal = f"approve-{digest(key)}"
        request = ApprovalRequest(run.steps.ctx.task_id, signal, item.name, item.arguments or "")
        await _announce(run, key, request, ask)
        waits.append(signal)
    if isinstance(ask, Decider):
        rejections = await asyncio.gather(*(ask.rejection(one, timeout_ms) for one in items))
    else:
        rejections = await asyncio.gather(*(_rejection(run, one, timeout_ms) for one in waits))
    for item, rejection in zip(items, rejections, strict=True):
        if rejection is None:
            state.approve(item)
        else:
            state.reject(item, rejection_message=rejection or None)


def needed_before(steps: AgentSteps, tool: str, call_id: str) -> bool | None:
    """Return whether a call needed an approval before the restart, or None if it is new."""
    if steps.peek_key(f"approval:{tool}", call_id) in steps.recorded:
        return True
    return False if steps.peek_key(f"tool:{tool}", call_id) in steps.recorded else None


def _key_of(steps: AgentSteps, item: Any) -> str:
    """Return the key of a call's request, which is never one that showed other arguments."""
    while True:
        key = steps.next_key(f"approval:{item.name}", item.call_id or "")
        record = steps.recorded.get(key)
        if record is None or json.loads(record)["arguments"] == (item.arguments or ""):
            return key


async def _announce(run: Run, key: str, request: ApprovalRequest, ask: Ask | None) -> None:
    async def announce() -> dict[str, str]:
        if inspect.iscoroutinefunction(ask):
            await ask(request)
        elif ask is not None and inspect.isawaitable(sent := await asyncio.to_thread(ask, request)):
            await sent
        return dataclasses.asdict(request)  # the journal then shows what is to be decided

    await run.step(key, announce)


async def _rejection(run: Run, signal: str, timeout_ms: int | timedelta | None) -> str | None:
    """Wait for a decision. Return None for an approval, and otherwise the reason, if any."""
    ctx = run.steps.ctx
    ask_person(ctx, signal)
    while True:
        key = run.steps.next_key(signal)
        try:
            data = await ctx.wait(signal, returns=bytes, key=key, timeout_ms=timeout_ms)
        except WaitTimeoutError:
            return "The tool call was not approved in time."
        match _json(data):
            case True | {"approved": True}:
                return None
            case {"approved": False, "reason": str(reason)}:
                return reason
            case False | {"approved": False}:
                return ""
        ctx.logger.warning(
            'decision ignored: send true, false or {"approved": false, "reason": "..."}',
            signal=signal,
        )


def _json(data: bytes) -> object:
    try:
        return json.loads(data)
    except ValueError, RecursionError:
        return None
