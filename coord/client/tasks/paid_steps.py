"""The paid steps that a rerun or a retry from a step would repeat, for their previews."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from coord.client.history.costs import ModelCall, price_of
from coord.client.journal_types import JournalEntry, JournalState, RunChange
from coord.client.runs.entries import call_name
from coord.client.transport.errors import CoordError

if TYPE_CHECKING:
    from coord.client.client import Client

_CONCURRENT_READS: Final = 8
_TIMEOUT_MS: Final = 2_000
_MAX_CALLS: Final = 10_000  # the newest ones of a task, which are those that a rerun repeats
_MAX_SHOWN: Final = 10
_FLAGS: Final = 6  # the position in an entry's marks: see `agentnode.replay.journal.marks`
_PAID: Final = "p"


class PaidStep(NamedTuple):
    """A discarded step and its model calls. It has none if only its journal entry says that it has
    charged something."""

    entry: JournalEntry
    calls: Sequence[ModelCall]


Payments = Mapping[str, Sequence[PaidStep]]
"""The paid steps of several tasks by their IDs, without those whose history could not be read."""


async def find_paid_steps(client: Client, changes: Sequence[RunChange]) -> Payments:
    """Look up what the discarded steps have cost. A busy history must not prevent a recovery, so
    this gives up at the first error."""
    found: dict[str, Sequence[PaidStep]] = {one.task_id: () for one in changes if not _steps(one)}
    left = [one for one in reversed(changes) if one.task_id not in found]

    async def read() -> None:
        while left:
            change = left.pop()
            try:
                calls = await client.history.model_calls(
                    change.task_id, kind="task", limit=_MAX_CALLS, timeout_ms=_TIMEOUT_MS
                )
            except CoordError:
                left.clear()
                return
            found[change.task_id] = _paid(change, calls)

    await asyncio.gather(*[read() for _ in range(min(len(left), _CONCURRENT_READS))])
    return found


async def paid_notice(client: Client, change: RunChange) -> str:
    """Return `paid_text` for one task."""
    return paid_text([change], await find_paid_steps(client, [change]))


def paid_text(changes: Sequence[RunChange], payments: Payments) -> str:
    """Say which paid steps these tasks would repeat together, or return ""."""
    if any(one.task_id not in payments for one in changes):
        return "paid steps may run again: the history did not answer, so their cost is unknown"
    steps = [step for one in changes for step in payments[one.task_id]]
    by_name = defaultdict[str, list[PaidStep]](list)
    for step in steps:
        by_name[call_name(step.entry)].append(step)
    parts = []
    for name, same in by_name.items():
        numbers = sorted({one.entry.number for one in same})
        price = f", {_price(same)}" if len(by_name) > 1 and _price(same) else ""
        parts.append(f"{name} ({'entries' if numbers[1:] else 'entry'} {_some(numbers)}{price})")
    return f"{_sum(steps)}: {_some(parts)}" if steps else ""


def paid_total(groups: Sequence[Sequence[RunChange]], payments: Payments) -> str:
    """Add up the `paid_text` of several groups. Return "" unless that says more than they do."""
    is_known = all(one.task_id in payments for group in groups for one in group)
    if not is_known or sum(any(payments[one.task_id] for one in group) for group in groups) < 2:
        return ""
    return f"in total, {_sum([step for steps in payments.values() for step in steps])}"


def paid_json(change: RunChange, payments: Payments | None) -> dict[str, Any]:
    """Return what to add to a change for programs. In that, None stands for an unknown value."""
    if payments is None:
        return {}

    def shown(step: PaidStep) -> dict[str, Any]:
        prices = [one.usd for one in step.calls if one.usd is not None]
        usd = round(sum(prices), 9) if 0 < len(prices) == len(step.calls) else None
        return {"number": step.entry.number, "key": step.entry.key, "usd": usd}

    steps = payments.get(change.task_id)
    return {"paid": None if steps is None else [shown(one) for one in steps]}


def _steps(change: RunChange) -> list[JournalEntry]:
    return [one for one in change.discards if one.state is JournalState.STEP and not one.signal]


def _paid(change: RunChange, calls: Iterable[ModelCall]) -> list[PaidStep]:
    by_step = defaultdict[tuple[int, str], list[ModelCall]](list)
    for call in calls:
        by_step[call.fencing_token, call.step].append(call)
    found = []
    for entry in _steps(change):
        key = entry.key.removesuffix(" (failed)").removesuffix(" (cancelled)")
        flags = entry.marks.split(".")[_FLAGS : _FLAGS + 1]
        if (own := by_step.pop((entry.fencing_token, key), [])) or _PAID in "".join(flags):
            found.append(PaidStep(entry, own))
    return found


def _sum(steps: Sequence[PaidStep]) -> str:
    what = f"{len(steps):,} paid steps run again" if steps[1:] else "1 paid step runs again"
    return f"{what}, after costing {price}" if (price := _price(steps)) else what


def _price(steps: Sequence[PaidStep]) -> str:
    """Return "" if no call has a price."""
    calls = [call for step in steps for call in step.calls]
    if all(one.usd is None for one in calls):
        return ""
    return price_of(calls) if all(one.calls for one in steps) else f"at least {price_of(calls)}"


def _some(items: Sequence[object]) -> str:
    more = f" and {len(items) - _MAX_SHOWN:,} more" if len(items) > _MAX_SHOWN else ""
    return ", ".join(map(str, items[:_MAX_SHOWN])) + more
