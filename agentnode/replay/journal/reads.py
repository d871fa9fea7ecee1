"""Reads of context attributes, such as labels, that differ between runs with equal arguments.

The cluster does not cache a result that may depend on one. The read is recorded in the journal, so
it still counts when a later attempt replays the step that made it."""

from __future__ import annotations

import contextlib
import re
import threading
from functools import partial
from typing import Final

from agentnode.base.held import HeldTask
from agentnode.base.outcome import Done, Outcome, from_exception, give_up_locks
from agentnode.base.ports import JournalState, JournalWrite
from agentnode.base.services import ContextServices
from agentnode.errors import TaskCancelledError
from agentnode.replay.journal.history import CONTEXT_READ
from agentnode.replay.journal.store import Journal

SKIPPED_EFFECT: Final = (
    "contributes to a cached result, and a cache hit skips it. If every task must perform it,"
    " remove cache_ms or move the effect to an uncached caller. A retry keeps the old cache_ms, so"
    " removing it helps only new runs"
)


class Reads:
    """The reads of one attempt whose result, or whose caller's result, may be cached."""

    def __init__(self, held: HeldTask, services: ContextServices, journal: Journal) -> None:
        self._held, self._services, self._journal = held, services, journal
        self._read: JournalWrite | None = None
        self._baggage: JournalWrite | None = None

    def note(self, attribute: str) -> None:
        """Record the first read. Any thread may call this."""
        if self._read is None:
            self._read = self._record(attribute)

    def note_baggage(self) -> None:
        """Record that middleware has read the baggage. That only limits the result to tasks with
        equal baggage, so other reads still count."""
        if self._baggage is None:
            self._baggage = self._record("baggage")

    def _record(self, attribute: str) -> JournalWrite:
        item = JournalWrite(JournalState.STEP, CONTEXT_READ + attribute, b"null")
        submit = partial(self._journal.submit, [item], lambda _: None)
        if threading.get_ident() == self._services.loop_thread:
            submit()
        else:
            with contextlib.suppress(RuntimeError):  # the worker has ended
                self._services.loop.call_soon_threadsafe(submit)
        return item

    async def confirm(self, outcome: Outcome) -> Outcome:
        """Store the note before the outcome. Handlers often log their task ID, so that counts only
        if it appears in the result."""
        item, claim = self._read, self._held.claim
        if item is None and isinstance(outcome, Done):
            parts = outcome.result, outcome.commit.SerializeToString() if outcome.commit else b""
            if any(re.search(claim.task_id.encode() + rb"(?!\d)", part) for part in parts):
                item = JournalWrite(JournalState.STEP, CONTEXT_READ + "task_id", b"null")
        try:
            if item := item or self._baggage:
                await self._journal.write_in_order(item)
        except (Exception, TaskCancelledError) as error:
            if isinstance(outcome, Done):
                give_up_locks(outcome.locks)
                return from_exception(error, ())
        return outcome
