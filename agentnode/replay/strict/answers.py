"""Which failures the handler has answered.

A failure or cancellation is *answered* once code that can know of it makes another durable call,
such as a refund. It is then final. When an exception ends the attempt, a retry repeats the others.

The code that can know is the failed call's own branch, its ancestors, and the branches that they
start afterwards. A branch that was already running knows only what it is handling."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Hashable, Iterator
from dataclasses import dataclass
from typing import Any

from agentnode.interpreter.patches import WatchedFuture
from agentnode.interpreter.tasks import has_unretrieved_exception
from agentnode.replay.execution.branches import Branch
from agentnode.replay.journal.exceptions import chain_of
from agentnode.replay.journal.slots import Slot


@dataclass(slots=True, eq=False)
class Failure:
    """A call that has failed or was cancelled. `event` is the run's count of events after it."""

    slot: Slot
    inside: str
    branch: Branch
    task: asyncio.Task[Any] | WatchedFuture | None
    event: int
    error: BaseException | None = None  # None until the handler sees it
    is_answered: bool = False

    def is_known_to(self, branch: Branch, event: int) -> bool:
        """Return whether a branch can know of the failure, after this many events."""
        lineage, child = set(self.branch.lineage()), None
        for one in branch.lineage():
            if one in lineage:
                break
            child = one
        if child is not None:
            return child.began_at >= self.event
        if isinstance(self.task, WatchedFuture):
            return branch is self.branch or self.task.is_read
        is_unnoticed = has_unretrieved_exception(self.task) and event > self.event
        return branch is self.branch or not is_unnoticed


class Answers:
    """The failures that one execution of the handler has seen."""

    def __init__(self) -> None:
        self.unanswered: dict[Slot, Failure] = {}
        self.has_failures = False
        self._all: dict[Slot, Failure] = {}
        self._unreplaced: dict[Hashable, list[Failure]] = defaultdict(list)

    def add(self, failure: Failure, identity: Hashable) -> Failure:
        """Note a failure, and return it or the one that is already known for its call."""
        self.has_failures = True
        if failure.slot not in self._all:
            self._all[failure.slot] = self.unanswered[failure.slot] = failure
            self._unreplaced[identity].append(failure)
        return self._all[failure.slot]

    def answer(
        self, inside: str, branch: Branch, event: int, handling: BaseException | None
    ) -> bool:
        """Note a call of the handler, and return whether it answers a failure. A branch that is
        being cancelled may be cleaning up after any of them."""
        causes = set() if handling is None else {id(one) for one in chain_of(handling)}
        is_cancelled = isinstance(handling, asyncio.CancelledError)
        answered = [
            one
            for one in self.unanswered.values()
            if one.inside == inside
            and (is_cancelled or id(one.error) in causes or one.is_known_to(branch, event))
        ]
        for one in answered:
            self.settle(one)
        return bool(answered)

    def settle(self, failure: Failure) -> None:
        """Make a failure final."""
        failure.is_answered = True
        self.unanswered.pop(failure.slot, None)

    def replaced_by(self, identity: Hashable, branch: Branch, event: int) -> Slot | None:
        """Return the failed call that an equal one tries again, whose idempotency key it takes."""
        failed = self._unreplaced.get(identity, [])
        known = [one for one in failed if one.is_answered and one.is_known_to(branch, event)]
        if not known:
            return None
        found = next((one for one in known if one.branch is branch), known[0])
        failed.remove(found)
        return found.slot

    def leave(self, inside: str) -> list[Slot]:
        """Return the unanswered failures inside a step that has ended, which share its fate."""
        found = [slot for slot, one in self.unanswered.items() if one.inside == inside]
        for slot in found:
            del self.unanswered[slot]
        return found

    def final_causes(self, error: BaseException) -> Iterator[Failure]:
        """Yield the answered failures of the handler's own calls that an exception stems from."""
        causes = {id(one) for one in chain_of(error)}
        for one in self._all.values():
            if one.is_answered and not one.inside and id(one.error) in causes:
                yield one

    def clear(self) -> None:
        """Free the exceptions, and what they refer to."""
        self.unanswered.clear()
        self._all.clear()
        self._unreplaced.clear()
