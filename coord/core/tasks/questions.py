"""An index that counts the questions that wait for a person's decision, without visiting them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.names import Name
from coord.core.base.sorted_keys import SortedKeys

_NEVER: Final = 1 << 65  # after every deadline

_Key = tuple[str, str, int, int, int]
"""(namespace, name, deadline, serial of the run, number of the question)"""


class Question(NamedTuple):
    """An unanswered question of a run. `owner` is the queue or the workflow definition that a
    reader needs permission for. `ends_at_ms` is its deadline in cluster time, or 0. A task gets its
    answer as `signal`."""

    owner: Name
    ends_at_ms: int = 0
    signal: str = ""


class Questions:
    """The unanswered questions of tasks, or of workflows. `of_run` has them by the run's serial and
    their number in it. Only the *pending* ones count: those that the run's state lets a person
    decide. Each of these has a key under its owner's name, and one under the empty name."""

    __slots__ = ("_pending", "of_run")

    def __init__(self) -> None:
        self.of_run: dict[int, dict[int, Question]] = {}
        self._pending: SortedKeys[_Key] = SortedKeys()

    def put(self, serial: int, number: int, question: Question, *, is_pending: bool) -> None:
        """Add a question, or change whether it is pending."""
        self.of_run.setdefault(serial, {})[number] = question
        self._mark(serial, number, question, is_pending)

    def discard(self, serial: int, number: int) -> None:
        """Remove a question, if it is there."""
        known = self.of_run.get(serial)
        if known is not None and number in known:
            self._mark(serial, number, known.pop(number), False)
            if not known:
                del self.of_run[serial]

    def count(self, owner: Name, now_ms: int) -> int:
        """Return how many pending questions of an owner have not timed out. The empty name stands
        for the whole namespace."""
        rank = self._pending.rank
        return rank((*owner, _NEVER + 1, 0, 0)) - rank((*owner, now_ms + 1, 0, 0))

    def owner_after(self, owner: Name) -> Name | None:
        """Return the next owner in the same namespace that has a pending question, if any."""
        following = next(self._pending.between((*owner, _NEVER + 1, 0, 0)), None)
        return following[:2] if following and following[0] == owner[0] else None

    def runs(self, owner: Name, before: int) -> Iterator[int]:
        """Yield the serials of an owner's runs that have a pending question without a deadline,
        newest first. Unless `before` is 0, they are smaller than that."""
        low, serial = (*owner, _NEVER, 0, 0), before or _NEVER
        while key := next(self._pending.between(low, (*low[:3], serial, 0), reverse=True), None):
            yield (serial := key[3])

    def pending(self, now_ms: int) -> set[tuple[int, int]]:
        """Return the serial and number of every question that counts, for checks."""
        return {(serial, number) for *_, ends, serial, number in self._pending if ends > now_ms}

    def _mark(self, serial: int, number: int, question: Question, is_pending: bool) -> None:
        namespace, name = question.owner
        for listed in ("", name):
            key = (namespace, listed, question.ends_at_ms or _NEVER, serial, number)
            if is_pending != (key in self._pending):
                (self._pending.add if is_pending else self._pending.remove)(key)
