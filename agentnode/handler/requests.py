"""The model requests of a handler, from their start to their end. This is not public API.

Any thread may use these. They never block, and raise nothing into the code that makes the request.
`coord.core.tasks.attempts.requests` has the rules for what each end costs."""

from __future__ import annotations

import threading
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from agentnode.base.limits import enclosing_blocks
from agentnode.base.model_calls import REJECTED, STARTED, UNKNOWN, WITHDRAWN
from agentnode.base.tracing import note_model_call
from agentnode.errors import TaskCancelledError
from agentnode.handler.base_context import BaseContext
from agentnode.handler.charging import warn_uncounted
from agentnode.replay.execution.scope import current_step
from coord.common import clock
from coord.common.journal_keys import split_key

# The cluster's bounds. A call beyond them would fail the journal write that carries it.
_MAX_NAME_BYTES: Final = 256
_MAX_TOKENS: Final = 10**15


class _Origin:
    """The step and the `ctx.limit` blocks in which a model is called."""

    def __init__(self, ctx: BaseContext) -> None:
        self.ctx, self.spending = ctx, ctx._held.spending
        self.step, self.blocks = current_step(), enclosing_blocks(ctx._held)
        for block in self.blocks.values():
            block.requests += 1

    def report(self, call: Mapping[str, Any], *, in_step: bool) -> None:
        if self.step is not None:
            call = {"step": split_key(self.step.slot.key)[0], **call}
        if not self.spending.add_call(call, in_step=in_step):
            self.ctx._run.warn_once(
                "calls", "too many model calls are unreported, so some are not recorded"
            )
        with suppress(TaskCancelledError, RuntimeError):  # no worker is left, or this is a fork
            self.ctx._tell()

    def note_payment(self, charges: Mapping[str, int]) -> None:
        if self.step is not None:
            self.step.note_payment()
            self.step.timed_from_s = clock.now_s()
        for name in charges.keys() & self.blocks.keys():
            self.blocks[name].charged = True

    def bill(
        self, call: Mapping[str, Any], charges: Mapping[str, int], model: str, *, in_step: bool
    ) -> None:
        accepted = self.spending.acceptable(charges)
        for name in charges.keys() - accepted.keys():
            warn_uncounted(self.ctx._held, str(name))
        self.note_payment(accepted)
        self.report({**call, "charges": accepted}, in_step=in_step)
        note_model_call(self.ctx._held, call, model)


class ModelRequest:
    """A request that `begin_request` has reported. Only the first of its ends counts. If it has
    none, the cluster ends it as unknown with the lease."""

    def __init__(self, ctx: BaseContext, start: dict[str, Any]) -> None:
        self._origin = origin = _Origin(ctx)
        self._began_s, self._ending = clock.now_s(), threading.Lock()
        self._is_answered = False
        if ctx._run.files is not None:
            ctx._run.files.calls_model(lambda: not self._is_answered)
        guesses = start["charges"]
        for name in guesses.keys() & origin.blocks.keys():
            block = origin.blocks[name]
            if block.cost > 1 and block.requests - block.rejections == 1:  # 1 is only the default
                guesses[name] = block.cost
        self._start = {**start, "request": origin.spending.new_request()}
        self._paying = [origin.blocks[name] for name in guesses.keys() & origin.blocks.keys()]
        for block in self._paying:
            block.open_requests.add(self._start["request"])
        origin.report({**self._start, "kind": STARTED}, in_step=True)

    @property
    def is_open(self) -> bool:
        """True until the request has ended."""
        return not self._ending.locked()

    def billed(
        self, call: Mapping[str, Any], charges: Mapping[str, int], requested_model: str = ""
    ) -> None:
        """End with the fields of a coord.v1.ModelCall, and what it costs each budget."""
        self._is_answered = True
        if self._ending.acquire(blocking=False):
            call = {"latency_ms": self._latency_ms(), **call, "request": self._start["request"]}
            self._origin.bill(call, charges, requested_model or self._start["model"], in_step=True)
            self._leave_blocks()

    def rejected(self) -> None:
        """End a request that got an error status, or no connection."""
        if self._ending.acquire(blocking=False):
            budgets = self._start["charges"]
            for name, block in self._origin.blocks.items():
                block.rejections += not budgets or name in budgets
                block.counts_models |= name in budgets
            self._end(REJECTED, budgets)

    def unknown(self, at_least: Mapping[str, int] | None = None) -> None:
        """End a request that the provider may bill. `at_least` is what the usage that has arrived
        costs each budget."""
        if not self._ending.acquire(blocking=False):
            return
        origin, guesses = self._origin, self._start["charges"]
        seen = origin.spending.acceptable(at_least or {})
        origin.note_payment(guesses)
        self._end(UNKNOWN, {name: seen.get(name) or guess for name, guess in guesses.items()})

    def withdraw(self) -> None:
        """End a request that was answered, without a record. Other code may record its usage."""
        self._is_answered = True
        if self._ending.acquire(blocking=False):
            self._end(WITHDRAWN, {})

    def _end(self, kind: int, charges: Mapping[str, int]) -> None:
        self._leave_blocks()
        end = {"kind": kind, "charges": charges, "latency_ms": self._latency_ms()}
        self._origin.report({**self._start, **end}, in_step=True)

    def _leave_blocks(self) -> None:
        for block in self._paying:
            block.open_requests.discard(self._start["request"])

    def _latency_ms(self) -> int:
        return round((clock.now_s() - self._began_s) * 1000)


def begin_request(
    ctx: BaseContext,
    *,
    model: str = "",
    provider: str = "",
    estimated_tokens: int = 0,
    estimate: Mapping[str, int] | None = None,
) -> ModelRequest:
    """Report that a request is being sent. `estimate` has a guess of its cost for each of its
    budgets, or is empty if they are not known. A request counts each time that it is sent, also
    outside a step."""
    start = {
        "model": _bounded(model),
        "provider": _bounded(provider),
        "estimated_tokens": max(0, min(estimated_tokens, _MAX_TOKENS)),
        "charges": ctx._held.spending.acceptable(estimate or {}),
    }
    return ModelRequest(ctx, start)


def record_model_call(
    ctx: BaseContext,
    call: Mapping[str, Any],
    requested_model: str,
    charges: Mapping[str, int] | None = None,
) -> None:
    """Report and trace a billed call whose start was not reported, like `ModelRequest.billed`.
    Outside a step, it counts once per attempt. Without a `latency_ms`, it is taken to have begun
    with its step, or when the step's previous call ended."""
    ctx._check_process()
    origin, in_step = _Origin(ctx), ctx._run.is_in_step()
    if origin.step is not None:
        call = {"latency_ms": round((clock.now_s() - origin.step.timed_from_s) * 1000), **call}
    origin.bill(call, charges or {}, requested_model, in_step=in_step)


def _bounded(name: str) -> str:
    return name.encode(errors="replace")[:_MAX_NAME_BYTES].decode(errors="ignore")
