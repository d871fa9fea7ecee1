"""The admission of model requests by hard budgets. This is not public API.

A request that is refused waits briefly, because other requests may only have reserved the rest of
the budget. Then its step is postponed and the task suspends; the cluster does not resume it until
the budget has room (`coord.core.tasks.attempts.hard_budgets`). A request whose step cannot start
over waits in place, and lends its worker's slot to other tasks."""

from __future__ import annotations

import asyncio
import concurrent.futures
import threading
from collections.abc import Coroutine, Mapping
from contextlib import suppress
from typing import Any, Final

from agentnode.base.limits import Use
from agentnode.base.logs import get_logger
from agentnode.base.spending import BUDGET
from agentnode.errors import TaskCancelledError
from agentnode.handler.base_context import BaseContext
from agentnode.handler.postponing import Suspend, can_postpone, postpone
from coord.common.durations import backoff

_BRIEF_MS: Final = 2_000
_IN_PLACE_MS: Final = 5_000  # a waiting thread notices a cancellation after this time
_RECHECK_MS: Final = (1_000, 60_000)  # the first and the longest pause of a postponed step
_BLOCKS_THE_LOOP: Final = (
    "a blocking model client was called on the worker's event loop, where it cannot wait for a hard"
    " budget: use the async client, or call it in asyncio.to_thread"
)

_releasing: Final[set[asyncio.Task[None]]] = set()


def needs_admission(ctx: BaseContext) -> bool:
    """Return whether the task's namespace had hard budgets when the task was claimed."""
    return ctx._held.claim.has_hard_budgets


class Admission:
    """The admission of one request, which costs each budget at most the amount in `costs`. Call
    `release` when the request's real cost has been charged, or if it is not sent."""

    def __init__(self, ctx: BaseContext, costs: Mapping[str, int]) -> None:
        self._ctx, self._loop = ctx, ctx._services.loop
        self._costs = ctx._held.spending.acceptable(costs)
        place = ctx._held.claim.workflow
        if place is not None and (own := [n for name, n in costs.items() if name.endswith(BUDGET)]):
            self._costs = dict.fromkeys(place.limits_around, sum(own)) | self._costs
        self._uses: list[Use] = []

    async def wait(self) -> None:
        """Return when the request may be sent, or postpone the step. Any event loop may call it."""
        work = self._admit(may_give_up=can_postpone(self._ctx))
        if asyncio.get_running_loop() is self._loop:
            self._postpone_for(await work)
        else:
            self._postpone_for(await asyncio.wrap_future(self._on_loop(work)))

    def wait_blocking(self) -> None:
        """Do the same as `wait`, in a thread."""
        ctx = self._ctx
        if threading.get_ident() == ctx._services.loop_thread:
            ctx._run.doubt("admission", _BLOCKS_THE_LOOP)
            return
        try:
            refused = self._on_loop(self._admit(may_give_up=can_postpone(ctx))).result()
        except concurrent.futures.CancelledError:
            raise TaskCancelledError("the worker has stopped") from None
        self._postpone_for(refused)

    def _on_loop(self, work: Coroutine[Any, Any, str]) -> concurrent.futures.Future[str]:
        try:
            self._ctx._check_process()
            return asyncio.run_coroutine_threadsafe(work, self._loop)
        except RuntimeError:  # this is a fork, or the worker has stopped
            work.close()
            raise

    def release(self) -> None:
        """Release the reservations in the background. Any thread may call this, repeatedly."""
        with suppress(RuntimeError):  # the worker has stopped, and its leases end
            self._loop.call_soon_threadsafe(self._start_release)

    def _start_release(self) -> None:
        if self._uses:
            task = self._loop.create_task(self._give_back())
            _releasing.add(task)
            task.add_done_callback(_releasing.discard)

    async def _give_back(self) -> None:
        for use in tuple(self._uses):
            await use.give_back()
            self._uses = [one for one in self._uses if one is not use]

    async def _admit(self, *, may_give_up: bool) -> str:
        """Return "" once every budget has admitted the request, or else the one that has not."""
        ctx, refused = self._ctx, await self._ask(_BRIEF_MS)
        if refused:
            get_logger("agentnode.task").info(
                "model request waits for a hard budget", **ctx._held.log_fields, limit=refused
            )
        if refused and not may_give_up:
            with ctx._services.lend_slot(ctx._held):
                while refused:
                    refused = await self._ask(_IN_PLACE_MS, refused)
        return refused

    async def _ask(self, wait_ms: int, refused: str = "") -> str:
        """Reserve the cost of all budgets, or of none. Return the name of one that refuses.
        `refused` is the one that has refused before."""
        held = self._ctx._held
        for name, cost in sorted(self._costs.items()):
            use = Use(self._ctx._services.limits, held, name, max(1, cost))
            use.charged = True  # so the request's charges are reported before this is released
            self._uses.append(use)
            # The cluster records a refusal only if the call does not wait.
            is_admitted = name != refused and await use.admit(0)
            if not (is_admitted or (wait_ms and await use.admit(wait_ms))):
                self._uses.remove(use)
                await self._give_back()
                return name
        return ""

    def _postpone_for(self, budget: str) -> None:
        if budget:
            reason = f"hard budget {budget!r} is spent or reserved: raise it, or wait for its reset"
            postpone(self._ctx, reason, wait=self._until_room)

    async def _until_room(self, suspend: Suspend) -> None:
        """Suspend the task. While its other steps keep it running, ask again from time to time."""
        probe, pause_ms = Admission(self._ctx, self._costs), _RECHECK_MS[0]
        try:
            await suspend((), pause_ms)
            while await probe._ask(0):
                await suspend((), pause_ms := backoff(pause_ms, _RECHECK_MS[1]))
        finally:
            probe.release()
