"""The earlier turns of a task that restarts, such as a mailbox agent, for an export."""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Sequence
from typing import Final

from coord.client.history.history import History
from coord.client.history.types import RunAttempt, RunDetails
from coord.client.history.window import read_turn
from coord.client.transport.errors import NotFoundError

_MAX_LEASES: Final = 1_000  # the history returns no more for one task
_READS: Final = 3


def restarts_in(leases: Sequence[RunAttempt]) -> list[int]:
    """Return the fencing tokens of the leases that ended a turn, newest first."""
    return [one.fencing_token for one in reversed(leases) if one.outcome == "completed"]


async def earlier_turns(
    history: History, task_id: str, leases: Sequence[RunAttempt], skipped: Counter[str]
) -> AsyncIterator[RunDetails]:
    """Yield the turns that these leases ended, newest first, and count the missing ones by reason.
    `leases` must omit the one that completed the task."""
    wanted = current = restarts_in(leases)
    if wanted and len(leases) >= _MAX_LEASES - 1:
        skipped[f"the turns before a task's last {_MAX_LEASES:,} attempts cannot be read"] += 1
    for token in wanted:
        found, reason = None, "the task changed while its turn was being read"
        for _ in range(_READS):
            if token not in current:
                break
            try:
                found = await read_turn(history, task_id, current.index(token) + 1, token)
            except NotFoundError:
                reason = "the turn recorded no inputs, or has expired"
                break
            if found is not None:
                break
            current = restarts_in(await history.attempts(task_id))  # another turn has ended
        if found is None:
            skipped[reason] += 1
        else:
            yield found
