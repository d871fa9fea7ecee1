"""The end of a script whose worker still has tasks of other runs.

Another worker can repeat an interrupted step, but not an interrupted `ctx.once`. A script that has
its result therefore leaves soon, but waits for side effects."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final

from agentnode.base.held import CancelReason, HeldTask
from agentnode.base.ports import ClaimedTask, JournalApi
from agentnode.hosting.quiet import notify
from agentnode.replay.journal.call import Kind
from agentnode.replay.journal.slots import Note, address_in, shortened
from coord.client import JournalResult, JournalState, JournalWrite

EFFECT_TIMEOUT_MS: Final = 300_000
_POLL_S: Final = 0.1
_ENDS: Final = (JournalState.EFFECT_DONE, JournalState.EFFECT_NOT_DONE)


class EffectTracker:
    """The journal of one attempt. `unfinished` has the keys of its effects in progress."""

    def __init__(self, journal: JournalApi) -> None:
        self._journal, self.read = journal, journal.read
        self.unfinished: set[str] = set()

    async def write(
        self, task: ClaimedTask, items: Sequence[JournalWrite]
    ) -> Sequence[JournalResult]:
        self.unfinished.update(one.key for one in items if one.state == JournalState.EFFECT_BEGUN)
        results = await self._journal.write(task, items)
        for item, (known, _) in zip(items, results, strict=True):
            if item.state in _ENDS:
                self.unfinished.discard(item.key)
            elif item.state == JournalState.EFFECT_BEGUN:
                # A repeated write finds its own entry. Any other entry prevents the effect.
                own = item.state, task.fencing_token
                if known is None or (known.state, known.fencing_token) == own:
                    self.unfinished.add(item.key)  # the same request may have ended it before
                else:
                    self.unfinished.discard(item.key)
            elif self.unfinished and (failed := _failed_effect(item.key)) is not None:
                self.unfinished -= {key for key in self.unfinished if shortened(key) == failed}
        return results


def _failed_effect(key: str) -> str | None:
    """Return the identity of the effect whose exception or cancellation an entry records. Its
    announcement stays open in the journal, but no outcome will follow."""
    address, note = address_in(key) or (None, None)
    is_end = note in (Note.FAILED, Note.CANCELLED)
    return address.identity if is_end and address and address.kind is Kind.EFFECT else None


async def release_between_effects(attempts: Mapping[HeldTask, EffectTracker], wait_ms: int) -> None:
    """After `wait_ms`, stop each attempt as soon as it has no effect in progress."""
    await asyncio.sleep(wait_ms / 1_000)
    if busy := [held.claim.task_id for held, one in attempts.items() if one.unfinished]:
        notify(f"waiting for a side effect of task {busy[0]} before exiting")
    while attempts:
        for held, one in list(attempts.items()):
            if not one.unfinished:
                held.cancel(CancelReason.DRAIN)
        await asyncio.sleep(_POLL_S)
