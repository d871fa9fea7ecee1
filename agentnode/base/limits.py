"""Named limits that a handler takes for a part of its work.

What it takes belongs to the lease of its task. So nothing stays taken for longer than the lease,
whatever becomes of this process."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import Final

from agentnode.base.held import HeldTask
from agentnode.base.outage import outage_delay_ms
from agentnode.base.ports import CoordError, LimitsApi, is_worth_repeating
from agentnode.errors import Overloaded, ServiceFault, TaskCancelledError
from coord.common import clock

# The cluster answers after this time at the latest, so that a thread that waits notices a
# cancellation.
_WAIT_MS: Final = 5_000
_AGAIN_S: Final = 0.2


class Use:
    """One `ctx.limit` block, or the reservation of a model request."""

    def __init__(self, limits: LimitsApi, held: HeldTask, name: str, cost: int) -> None:
        self.held, self.name = held, name
        self.charged = self.called_step = self.ran_step = self.is_returning = False
        self.requests = self.rejections = 0  # of model requests
        self.open_requests: set[int] = set()  # that the cluster charges if the lease ends
        self.report: Callable[[], None] = lambda: None
        self.counts_models = name == "tokens"  # or a rejected request has named it
        self._limits, self.cost, self.number = limits, cost, held.new_use()
        self._succeeded: bool | None = None

    async def take(self) -> None:
        """Wait until the limit has room, and take it. Raises TaskCancelledError if the attempt is
        given up meanwhile, and CoordError if the cluster refuses it."""
        held, name = self.held, self.name
        while not held.cancelled.is_set():
            try:
                if await self._limits.take(
                    held.claim, name, self.cost, use=self.number, wait_ms=_WAIT_MS, itemized=True
                ):
                    return
            except CoordError as error:
                if not is_worth_repeating(error):
                    raise
                await asyncio.sleep(_AGAIN_S)
        raise TaskCancelledError(f"the attempt was abandoned while waiting for limit {name!r}")

    async def admit(self, wait_ms: int, expected_cost: int) -> bool:
        """Return whether the limit admits a model request within `wait_ms`. Raises as `take`."""
        held, name = self.held, self.name
        while not held.cancelled.is_set():
            try:
                return await self._limits.take(
                    held.claim,
                    name,
                    self.cost,
                    use=self.number,
                    wait_ms=wait_ms,
                    for_request=True,
                    expected_cost=expected_cost,
                )
            except CoordError as error:
                if not is_worth_repeating(error):
                    raise
                await asyncio.sleep(_AGAIN_S)
        raise TaskCancelledError(f"the attempt was abandoned while waiting for budget {name!r}")

    @contextmanager
    def block(self, report: Callable[[], None]) -> Iterator[None]:
        """Run the user's code, and note what it charges and how it ends. `report` has the worker
        send a report of charges soon."""
        outer, self.report = _enclosing.get(), report
        self.held.spending.open_block(self.number, self)
        _enclosing.set((self, *outer))
        try:
            yield
            self._succeeded = True
        except Exception as error:
            if isinstance(error, ServiceFault) or outage_delay_ms(error) is not None:
                self._succeeded = False
            self.charged |= isinstance(error, Overloaded)  # a rejected call costs nothing
            raise
        finally:
            _enclosing.set(outer)

    @property
    def is_paid(self) -> bool:
        """True if the block owes nothing, should its lease end now."""
        return bool(self.open_requests) or self._is_cost_waived

    @property
    def _is_cost_waived(self) -> bool:
        """True if the block has charged the budget, has only replayed steps, or has made only model
        requests that were rejected. After a success, the latter applies only to a budget that
        counts them."""
        is_waived = self.charged or (self.called_step and not self.ran_step)
        if self.counts_models or not self._succeeded:
            is_waived |= 0 < self.requests == self.rejections
        return is_waived

    async def give_back(self) -> None:
        """Release the limit, unless the end of the lease does that."""
        self.is_returning = True
        try:
            if await self._return():
                self.held.spending.close_block(self.number)
        finally:
            self.is_returning = False
            self.report = lambda: None  # it refers to the handler's context

    async def _return(self) -> bool:
        held = self.held
        charge = 0 if self._is_cost_waived else None
        while not held.lost and clock.now_s() < held.lease_expires:
            try:
                await self._limits.give_back(
                    held.claim,
                    self.name,
                    use=self.number,
                    succeeded=self._succeeded,
                    charge=charge,
                )
            except CoordError as error:
                if is_worth_repeating(error):
                    await asyncio.sleep(_AGAIN_S)
                    continue
                return False
            return True
        return False


_enclosing: ContextVar[tuple[Use, ...]] = ContextVar("limits", default=())  # innermost first


def enclosing_blocks(held: HeldTask) -> dict[str, Use]:
    """Return the innermost block of each limit around the running code."""
    return {use.name: use for use in reversed(_enclosing.get()) if use.held is held}


def enclosing_uses(held: HeldTask) -> list[int]:
    """Return the numbers of the blocks around the running code."""
    return [use.number for use in _enclosing.get() if use.held is held]


async def report_failure(limits: LimitsApi, held: HeldTask, uses: Sequence[int]) -> None:
    """Count a failure that is going to be retried, for the breakers of the task's limits and of
    these blocks. A report that gets lost is not repeated."""
    with suppress(CoordError):
        for use in (0, *uses):
            await limits.give_back(held.claim, "", use=use, succeeded=False, charge=None)


async def withdraw_request(limits: LimitsApi, held: HeldTask, name: str) -> None:
    """Report that the task no longer waits for a budget that has refused its request."""
    use = Use(limits, held, name, 0)
    use.number = 0
    await use.give_back()


def note_charge(held: HeldTask, name: str) -> None:
    """Have a charge replace the cost of the innermost block of its limit."""
    if (use := enclosing_blocks(held).get(name)) is not None:
        use.charged = True


def note_step(*, runs: bool) -> None:
    """Tell the enclosing blocks that a step or effect is called, or that its function `runs`."""
    for use in _enclosing.get():
        use.called_step = True
        if runs and not use.ran_step:
            use.ran_step = True
            if use.held.spending.is_listed_as_paid(use.number):
                with suppress(TaskCancelledError, RuntimeError):  # no worker is left, or a fork
                    use.report()


def note_postponed_request(held: HeldTask) -> None:
    """Count a request that a budget has refused, and that ends its step, as rejected."""
    for use in enclosing_blocks(held).values():
        use.requests, use.rejections = use.requests + 1, use.rejections + 1
