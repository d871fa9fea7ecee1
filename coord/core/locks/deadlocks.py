"""The search for a cycle of sessions that wait for each other.

A name leads to every name that one of its holders waits for, if its waiters cannot continue before
that holder releases it. That is true for all holders of a lock, and otherwise for a sole holder."""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import Final, NamedTuple

from coord.core.base.names import Name
from coord.core.locks.state import (
    BARRIER,
    GROUP,
    LOCK_WAIT,
    PLAIN,
    Lock,
    LockTables,
    kind_of,
    shares_of,
    waiter_count,
)
from coord.core.sessions.state import held_by

MAX_STEPS: Final = 10_000  # holders and waits that one search looks at
MAX_LENGTH: Final = 100


class Cycle(NamedTuple):
    """The session of each grant waits for the name of the next, and the last for the first."""

    grants: tuple[Lock, ...]
    incomplete: bool


def find_cycle(tables: LockTables, name: Name, may_read: Callable[[Name], bool]) -> Cycle:
    """Return a cycle that blocks the waiters of a name. A session that waits for a name that it
    holds is usually just a client with several tasks, so a longer cycle is preferred."""
    search = _Search(tables, may_read)
    grants = search.visit(name) if waiter_count(tables, name) else ()
    return Cycle(grants or search.loop, search.incomplete and not grants)


class _Search:
    """A depth-first search. `path` has the grant by which each open name was left."""

    def __init__(self, tables: LockTables, may_read: Callable[[Name], bool]) -> None:
        self.tables = tables
        self.may_read = may_read
        self.path: list[Lock] = []
        self.seen: set[Name] = set()
        self.loop: tuple[Lock, ...] = ()
        self.steps = 0
        self.incomplete = False

    def visit(self, name: Name) -> tuple[Lock, ...]:
        if name in self.seen:
            names = [one.name for one in self.path]
            return tuple(self.path[names.index(name) :]) if name in names else ()
        if len(self.path) == MAX_LENGTH or not self.may_read(name):
            self.incomplete = True
            return ()
        self.seen.add(name)
        for blocker in self._blockers(name):
            self.path.append(blocker)
            for awaited, _ in held_by(self.tables.sessions.sessions[blocker.session_id], LOCK_WAIT):
                if not self._step():
                    break
                if awaited == name:
                    self.loop = self.loop or (blocker,)
                elif found := self.visit(awaited):
                    return found
            self.path.pop()
            if not self._step():
                break
        return ()

    def _step(self) -> bool:
        self.steps += 1
        self.incomplete = self.incomplete or self.steps > MAX_STEPS
        return self.steps <= MAX_STEPS

    def _blockers(self, name: Name) -> list[Lock]:
        lock, kind = self.tables.locks.get(name), kind_of(name)
        if lock is not None:
            return [lock]
        if kind in (BARRIER, GROUP):
            return []
        shares = list(islice(shares_of(self.tables, name), None if kind == PLAIN else 2))
        self.steps += len(shares)
        return shares if kind == PLAIN or len(shares) == 1 else []
