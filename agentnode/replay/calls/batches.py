"""The waits of `ctx.receive_batch`.

Each message is an ordinary wait, and one that times out ends the burst. So the journal alone
decides what a replay collects, whatever the durations are by then. Collected messages stay in
`History.collected` until the handler gets them. If the call is cancelled, the next receive finds
them there, or they return to the mailbox."""

from __future__ import annotations

import json
import math
from collections.abc import Callable
from itertools import count
from typing import Final, NamedTuple

from agentnode.base.durations import Duration, to_ms
from agentnode.base.ports import JournalEntry, JournalState
from agentnode.errors import check_retry_ms
from agentnode.replay.calls.coroutines import DurableCall
from agentnode.replay.calls.events import WaitOptions
from agentnode.replay.execution.branches import Origin
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.call import wait_of
from coord.common import clock

# Replays depend on these, so they must not change.
MAX_MESSAGES: Final = 1_000
_ENOUGH_BYTES: Final = 8 << 20


class Burst(NamedTuple):
    """When a burst of messages ends."""

    quiet_ms: int
    max_wait_ms: float


def burst_of(quiet_ms: Duration, max_wait_ms: Duration | None) -> Burst:
    """Validate the arguments of `ctx.receive_batch`."""
    most = math.inf if max_wait_ms is None else check_retry_ms("max_wait_ms", to_ms(max_wait_ms))
    return Burst(check_retry_ms("quiet_ms", to_ms(quiet_ms)), most)


async def collect(
    run: Run,
    origin: Origin,
    signal: str,
    burst: Burst,
    options: WaitOptions,
    is_valid: Callable[[JournalEntry], bool],
) -> list[JournalEntry] | None:
    """Return the messages of a burst, up to the first that the handler cannot have. That one stays
    collected, so the list may be empty. Return None if no message arrives in time."""
    entries, key = run.history.collected.setdefault(signal, []), options.get("key")
    for number in count():
        if len(entries) == 1 and not is_valid(entries[0]):
            return []
        size = sum([len(one.outcome) + len(one.detail) for one in entries])
        if len(entries) >= MAX_MESSAGES or size >= _ENOUGH_BYTES:
            break
        is_first, own = not entries, options.copy()
        if entries:
            own["timeout_ms"] = _left_ms(run, burst, entries)
        call = wait_of((signal,), f"{key}:{number}" if key and number else key)
        entry = await DurableCall(run, call, origin).wait((signal,), own)
        if entry.state is not JournalState.TIMED_OUT:
            if not key or entry not in entries:  # a cancelled call may have had the same key
                entries.append(entry)
        elif entries:
            break
        elif is_first:  # otherwise, a concurrent receive has taken them
            return None
    batch = []
    while entries and entries[0].stored_key not in run.history.returned and is_valid(entries[0]):
        run.observed.add(entries[0].stored_key)
        batch.append(entries.pop(0))
    return batch


def _left_ms(run: Run, burst: Burst, entries: list[JournalEntry]) -> int:
    """Both periods count from the time of sending. A wait of 0 still takes an unread message."""
    now_ms = run.held.claim.claimed_unix_ms + (clock.now_s() - run.held.arrived_s) * 1_000

    def age_ms(entry: JournalEntry) -> float:
        sent_ms: int = json.loads(entry.detail or "{}").get("sent_unix_ms", entry.written_unix_ms)
        return max(0, now_ms - sent_ms)

    left_ms = min(burst.quiet_ms - age_ms(entries[-1]), burst.max_wait_ms - age_ms(entries[0]))
    return max(0, round(left_ms))
