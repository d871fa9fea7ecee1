"""Effects of a task on the outside world.

An effect is announced in the journal before it can happen, and its outcome is recorded afterwards.
If an earlier holder announced it and recorded no outcome, it may or may not have happened, and the
caller gets an error that says so."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Awaitable, Callable

from agentnode.base.held import HeldTask
from agentnode.base.ports import CoordError, JournalEntry, JournalState, JournalWrite, KvApi
from agentnode.errors import PermanentError, UnfinishedSideEffectError
from agentnode.replay.journal import legacy_effects as ledger
from agentnode.replay.journal.call import Call
from agentnode.replay.journal.history import History
from agentnode.replay.journal.inputs.recorder import Captured
from agentnode.replay.journal.slots import Note, Slot
from agentnode.replay.journal.store import Journal, Written
from coord.common.records import dataclass

Write = Callable[[JournalWrite], Awaitable[Written]]


@dataclass(frozen=True, slots=True)
class Announced:
    """An effect that may happen now. `writes` counts the journal's writes up to the announcement,
    or is 0 if that reused an earlier entry."""

    call: Call
    writes: int = 0
    input: Captured | None = None


class Effects:
    """The effects of one run. One that an earlier holder has left in the ledger (see
    `legacy_effects`) moves to the journal once its outcome is known."""

    def __init__(
        self, held: HeldTask, journal: Journal, write: Write, history: History, kv: KvApi
    ) -> None:
        claim = self._claim = held.claim
        self._journal = journal
        self._write = write
        self._history = history
        self._ledger = ledger.SideEffectLedger(kv, claim.task_id)
        self._allowed: set[str] = set()  # what this run may have made happen

    def capture(self, call: Call) -> Captured | None:
        """Return the input for `begin`. An effect that begins again keeps its place in the journal,
        so its input must not build on later ones, which a fork may lack."""
        is_repeat = call.identity in self._history.unfinished_effects
        return self._journal.inputs.capture(call, standalone=is_repeat)

    async def begin(
        self, call: Call, given: Captured | None = None, *, repeatable: bool, marks: str = ""
    ) -> bytes | Announced:
        """Announce an effect, or return its outcome if it has happened.

        Raises UnfinishedSideEffectError if the outcome is unknown, unless `repeatable`, and
        TaskCancelledError if another worker has the task."""
        key, begun = call.identity, self._history.unfinished_effects
        announced = Announced(call, 0 if key in begun else self._journal.writes + 1, input=given)
        begun.add(key)
        try:
            data = b"" if given is None else given.stored
            item = JournalWrite(
                JournalState.EFFECT_BEGUN, key, b"", repeatable, None, data, 0, marks
            )
            (_, entry), known = await self._write(item)
        except CoordError as error:
            if error.metadata.get("field") == "hedged":
                raise PermanentError(error.message) from None
            raise
        if entry.state == JournalState.EFFECT_DONE:
            return entry.outcome
        # An announcement that was sent twice is known too, but has not been acted on.
        if known and not self._is_unused(entry):
            when, raised = entry.written_unix_ms, self._history.raised_by(key, entry.fencing_token)
            raise UnfinishedSideEffectError(key, entry.attempt, entry.worker, when, raised)
        is_inherited = self._claim.handover is not None
        if is_inherited and (outcome := await self._move(announced, repeatable)) is not None:
            return outcome
        self._allowed.add(key)
        return announced

    def ending(
        self, announced: Announced, slot: Slot, outcome: bytes, *, may_wait: bool
    ) -> list[JournalWrite]:
        """Return the items that record an outcome. The effect's entry keeps the number of its
        announcement, so a note marks the end if other entries have come in between, or may do so
        while the items wait."""
        end = JournalWrite(JournalState.EFFECT_DONE, slot.key, outcome)
        end = self._journal.inputs.attach(end, announced.input)
        is_next = announced.writes == self._journal.writes and not may_wait
        return [end] if is_next else [self.position(slot), end]

    @staticmethod
    def position(slot: Slot) -> JournalWrite:
        """Return the note that marks when the handler observes the outcome of an effect."""
        key = slot.address.key(Note.ENDED)
        return JournalWrite(JournalState.STEP, key, json.dumps(slot.key).encode())

    async def abandon(self, announced: Announced) -> None:
        """Withdraw the announcement, because the effect certainly did not happen."""
        await self._write(JournalWrite(JournalState.EFFECT_NOT_DONE, announced.call.identity))
        self._allowed.discard(announced.call.identity)

    async def withdraw(self, begun: Awaitable[bytes | Announced]) -> None:
        """Abandon an announcement that is under way, however often the caller is cancelled."""

        async def abandon() -> None:
            with contextlib.suppress(Exception):  # the caller reports its cancellation in any case
                if isinstance(announced := await begun, Announced):
                    await self.abandon(announced)

        task = self._journal.start(abandon())
        while not task.done():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.wait({task})

    def _is_unused(self, entry: JournalEntry) -> bool:
        is_own = entry.fencing_token == self._claim.fencing_token
        return is_own and entry.stored_key not in self._allowed

    async def _move(self, announced: Announced, repeatable: bool) -> bytes | None:
        """Move what the ledger has of an effect to the journal. An unknown outcome stays in the
        ledger unless the effect is repeatable."""
        call, outcome = announced.call, None
        try:
            found = await self._ledger.left(call.identity, repeatable=repeatable)
        except BaseException:
            with contextlib.suppress(CoordError):
                await self.abandon(announced)
            raise
        if isinstance(found, ledger.Recorded):
            outcome = call.encode(found.value)
            await self._write(JournalWrite(JournalState.EFFECT_DONE, call.identity, outcome))
        if found is not None:
            await self._ledger.forget(call.identity)
        return outcome
