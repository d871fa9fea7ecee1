"""The definition of a check, and steps that several checks share."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from chaos.conformance.ledger import Report
from chaos.conformance.trial import HOUR_MS, InconclusiveError, Trial

Body = Callable[[Trial], Awaitable[None]]
_TRIES_TO_LOSE_A_REPLY = 5


@dataclass(frozen=True, slots=True)
class Check:
    """One scenario. `rule` states what it requires, and `section` is the anchor of that rule in the
    worker contract."""

    name: str
    part: str
    section: str
    rule: str
    short_lease: bool
    run: Body


def check(
    part: str, section: str, rule: str, *, short_lease: bool = False
) -> Callable[[Body], Check]:
    """Turn a function into a check with the function's name."""

    def define(run: Body) -> Check:
        return Check(run.__name__.replace("_", "-"), part, section, rule, short_lease, run)

    return define


async def continue_without_lease(trial: Trial, report: Report) -> None:
    """Let a handler continue after a loss of its lease that its worker cannot know of yet. Fail if
    the handler reports again."""
    with trial.worker.partitioned():
        await trial.revoke(report, delay_ms=HOUR_MS)
        await trial.deliver(report)
    await trial.still_serves(of="while the handler that has lost its lease does nothing more")


async def lose_a_reply(scenario: Callable[[float], Awaitable[bool]]) -> None:
    """Run a scenario until it returns that the intended reply was lost. A worker that happens to
    wait for an earlier reply never sends the intended request. The scenario gets the time in
    seconds that it may wait for that request."""
    for number in range(_TRIES_TO_LOSE_A_REPLY):
        if await scenario(0.5 * 2**number):
            return
    raise InconclusiveError("the worker did not send its request while replies were withheld")


async def happens_within(seconds: float, holds: Callable[[], Awaitable[bool]]) -> bool:
    deadline = time.monotonic() + seconds
    while not await holds():
        if time.monotonic() > deadline:
            return False
        await asyncio.sleep(0.01)
    return True
