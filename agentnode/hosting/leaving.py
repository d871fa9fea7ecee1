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
from coord.client import JournalResult, JournalState, JournalWrite

EFFECT_TIMEOUT_MS: Final = 300_000
_POLL_S: Final = 0.1
_ENDS: Final = (JournalState.EFFECT_DONE, JournalState.EFFECT_NOT_DONE)


class EffectCounter:
    """The journal of one attempt. `unfinished` counts the effects that have no outcome yet."""

    def __init__(self, journal: JournalApi) -> None:
        self._journal, self.read = journal, journal.read
        self._begun: set[str] = set()  # a write may be repeated
        self._ended = 0

    @property
    def unfinished(self) -> int:
        return len(self._begun) - self._ended

    async def write(
        self, task: ClaimedTask, items: Sequence[JournalWrite]
    ) -> Sequence[JournalResult]:
        self._begun.update(one.key for one in items if one.state == JournalState.EFFECT_BEGUN)
        results = await self._journal.write(task, items)
        self._ended += sum(one.state in _ENDS for one in items)
        if self.unfinished <= 0:
            self._begun, self._ended = set(), 0
        return results


async def release_between_effects(attempts: Mapping[HeldTask, EffectCounter], wait_ms: int) -> None:
    """After `wait_ms`, stop each attempt as soon as it has no effect in progress."""
    await asyncio.sleep(wait_ms / 1_000)
    if busy := [held.claim.task_id for held, one in attempts.items() if one.unfinished]:
        notify(f"waiting for a side effect of task {busy[0]} before exiting")
    while attempts:
        for held, one in list(attempts.items()):
            if not one.unfinished:
                held.cancel(CancelReason.DRAIN)
        await asyncio.sleep(_POLL_S)
