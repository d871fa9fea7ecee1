"""Requests to an integrated service during its outage. This is not public API.

A run retries a request that provably did nothing. Where the step can start over, the marked
error leaves the step, so the step's own fallbacks come first, and `agentnode.replay.calls.tries`
runs it again. Everywhere else, the request is sent again in place."""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import Future
from typing import Final

from agentnode.base.limits import enclosing_uses, report_failure
from agentnode.base.logs import get_logger
from agentnode.base.outage import outage_pause_ms
from agentnode.handler.adapters import state_of
from agentnode.handler.base_context import BaseContext
from agentnode.handler.postponing import can_postpone
from agentnode.replay.calls.retry_policy import current_policy
from agentnode.replay.calls.tries import waits_out_outages
from agentnode.replay.execution.scope import current_step
from coord.common import clock

_CHECK_S: Final = 0.5  # a waiting thread notices a cancellation within this time
_counting = threading.Lock()


class ServiceRequest:
    """One request, however often it is sent. Unless it is `rejected`, its step cannot start over.
    Any thread may use it."""

    def __init__(self, ctx: BaseContext) -> None:
        self._ctx, self._run, self._step = ctx, ctx._run, current_step()
        self._uses = enclosing_uses(ctx._held)
        # By step, so that a client's own retries do not each begin another ten minutes.
        self._down_since_s: dict[object, float] = state_of(ctx).setdefault(__name__, {})
        self._count(1)

    def accepted(self) -> None:
        """Note that the service has accepted the request."""
        self._down_since_s.pop(self._step, None)

    def rejected(self) -> None:
        """Note that the request has done nothing, and that the caller gets its error."""
        self._count(-1)

    async def wait(self, delay_ms: int, reason: str) -> bool:
        """Pause after an outage error, and return whether to send the request again."""
        if (pause_s := self._pause_s(delay_ms, reason)) is None:
            return False
        if self._is_on_loop:
            return await self._pause(pause_s)
        return await asyncio.wrap_future(self._pause_on_loop(pause_s))

    def wait_blocking(self, delay_ms: int, reason: str) -> bool:
        """Do the same in a thread. The worker's own thread must not block, or its leases expire."""
        if self._is_on_loop or (pause_s := self._pause_s(delay_ms, reason)) is None:
            return False
        return self._pause_on_loop(pause_s).result()

    def _pause_on_loop(self, seconds: float) -> Future[bool]:
        return asyncio.run_coroutine_threadsafe(self._pause(seconds), self._run.services.loop)

    async def _pause(self, seconds: float) -> bool:
        due_s = clock.now_s() + seconds
        await report_failure(self._run.services.limits, self._run.held, self._uses)
        while self._is_wanted and (left_s := due_s - clock.now_s()) > 0.001:  # noqa: ASYNC110
            await asyncio.sleep(min(left_s, _CHECK_S))
        return self._is_wanted

    @property
    def _is_on_loop(self) -> bool:
        return threading.get_ident() == self._run.services.loop_thread

    @property
    def _is_wanted(self) -> bool:
        return self._run.is_recording and (self._step is None or self._step.running)

    def _count(self, change: int) -> None:
        if self._step is not None:
            with _counting:
                self._step.requests += change

    def _pause_s(self, delay_ms: int, reason: str) -> float | None:
        run, now_s = self._run, clock.now_s()
        if not (self._is_wanted and waits_out_outages(run, current_policy(run))):
            return None
        self._count(-1)
        starts_over = can_postpone(self._ctx)
        self._count(1)
        if starts_over:
            return None
        elapsed_s = now_s - self._down_since_s.setdefault(self._step, now_s)
        if (pause_ms := outage_pause_ms(elapsed_s * 1_000, delay_ms)) is None:
            return None
        get_logger("agentnode.task").info(
            "request failed, and will be sent again",
            **run.held.log_fields,
            after_ms=round(pause_ms),
            error=reason,
        )
        return pause_ms / 1_000
