"""Waits as the handler sees them: a signal of the requested type, or an exception."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, TypeVar

from agentnode.base.ports import JournalEntry
from agentnode.errors import PermanentError
from agentnode.replay.calls.coroutines import DurableCall
from agentnode.replay.calls.events import Event, WaitOptions, duration_of, event_of
from agentnode.replay.calls.generated import read_stably
from agentnode.replay.execution.branches import Origin
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import current_step
from agentnode.replay.execution.unreadable import park_or_raise, was_accepted
from agentnode.replay.journal.call import Call, Kind, wait_of

_T = TypeVar("_T")


async def sleep(run: Run, origin: Origin, options: WaitOptions) -> None:
    """Return when the duration in `options` has passed."""
    call = wait_of((), options.get("key"))._replace(duration_ms=duration_of((), options))
    await DurableCall(run, call, origin).wait((), options)


async def next_value(
    run: Run, origin: Origin, signal: str, returns: Any, options: WaitOptions
) -> Any:
    """Return the value of the signal that ends a wait."""
    return (await next_event(run, origin, (signal,), returns, options)).value


async def next_event(
    run: Run, origin: Origin, signals: Sequence[str], returns: Any, options: WaitOptions
) -> Event:
    """Return the signal that ends a wait."""
    return await next_outcome(run, origin, signals, options, lambda one: event_of(one, returns))


async def next_outcome(
    run: Run,
    origin: Origin,
    signals: Sequence[str],
    options: WaitOptions,
    read: Callable[[JournalEntry], _T],
    on_skip: Callable[[JournalEntry, str], Awaitable[None]] | None = None,
) -> _T:
    """Return what `read` makes of the end of a wait. A value of the wrong type raises
    PermanentError. If that ends the task and an operator retries it, it waits for another one,
    after calling `on_skip` with the entry and the error."""
    key = options.get("key")
    while True:
        if signals and (collected := run.history.collected.get(signals[0])):
            entry = collected.pop(0)
        else:
            entry = await DurableCall(run, wait_of(signals, key), origin).wait(signals, options)
        key = f"{entry.key}:again"
        refusal_of = partial(Call, Kind.STEP, f"{entry.key}:refused", True, Any, internal=True)
        if entry.stored_key in run.history.returned:
            if (Kind.STEP, f"{entry.key}:refused") in run.history.outcomes:
                await DurableCall(run, refusal_of(_refuse, [None]), origin).step()
            continue
        run.observed.add(entry.stored_key)
        try:
            return await read_stably(run, entry.stored_key, entry.outcome, partial(read, entry))
        except PermanentError as error:
            if was_accepted(run, entry):
                await park_or_raise(run, origin, error, entry)
            refusal = refusal_of(_refuse, [error])
        why = await DurableCall(run, refusal, origin).step()
        if on_skip is not None:
            await on_skip(entry, why)


async def has_arrived(run: Run, origin: Origin, signal: str) -> bool:
    """Return whether a signal is waiting. False is recorded as the failure of a step, so it holds
    until it has ended an attempt."""

    async def look() -> None:
        if not run.history.signals.get(signal):
            raise LookupError(f"{signal} has not arrived")

    call = Call(Kind.STEP, f"{signal}:arrived", True, Any, look, [], internal=True)
    try:
        await DurableCall(run, call, origin).step()
    except LookupError:
        return False
    return True


def _refuse(error: PermanentError) -> str:
    """Fail as a step, so that the failure replays until it has ended an attempt."""
    step = current_step()
    if step is None or not step.slot.dropped:
        raise error
    return str(error)
