"""Named limits shared by tasks: slots, rates, budgets and circuit breakers."""

from __future__ import annotations

import builtins
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import asdict, is_dataclass
from typing import Final

from coord.client.context import ClientContext
from coord.client.deployments import declarer
from coord.client.durations import Duration, to_ms
from coord.client.paging import Pager
from coord.client.scheduling_types import Breaker, Charges, LimitBudget, LimitInfo, LimitKey, Rate
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import NotFoundError
from coord.client.transport.stale import Stale
from coord.client.types import ClaimedTask
from coord.pb import common_pb2
from coord.pb import scheduling_pb2 as pb

_SERVICE = "/coord.v1.Scheduling/"
SET_LIMIT = ClientMethod(_SERVICE + "SetLimit", pb.SetLimitRequest, pb.SetLimitResponse)
SET_KEY_BUDGET = ClientMethod(
    _SERVICE + "SetKeyBudget", pb.SetKeyBudgetRequest, pb.SetKeyBudgetResponse
)
DELETE_LIMIT = ClientMethod(_SERVICE + "DeleteLimit", pb.DeleteLimitRequest, pb.DeleteLimitResponse)
PAUSE_LIMIT = ClientMethod(_SERVICE + "PauseLimit", pb.PauseLimitRequest, pb.PauseLimitResponse)
LIST_LIMITS = ClientMethod(
    _SERVICE + "ListLimits", pb.ListLimitsRequest, pb.ListLimitsResponse, bulky=True
)
TAKE_LIMIT = ClientMethod(_SERVICE + "TakeLimit", pb.TakeLimitRequest, pb.TakeLimitResponse)
LIST_KEYS = ClientMethod(
    _SERVICE + "ListLimitKeys", pb.ListLimitKeysRequest, pb.ListLimitKeysResponse, bulky=True
)
CHARGE = ClientMethod(_SERVICE + "Charge", pb.ChargeRequest, pb.ChargeResponse)
RETURN_LIMIT = ClientMethod(_SERVICE + "ReturnLimit", pb.ReturnLimitRequest, pb.ReturnLimitResponse)

_OUTCOMES: Final = {
    None: pb.USE_OUTCOME_NONE,
    True: pb.USE_OUTCOME_SUCCESS,
    False: pb.USE_OUTCOME_FAULT,
}
_BURST_MS: Final = 100
LONGEST_PAUSE_MS: Final = 366 * 86_400_000

_from_code: ContextVar[pb.LimitDeclarer | None] = ContextVar("from_code", default=None)


@contextmanager
def from_code(queue: str, *, is_restart: bool) -> Iterator[None]:
    """For the SDK: the block sets declared rates and budgets. See coord.v1.LimitDeclarer."""
    token = _from_code.set(pb.LimitDeclarer(queue=queue, is_restart=is_restart))
    try:
        yield
    finally:
        _from_code.reset(token)


def default_burst(rate: Rate) -> int:
    """Return the burst that the cluster gives a rate that names none: see `Rate`."""
    return max(1, rate.count * _BURST_MS // max(1, rate.period_ms))


class Limits:
    """Manage named limits, which apply across all queues. A task that names a limit, as in
    `limits={"openai": 1}`, starts only when every part of that limit has capacity for it."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core

    async def set(
        self,
        name: str,
        *,
        slots: int | None = None,
        rate: Rate | None = None,
        budget: LimitBudget | None = None,
        breaker: Breaker | None = None,
        by: str = "",
        timeout_ms: Duration | None = None,
    ) -> None:
        """Create or replace a limit. Parts that you omit are removed, but current usage and
        spending stay counted. `slots` caps concurrent use. A budget cannot be combined with slots
        or a rate. A rate or budget that differs from the one in the code overrides it, until you
        set that one again.

        `by` names a task label. The limit then applies separately to each value of that label,
        called a key: `slots=1, by="user"` runs one task per user at a time. Tasks without the label
        share one key.
        """
        parts = ("rate", rate, Rate), ("budget", budget, LimitBudget), ("breaker", breaker, Breaker)
        for part, given, kind in parts:
            if given is not None and not is_dataclass(given):
                actual = f"{type(given).__module__.partition('.')[0]}.{type(given).__name__}"
                raise TypeError(
                    f"{part} must be a coord.client.{kind.__name__}, "
                    f"not {actual.removeprefix('builtins.')}"
                )

        def build(header: common_pb2.RequestHeader) -> pb.SetLimitRequest:
            return pb.SetLimitRequest(
                header=header,
                name=name,
                slots=slots,
                rate=None if rate is None else pb.Rate(**asdict(rate)),
                budget=None if budget is None else budget_message(budget),
                breaker=None if breaker is None else pb.Breaker(**asdict(breaker)),
                by=by,
                version=declarer(),
                declarer=_from_code.get(),
            )

        await self._core.write(SET_LIMIT, build, timeout_ms)

    async def set_key_budget(
        self, name: str, key: str, amount: int | None, *, timeout_ms: Duration | None = None
    ) -> None:
        """Give one key of a budget its own amount per period. 0 blocks the key, and None restores
        the limit's amount. Spending stays counted. Raises NotFoundError if the limit does not
        exist, and InvalidArgumentError if it lacks a budget or a `by` label."""
        if not isinstance(key, str):  # None would select the tasks without the label
            raise TypeError(f"key must be a string, not {type(key).__name__}")
        if amount is not None and not isinstance(amount, int):
            raise TypeError(f"amount must be an integer or None, not {type(amount).__name__}")
        if amount is not None and amount < 0:
            raise ValueError(f"amount must be 0 or more, not {amount}")

        def build(header: common_pb2.RequestHeader) -> pb.SetKeyBudgetRequest:
            return pb.SetKeyBudgetRequest(header=header, name=name, key=key, amount=amount)

        await self._core.write(SET_KEY_BUDGET, build, timeout_ms)

    async def delete(self, name: str, *, timeout_ms: Duration | None = None) -> None:
        """Delete a limit, which unblocks the tasks that name it. Raises NotFoundError
        (LIMIT_NOT_FOUND) if it does not exist."""

        def build(header: common_pb2.RequestHeader) -> pb.DeleteLimitRequest:
            return pb.DeleteLimitRequest(header=header, name=name)

        await self._core.write(DELETE_LIMIT, build, timeout_ms)

    async def pause(
        self,
        name: str,
        for_ms: Duration | None = None,
        *,
        key: str | None = None,
        timeout_ms: Duration | None = None,
    ) -> None:
        """Pause a limit for `for_ms`, or until `resume` is called, for at most 366 days. Running
        tasks are not affected. With `key`, pause only that key. Raises NotFoundError if the limit
        does not exist."""
        for_ms = to_ms(for_ms)
        if for_ms is not None and for_ms < 1:
            raise ValueError(f"for_ms must be 1 or more, not {for_ms}")
        await self._pause(name, LONGEST_PAUSE_MS if for_ms is None else for_ms, key, timeout_ms)

    async def resume(
        self, name: str, *, key: str | None = None, timeout_ms: Duration | None = None
    ) -> None:
        """Resume a paused limit, or one paused `key`. The limit and its keys are paused and resumed
        independently. Raises NotFoundError if the limit does not exist."""
        await self._pause(name, 0, key, timeout_ms)

    async def take(
        self,
        task: ClaimedTask,
        name: str,
        cost: int = 1,
        *,
        use: int = 0,
        wait_ms: Duration = 0,
        for_request: bool = False,
        itemized: bool = False,
        expected_cost: int = 0,
        timeout_ms: Duration | None = None,
    ) -> bool:
        """Acquire `cost` units of a limit for a task that you hold, waiting up to `wait_ms`.
        Returns whether they were acquired. They are released by `give_back`, or when the task's
        lease ends.

        `use` is a number that you choose to distinguish a task's concurrent uses of the same limit.
        Repeating a call with the same number acquires nothing more. Raises NotFoundError
        (LIMIT_NOT_FOUND) if the limit does not exist.

        With `for_request`, ask a budget to admit a model request that costs at most `cost`. A soft
        one admits it immediately, and one that is not hard reserves `expected_cost` if that is set.
        With `expected_cost`, the budget must exist. `charge` the real cost before `give_back`.

        If the lease ends first, a budget is charged `cost` unless the task has ever charged it.
        With `itemized`, it is charged unless the `paid_uses` of a report list this use.
        """
        wait_ms = to_ms(wait_ms)

        def build(header: common_pb2.RequestHeader) -> pb.TakeLimitRequest:
            return pb.TakeLimitRequest(
                header=header,
                task_id=task.task_id,
                fencing_token=task.fencing_token,
                name=name,
                use=use,
                cost=cost,
                wait_ms=wait_ms,
                for_request=for_request,
                itemized=itemized,
                expected_cost=expected_cost,
            )

        deadline = self._core.deadline(timeout_ms, wait_ms=wait_ms)
        reply = await self._core.writer.write(TAKE_LIMIT, build, deadline, wait_ms=wait_ms)
        return reply.taken

    async def give_back(
        self,
        task: ClaimedTask,
        name: str,
        *,
        use: int = 0,
        succeeded: bool | None = None,
        charge: int | None = None,
        timeout_ms: Duration | None = None,
    ) -> None:
        """Release what `take` acquired. `succeeded` reports the outcome to the limit's circuit
        breaker: True is a success, False a failure, and None is not counted. `charge` is the amount
        spent from a budget, if it differs from the cost."""

        def build(header: common_pb2.RequestHeader) -> pb.ReturnLimitRequest:
            return pb.ReturnLimitRequest(
                header=header,
                task_id=task.task_id,
                fencing_token=task.fencing_token,
                name=name,
                use=use,
                outcome=_OUTCOMES[succeeded],
                charge=charge,
            )

        await self._core.write(RETURN_LIMIT, build, timeout_ms)

    async def charge(
        self, task: ClaimedTask, charges: Charges, *, timeout_ms: Duration | None = None
    ) -> tuple[str, ...]:
        """Report what a task spent under a lease, even if that lease has ended. `agentnode` calls
        this for `ctx.charge`. Repeating a report does not charge twice. Returns the names that were
        ignored because no budget or tenant account applies."""

        def build(header: common_pb2.RequestHeader) -> pb.ChargeRequest:
            return pb.ChargeRequest(
                header=header,
                task_id=task.task_id,
                fencing_token=task.fencing_token,
                charges=charges_message(charges),
            )

        return tuple((await self._core.write(CHARGE, build, timeout_ms)).uncounted)

    async def list(
        self, *, stale: Stale | None = None, timeout_ms: Duration | None = None
    ) -> builtins.list[LimitInfo]:
        """Return all limits, sorted by name."""
        request = pb.ListLimitsRequest()
        pager = Pager(self._core, timeout_ms, stale=stale)
        return await pager.collect(LIST_LIMITS, request, "limits", _limit, after_name="name")

    async def get(
        self, name: str, *, stale: Stale | None = None, timeout_ms: Duration | None = None
    ) -> LimitInfo:
        """Return a limit. Raises NotFoundError (LIMIT_NOT_FOUND) if it does not exist."""
        request = pb.ListLimitsRequest(name=name)
        reply = await self._core.read(LIST_LIMITS, request, timeout_ms, stale=stale)
        for info in reply.limits:
            if info.name == name:
                return _limit(info)
        raise NotFoundError(f"limit {name!r} not found", "LIMIT_NOT_FOUND")

    async def keys(
        self,
        name: str,
        *,
        most: int | None = None,
        after: str | None = None,
        blocked: bool = False,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[LimitKey]:
        """Return up to `most` keys of a limit in order, starting after the key `after`. Only keys
        that are in use or have recorded state are listed; all others have their full capacity.
        With `blocked`, return only the keys that are blocked."""
        request = pb.ListLimitKeysRequest(name=name, after_key=after, blocked=blocked)
        pager, found = Pager(self._core, timeout_ms, most, stale), builtins.list[LimitKey]()
        async for reply in pager.pages(LIST_KEYS, request, "keys", after_key="key"):
            found += map(_key, reply.keys)
        return found

    async def get_key(
        self, name: str, key: str, *, stale: Stale | None = None, timeout_ms: Duration | None = None
    ) -> LimitKey:
        """Return the state of one key of a limit, even if the key has never been used."""
        request = pb.ListLimitKeysRequest(name=name, key=key)
        reply = await self._core.read(LIST_KEYS, request, timeout_ms, stale=stale)
        return _key(reply.keys[0])

    async def _pause(
        self, name: str, for_ms: int, key: str | None, timeout_ms: Duration | None
    ) -> None:
        def build(header: common_pb2.RequestHeader) -> pb.PauseLimitRequest:
            return pb.PauseLimitRequest(header=header, name=name, for_ms=for_ms, key=key)

        await self._core.write(PAUSE_LIMIT, build, timeout_ms)


def _limit(info: pb.LimitInfo) -> LimitInfo:
    rate, one = info.rate, info.breaker
    return LimitInfo(
        name=info.name,
        slots=info.slots if info.HasField("slots") else None,
        in_use=info.in_use,
        rate=Rate(rate.count, rate.period_ms, rate.burst) if info.HasField("rate") else None,
        budget=_budget(info.budget) if info.HasField("budget") else None,
        spent=info.spent,
        breaker=Breaker(one.failures_permille, one.min_calls, one.open_ms, one.window_ms)
        if info.HasField("breaker")
        else None,
        breaker_state=info.breaker_state,
        paused_ms=info.paused_ms,
        opens_in_ms=info.opens_in_ms,
        by=info.by,
        keys_in_use=info.keys_in_use,
        changing=info.changing,
        origin=info.origin,
        resets_at_unix_ms=info.resets_at_unix_ms,
    )


def _budget(m: pb.Budget) -> LimitBudget:
    hard = None if m.checked else m.hard
    return LimitBudget(
        m.amount, m.period_ms, per="month" if m.monthly else "", timezone=m.time_zone, hard=hard
    )


def budget_message(budget: LimitBudget) -> pb.Budget:
    """Return a budget as a message."""
    return pb.Budget(
        amount=budget.amount,
        period_ms=budget.period_ms,
        monthly=budget.per == "month",
        time_zone=budget.timezone,
        hard=bool(budget.hard),
        checked=budget.hard is None,
    )


def _key(info: pb.LimitKeyInfo) -> LimitKey:
    return LimitKey(
        info.key,
        info.in_use,
        info.spent,
        info.breaker_state,
        info.paused_ms,
        info.opens_in_ms,
        info.budget if info.HasField("budget") else None,
        info.overridden,
        info.blocked,
        info.resets_at_unix_ms,
    )


def charges_message(charges: Charges) -> pb.Charges:
    """Return a report of charges as a message."""
    return pb.Charges(
        new=charges.new,
        replayed=charges.replayed,
        calls=charges.calls,
        paid_uses=charges.paid_uses,
        paid_uses_version=charges.paid_uses_version,
    )
