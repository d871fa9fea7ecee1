"""The exceptions that the calls of one run have raised, and what follows if one of them escapes.

When a step or a child task fails, the failure is recorded in the task's journal, and the handler
gets an exception. A replay raises it again, so a handler that has caught it takes the same path.
If the exception *escapes*, which means that the handler ends with it, the attempt fails. The next
attempt should then repeat the call instead of replaying its failure. `Raised` remembers which
journal entry each exception stands for, and writes the entries that bring this about. Its terms:

- A *key* names a journal entry, here one that records a failure.
- To *drop* a failure is to append an entry that makes later replays ignore it, so that its call
  runs again. `dropping` builds that entry, and `retry` writes it when an attempt fails.
- The handler has *acted on* a failed child if it answered the failure, as with a refund in an
  `except` block. That child must stay failed. Any other child whose failure escapes may be retried
  together with its parent.

`agentnode.replay.strict.rules.failures` chooses the failures to drop."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, Final, NamedTuple

from agentnode.base.held import HeldTask
from agentnode.base.outcome import Outcome, Unhandled
from agentnode.base.ports import JournalState, JournalWrite
from agentnode.replay.journal import exceptions
from agentnode.replay.journal.history import drop_entry
from agentnode.replay.journal.slots import Note, Slot
from agentnode.replay.journal.store import Journal

_CHILD_RUNS_AGAIN: Final = Unhandled("a child that had failed runs again", delay_ms=1)
_FAILURE: Final = re.compile(r"child (\S+) outcome \d+ \(failed\)\x1f")


def child_in(key: str) -> str:
    """Return the ID of the child whose failure is stored under a key, or ""."""
    found = _FAILURE.match(key)
    return found[1] if found else ""


class _Raised(NamedTuple):
    error: BaseException  # keeps its ID in use
    key: str  # of its entry


class Raised:
    """Maps exceptions to the journal entries that they stand for. `child_retries` has a function
    for each failed child, by its ID, which returns whether that child runs again after all.

    `acted_on` has the children whose failures the handler has answered with an action or decision,
    such as a refund. That stays true, so a retry of the task must not run them again."""

    def __init__(self, held: HeldTask, journal: Journal) -> None:
        self._held, self._journal = held, journal
        self.escaped: BaseException | None = None  # the handler has ended with it
        self._by_id: dict[int, _Raised] = {}
        self.acted_on: set[str] = set()
        self.child_retries: dict[str, Callable[[], Awaitable[bool]]] = {}

    def __contains__(self, error: BaseException) -> bool:
        return id(error) in self._by_id

    def add(self, slot: Slot, error: BaseException) -> None:
        """Remember which entry an exception stands for, in case it escapes the handler."""
        if slot.failure is not None:
            self._by_id[id(error)] = _Raised(error, slot.failure.entry.stored_key)

    def clear(self) -> None:
        """Free the exceptions, and what they refer to."""
        self.escaped = None
        self._by_id.clear()
        self.child_retries.clear()

    def keys_in(self, error: BaseException) -> list[str]:
        """Return the keys of the recorded failures that an exception stems from."""
        raised = (self._by_id.get(id(one)) for one in exceptions.chain_of(error))
        return [one.key for one in raised if one is not None]

    @property
    def attempt(self) -> int:
        """The number of the attempt, not counting those that ended with a lost lease."""
        return self._held.claim.attempt - self._held.claim.lost_leases

    def failure(self, slot: Slot, note: Note, content: dict[str, Any]) -> JournalWrite:
        """Return the item that records a failure or a cancellation."""
        key = slot.address.key(note, self._held.claim.fencing_token)
        data = json.dumps({**content, "attempt": self.attempt}).encode()
        return JournalWrite(JournalState.STEP, key, data)

    def dropping(self, keys: list[str], *, attempt_failed: bool) -> JournalWrite:
        """Return the item that drops failures: see `drop_entry`."""
        token, acted_on = self._held.claim.fencing_token, sorted(self.acted_on)
        entry = drop_entry(keys, attempt_failed=attempt_failed, token=token, acted_on=acted_on)
        return JournalWrite(JournalState.STEP, *entry)

    async def retry(self, keys: list[str], outcome: Outcome) -> Outcome:
        """Have the next attempt repeat the failures under these keys, and return the outcome."""
        try:
            await self._journal.write_in_order(self.dropping(keys, attempt_failed=True))
        except Exception:  # the failure of the attempt must still be reported
            return outcome
        if self._held.has_failed and await self._retry_children():
            self._held.has_failed = False
            return _CHILD_RUNS_AGAIN
        return outcome

    async def _retry_children(self) -> bool:
        """Return whether the handler has failed because of a child that runs again after all."""
        retried = False
        for child in [child_in(one.key) for one in self._causes(self.escaped)]:
            if child not in self.acted_on and (retry := self.child_retries.pop(child, None)):
                with contextlib.suppress(Exception):  # the attempt then fails as usual
                    retried |= await retry()
        return retried

    def _causes(self, error: BaseException | None) -> Iterator[_Raised]:
        """Yield the recorded failures that an exception stems from. Unlike `keys_in`, this leaves
        out their own contexts, because the handler made those calls in order to handle them."""
        seen, todo = set[int](), [error]
        while todo:
            one = todo.pop()
            if one is None or id(one) in seen:
                continue
            seen.add(id(one))
            if (raised := self._by_id.get(id(one))) is not None:
                yield raised
            else:
                todo += [one.__cause__, one.__context__]
                todo += one.exceptions if isinstance(one, BaseExceptionGroup) else ()
