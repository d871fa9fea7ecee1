"""The exceptions that the calls of one run have raised, and what follows if one of them escapes."""

from __future__ import annotations

import contextlib
import re
import sys
from collections.abc import Awaitable, Callable, Container, Iterator
from typing import Final, NamedTuple

from agentnode.errors import ReplayError
from agentnode.replay.execution.branches import Branches, Origin
from agentnode.replay.journal import exceptions
from agentnode.replay.journal.call import CHILD, Call
from agentnode.replay.journal.history import History
from agentnode.replay.journal.slots import Slot
from coord.client.journal_types import CHILD_FOLLOW_UP

RETRY_CHILD_LEVEL: Final = 10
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

    __slots__ = ("_by_id", "_failed_kinds", "acted_on", "child_retries")

    def __init__(self) -> None:
        self._by_id: dict[int, _Raised] = {}
        self._failed_kinds = set[str]()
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
        self._by_id.clear()
        self.child_retries.clear()

    def keys_in(self, error: BaseException) -> list[str]:
        """Return the keys of the recorded failures that an exception stems from."""
        raised = (self._by_id.get(id(one)) for one in exceptions.chain_of(error))
        return [one.key for one in raised if one is not None]

    def add_child(self, child: str, name: str, retry: Callable[[], Awaitable[bool]]) -> None:
        """Note that the handler has seen a child fail. `name` is that of its task or workflow."""
        self.child_retries[child] = retry
        self._failed_kinds.add(CHILD + name)

    def with_children(self, origin: Origin, branches: Branches) -> Origin:
        """Add the failed children that a call may react to. An `except` or `finally` block has a
        current exception. Other code may know any failure, as from `return_exceptions=True`, unless
        its branch is older than all of them."""
        if not self.child_retries or not (origin.cleanup or branches.running().knows_failures):
            return origin
        error, children = sys.exception(), tuple(self.child_retries)
        if error is not None:
            children = tuple(filter(None, map(child_in, self.keys_in(error))))
        return origin._replace(failed_children=children)

    def note_commitment(self, call: Call, origin: Origin) -> None:
        """Note a commitment of such a call. A wait for a child or a board write undoes nothing, and
        neither does a further child of a fan-out."""
        if CHILD_FOLLOW_UP.match(call.identity) or call.identity.startswith("board."):
            return
        if origin.cleanup or call.identity.partition(":")[0] not in self._failed_kinds:
            self.acted_on.update(origin.failed_children)

    def lost_type(self, escaped: BaseException | None, history: History) -> ReplayError | None:
        """Return an error if a failure that the handler once caught has escaped for lack of its
        class. Dropping it would make the step run again, with another outcome."""
        raised = self._by_id.get(id(escaped))
        slot = None if raised is None else history.failures.get(raised.key)
        if not slot or not slot.failure or slot.failure.position > history.last_success:
            return None
        return exceptions.lost_type(escaped)

    async def retry_children(self, escaped: BaseException | None, final: Container[str]) -> bool:
        """Return whether the handler has failed because of a child that runs again after all. The
        failures under the `final` keys stay."""
        retried = False
        for child in [child_in(one.key) for one in self._causes(escaped) if one.key not in final]:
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
