"""The replay of a call that the handler has cancelled before, under the default rules."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from typing import Final

from agentnode.errors import ReplayError
from agentnode.interpreter.timers import is_of_asyncio
from agentnode.replay.execution import timeouts
from agentnode.replay.execution.blocking import busy_branches
from agentnode.replay.execution.branches import Branch
from agentnode.replay.execution.order import Turn
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.marks import hints_in, scope_in
from agentnode.replay.journal.slots import Recorded, Slot, address_in

_PATIENCE_S: Final = 1.0  # for a recorded cancellation, on top of the time that it took before
_POLL_S: Final = 0.01


async def expect_cancellation(
    run: Run,
    call: Call,
    slot: Slot,
    branch: Branch | None,
    check_race: Callable[[], Awaitable[None]],
) -> None:
    """Block until the handler cancels the call, as it did before. Return only if it does not, and
    an attempt has failed since: then the call may run."""
    assert slot.failure is not None
    position, entry = slot.failure
    record, may_run = json.loads(entry.outcome), position < run.history.last_failed_attempt
    turn, loop = Turn(), asyncio.get_running_loop()
    overdue: list[asyncio.TimerHandle] = []

    def look_again() -> None:
        turn.is_next = False
        run.order.resume()

    def is_next() -> None:
        timers = {} if branch is None else timeouts.enclosing(branch)
        fired = [timers[name] for name in record["timeouts"] if name in timers]
        if any(map(is_of_asyncio, fired)) and _awaits_earlier_outcome(run, position):
            # At the latest, the timeout fires by itself.
            overdue.append(loop.call_later(_POLL_S * (1 + len(overdue) / 10), look_again))
            return
        for timer in fired:
            if not timeouts.expire(timer, run.branches):
                run.warn_once("deadline", f"{call} {timeouts.REPEATED}")
        if may_run and not fired and not timeouts.has_sleeping_task(run.branches):
            run.order.activity()
            turn.finish()
        elif not timers:
            patience_s = _PATIENCE_S + 1.5 * record["after_ms"] / 1_000
            overdue.append(loop.call_later(patience_s, turn.finish))

    if run.order.is_open:
        turn.blocked = is_next
        run.order.add(turn, position)
        try:
            await turn.wait()
        finally:
            turn.finish()
            for timer in overdue:
                timer.cancel()
            run.order.resume()
    if not may_run:
        await check_race()
        run.break_with(
            ReplayError(
                f"the handler cancelled {call} before, but now waits for it. Keep the"
                " timeout or race around it while old tasks run, or give the call a new key="
            )
        )
    run.history.drop(slot)
    if call.kind is Kind.WAIT:
        run.history.reclaim_signal(slot)
    # The call keeps its place in the order, so it does not wait for this write.
    run.journal.submit(
        [run.raised.dropping([entry.stored_key], attempt_failed=False)], lambda _: None
    )


def _awaits_earlier_outcome(run: Run, position: int) -> bool:
    """Return whether a branch that awaits something else, such as a rate limiter, may still come
    for an outcome that it had before the timeout."""
    if not any(busy_branches(run.branches)):
        return False
    history = run.history
    taken = {(slot.address.kind, slot.key) for slot in history.slots.values() if slot.taken}
    ends = [found for at, found in history.outcomes.items() if at not in taken]
    ends += [one.failure for one in history.failures.values() if one.failure and not one.taken]
    return any(
        one.position < position and not history.is_abandoned(one.position) and _is_outer(one)
        for one in ends
    )


def _is_outer(found: Recorded) -> bool:
    """Return False for the calls inside a step, which its replay skips, and for bookkeeping."""
    address = address_in(found.entry.stored_key)
    if address is None:
        return not found.entry.hint and not scope_in(hints_in(found.entry.marks))
    return not scope_in(address[0].hints)
