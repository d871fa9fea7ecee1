"""The admission of model requests by budgets. This is not public API.

A request that is refused waits briefly, because other requests may only have reserved the rest of
the budget. Then its step is postponed and the task suspends; the cluster does not resume it until
the budget has room (`coord.core.tasks.attempts.hard_budgets`). A request whose step cannot start
over waits in place, and lends its worker's slot to other tasks. So does one whose handler has a
timer, which could not resume the task."""

from __future__ import annotations

import asyncio
import concurrent.futures
import threading
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from typing import Any, Final, TypeVar

from agentnode.base.limits import Use, note_postponed_request, withdraw_request
from agentnode.base.logs import get_logger
from agentnode.base.ports import CoordError
from agentnode.base.spending import BUDGET
from agentnode.errors import TaskCancelledError
from agentnode.handler.adapters import state_of
from agentnode.handler.base_context import BaseContext
from agentnode.handler.postponing import StepPostponed, Suspend, can_postpone, postpone
from agentnode.replay.execution.scope import current_step
from coord.common.advice import cited
from coord.common.durations import backoff
from coord.core.base.levels import CHECKED_BUDGETS_LEVEL

_T = TypeVar("_T")

_BRIEF_MS: Final = 2_000
_IN_PLACE_MS: Final = 5_000  # a waiting thread notices a cancellation after this time
_RECHECK_MS: Final = (1_000, 60_000)  # the first and the longest pause of a postponed step
_BLOCKS_THE_LOOP: Final = (
    "a blocking model client was called on the worker's event loop, where it cannot wait for its"
    " budget: use the async client, or call it in asyncio.to_thread"
)

_releasing: Final[set[asyncio.Task[None]]] = set()


def needs_admission(ctx: BaseContext) -> bool:
    """Return whether the cluster may refuse a model request of this task."""
    claim = ctx._held.claim
    return claim.feature_level >= CHECKED_BUDGETS_LEVEL or claim.has_hard_budgets


class Admission:
    """The admission of one request, which costs each budget at most the amount in `most`, and
    probably that in `expected`. Call `release` when the request's real cost has been charged, or if
    it is not sent. Until then, `on_blocking` is called every few seconds while another request of
    the run waits in place."""

    def __init__(
        self, ctx: BaseContext, most: Mapping[str, int], expected: Mapping[str, int] | None = None
    ) -> None:
        expected = most if expected is None else expected
        self._ctx, self._loop, self._given = ctx, ctx._services.loop, (most, expected)
        self._costs, self._expected = _with_outer(ctx, most), _with_outer(ctx, expected)
        self._uses: list[Use] = []
        self._step = current_step()
        self._admitted: set[Admission] = state_of(ctx).setdefault(__name__, set())  # of this run
        self.on_blocking: Callable[[], None] = lambda: None

    async def wait(self) -> None:
        """Return when the request may be sent, or postpone the step. Any event loop may call it."""
        is_on_loop, work = asyncio.get_running_loop() is self._loop, self._admit()
        postponed = await (work if is_on_loop else asyncio.wrap_future(self._on_loop(work)))
        if postponed is not None:
            raise postponed

    def wait_blocking(self) -> None:
        """Do the same as `wait`, in a thread."""
        ctx = self._ctx
        if threading.get_ident() == ctx._services.loop_thread:
            is_hard = ctx._held.claim.has_hard_budgets
            stop = ctx._run.doubt if is_hard else ctx._run.reject_unless_spared
            stop("admission", _BLOCKS_THE_LOOP)
            return
        try:
            postponed = self._on_loop(self._admit()).result()
        except concurrent.futures.CancelledError:
            raise TaskCancelledError("the worker has stopped") from None
        if postponed is not None:
            raise postponed

    def _on_loop(self, work: Coroutine[Any, Any, _T]) -> concurrent.futures.Future[_T]:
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
        self._admitted.discard(self)
        if self._uses:
            _in_background(self._give_back())

    async def _give_back(self) -> None:
        for use in tuple(self._uses):
            await use.give_back()
            self._uses = [one for one in self._uses if one is not use]

    async def _admit(self) -> StepPostponed | None:
        """Return None once every budget has admitted the request, or else what ends its step. This
        runs on the worker's loop, so no step is postponed just as it sends another request."""
        ctx = self._ctx
        try:
            if refused := await self._ask(_BRIEF_MS):
                get_logger("agentnode.task").info(
                    "model request waits for a budget", **ctx._held.log_fields, limit=refused
                )
                await self._wait_for(refused)
        except StepPostponed as postponed:
            return postponed
        except asyncio.CancelledError:
            if not self._is_discarded:
                self._withdraw()
            raise
        if self._is_discarded:
            return StepPostponed("the step runs again, and then sends this request")
        self._admitted.add(self)
        return None

    @property
    def _is_discarded(self) -> bool:
        return self._step is not None and self._step.is_discarded

    def _postpone_if_possible(self, refused: str) -> None:
        ctx, is_alone = self._ctx, all(one._step is not self._step for one in self._admitted)
        if is_alone and can_postpone(ctx) and not (self._is_discarded or ctx._run.waits.has_timer):
            reason = f"budget {refused!r} is spent or reserved: raise it, or wait for its reset"
            note_postponed_request(ctx._held)
            postpone(ctx, reason, wait=self._until_room)

    async def _wait_for(self, refused: str) -> None:
        self._postpone_if_possible(refused)
        with self._ctx._services.lend_slot(self._ctx._held):
            while refused and not self._is_discarded:
                self._postpone_if_possible(refused)
                for one in tuple(self._admitted):
                    one.on_blocking()
                refused = await self._ask(_IN_PLACE_MS, refused)

    def _withdraw(self) -> None:
        """Keep the cluster from holding the task back for a request that the handler gave up."""
        ctx = self._ctx
        for name in self._costs if ctx._run.is_recording else ():
            _in_background(withdraw_request(ctx._services.limits, ctx._held, name))

    async def _ask(self, wait_ms: int, refused: str = "") -> str:
        """Reserve the cost of all budgets, or of none. Return the name of one that refuses.
        `refused` is the one that has refused before."""
        held = self._ctx._held
        for name, cost in sorted(self._costs.items()):
            use = Use(self._ctx._services.limits, held, name, max(1, cost))
            use.charged = True  # so the request's charges are reported before this is released
            self._uses.append(use)
            # The cluster records a refusal only if the call does not wait.
            is_admitted = name != refused and await self._admits(use, 0)
            if not (is_admitted or (wait_ms and await self._admits(use, wait_ms))):
                self._uses.remove(use)
                await self._give_back()
                return name
        return ""

    async def _admits(self, use: Use, wait_ms: int) -> bool:
        """Ask one budget. End the task if the request names a budget that does not exist."""
        try:
            return await use.admit(wait_ms, max(1, self._expected.get(use.name, 0)))
        except CoordError as error:
            if error.reason != "LIMIT_NOT_FOUND":
                raise
        if use.name in self._given[0]:  # and not only a workflow around the task's own
            command = cited("coord limit set", use.name, ("--budget", "AMOUNT"))
            self._ctx._run.reject_unless_spared(
                f"budget {use.name}",
                f"a model request names budget {use.name!r}, which does not exist or which this"
                f" worker may not use. Create it with {command} and retry the task, or remove it"
                " from budget= to leave the request unlimited",
            )
        return True

    async def _until_room(self, suspend: Suspend) -> None:
        """Suspend the task. While its other steps keep it running, ask again from time to time."""
        probe, pause_ms = Admission(self._ctx, *self._given), _RECHECK_MS[0]
        try:
            await suspend((), pause_ms)
            while not self._ctx._run.waits.has_timer and await probe._ask(0):
                await suspend((), pause_ms := backoff(pause_ms, _RECHECK_MS[1]))
        except asyncio.CancelledError:
            self._withdraw()
            raise
        finally:
            probe.release()


def _with_outer(ctx: BaseContext, costs: Mapping[str, int]) -> dict[str, int]:
    """Add the budgets of the workflows around the task's own, which pay for what that one does."""
    accepted, place = ctx._held.spending.acceptable(costs), ctx._held.claim.workflow
    if place is not None and (own := [n for name, n in costs.items() if name.endswith(BUDGET)]):
        return dict.fromkeys(place.limits_around, sum(own)) | accepted
    return accepted


def _in_background(work: Coroutine[Any, Any, None]) -> None:
    _releasing.add(task := asyncio.create_task(work))
    task.add_done_callback(_releasing.discard)
