"""The journals of a cluster in memory, as far as a worker can tell."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from agentnode.base.ports import (
    ClaimedTask,
    CoordError,
    DefiniteError,
    Handover,
    JournalEntry,
    JournalResult,
    JournalState,
    JournalWrite,
)
from coord.common.journal_keys import split_key

STEP, BEGUN = JournalState.STEP, JournalState.EFFECT_BEGUN
DONE, NOT_DONE = JournalState.EFFECT_DONE, JournalState.EFFECT_NOT_DONE


class FakeJournal:
    """`Client.journal`. `refusal` returns why a token does not hold a task.

    `tail`: so many entries come with a claim."""

    def __init__(self, refusal: Callable[[str, int], DefiniteError | None]) -> None:
        self.entries: dict[str, list[JournalEntry]] = {}
        self.fail_next: list[CoordError] = []
        self.before_answer: Callable[[], object] | None = None
        self.tail = 1_000
        self.pages_read = 0
        self._refusal = refusal

    def handover(self, claim: ClaimedTask) -> Handover | None:
        """What the next holder after this claim is given."""
        if not claim.fencing_token:
            return None
        entries = self.entries.get(claim.task_id, [])
        begin = max(0, len(entries) - self.tail)
        return Handover("w", claim.attempt, "lost", 1, len(entries), tuple(entries[begin:]), ())

    def states(self, task_id: str) -> dict[str, JournalState]:
        """The states of the entries that have plain keys, which leaves out notes."""
        entries = self.entries.get(task_id, [])
        return {entry.key: entry.state for entry in entries if not entry.hint}

    async def write(self, task: ClaimedTask, items: list[JournalWrite]) -> list[JournalResult]:
        return [JournalResult(await self._write(task, one), None) for one in items]

    async def read(
        self, task_id: str, *, fencing_token: int, after: int, limit: int, omit_outcomes: bool
    ) -> list[JournalEntry]:
        await asyncio.sleep(0)
        self.pages_read += 1
        return self.entries[task_id][after : after + 2]  # no more fit in one answer

    async def _write(self, task: ClaimedTask, item: JournalWrite) -> JournalEntry | None:
        state, outcome = item.state, item.outcome
        await asyncio.sleep(0)
        entries = self.entries.setdefault(task.task_id, [])
        known = next((one for one in entries if self._is_same(one, item.key, state)), None)
        refusal = self._refuse(task, known, state)
        if refusal is not None:
            raise refusal
        if known is None or self._changes(known, state, item.repeatable):
            number = len(entries) + 1 if known is None else known.number
            own = (task.fencing_token, task.attempt, "w", 1)
            key, hint = split_key(item.key)
            entry = JournalEntry(number, state, key, outcome, len(outcome), *own, hint=hint)
            marks = item.marks or ("" if known is None else known.marks)
            entries[number - 1 : number] = [entry._replace(marks=marks)]
            known = None
        if self.before_answer is not None:
            self.before_answer()
        if self.fail_next:
            raise self.fail_next.pop(0)
        return known

    def _refuse(
        self, task: ClaimedTask, known: JournalEntry | None, state: JournalState
    ) -> DefiniteError | None:
        if state in (STEP, BEGUN):
            return self._refusal(task.task_id, task.fencing_token)
        if known is None or known.fencing_token != task.fencing_token:
            return DefiniteError("somebody else has begun it", "STALE_FENCING_TOKEN")
        return None

    @staticmethod
    def _is_same(entry: JournalEntry, key: str, state: JournalState) -> bool:
        return entry.stored_key == key and (entry.state is STEP) == (state is STEP)

    @staticmethod
    def _changes(known: JournalEntry, state: JournalState, repeatable: bool) -> bool:
        if state is BEGUN:
            return known.state is NOT_DONE or (repeatable and known.state is BEGUN)
        return state is not STEP and known.state is BEGUN
