"""The search for a cycle of sessions or runs that wait for each other.

A name leads to every name that one of its holders waits for, if its waiters cannot continue before
that holder releases it. That is true for all holders of a lock, and otherwise for a sole holder.
The holders of a semaphore count if those that are deadlocked leave too few permits."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.names import Name
from coord.core.locks.blocks import Stage, block_in
from coord.core.locks.of_runs import waiter_of
from coord.core.locks.state import (
    BARRIER,
    GROUP,
    LOCK_WAIT,
    SEMAPHORE,
    Lock,
    LockTables,
    kind_of,
    shares_of,
    waiter_count,
    waiters_of,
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
    search = _Search(tables, name, may_read)
    grants = search.visit(name) if waiter_count(tables, name) else ()
    return Cycle(grants or search.loop, search.incomplete and not grants)


class _Search:
    """A depth-first search. `path` has the grant by which each open name was left."""

    def __init__(self, tables: LockTables, start: Name, may_read: Callable[[Name], bool]) -> None:
        self.tables = tables
        self.start = start
        self.stuck: set[Name] | None = None  # computed at the first semaphore with several holders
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
            for awaited in _awaited_by(self.tables, blocker):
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
        holders = self._holders(name)
        if kind_of(name) == SEMAPHORE and len(holders) > 1:
            if self.stuck is None:
                self.stuck = self._find_stuck()
            return holders if name in self.stuck else []
        return holders

    def _holders(self, name: Name) -> list[Lock]:
        lock, kind = self.tables.locks.get(name), kind_of(name)
        if lock is not None:
            return [lock]
        if kind in (BARRIER, GROUP):
            return []
        shares = list(shares_of(self.tables, name))
        self.steps += len(shares)
        return shares

    def _find_stuck(self) -> set[Name]:
        """Return the names whose first waiter can never continue."""
        excess: dict[Name, int] = {}  # permits that waiting holders must release first
        waits: dict[int, int] = {}  # by token: how many stuck names its session waits for
        awaited_by: dict[Name, list[Lock]] = {self.start: []}
        todo = [self.start]
        while todo:
            name = todo.pop()
            excess[name] = 0
            if not self.may_read(name):
                self.incomplete = True
                continue
            head = next(waiters_of(self.tables, name), None)
            if head is not None and kind_of(name) == SEMAPHORE:
                excess[name] = head.permits - head.limit
            for holder in self._holders(name):
                for awaited in _awaited_by(self.tables, holder):
                    if not self._step():
                        return set()
                    if awaited != name:
                        if awaited not in awaited_by:
                            todo.append(awaited)
                        awaited_by.setdefault(awaited, []).append(holder)
                        waits[holder.token] = waits.get(holder.token, 0) + 1
                if holder.token in waits:
                    excess[name] += max(1, holder.permits)
            if not self._step():
                return set()
        return _still_stuck(excess, waits, awaited_by)


def _awaited_by(tables: LockTables, holder: Lock) -> Iterator[Name]:
    """Yield the names that the session or the run of a holder waits for."""
    if holder.session_id:
        session = tables.sessions.sessions[holder.session_id]
        yield from (name for name, _ in held_by(session, LOCK_WAIT))
        return
    if tables.blocks.rows[block_in(holder.holder)].stage == Stage.ENDED:
        return  # it waits only for a worker
    for at in tables.blocks.of(block_in(holder.holder)[0]):
        if waiter_of(tables, at, block := tables.blocks.rows[at]) is not None:
            yield block.name


def _still_stuck(
    excess: dict[Name, int], waits: dict[int, int], awaited_by: dict[Name, list[Lock]]
) -> set[Name]:
    """Let each name that is not stuck free the holders that wait for nothing else, and return the
    names that remain."""
    stuck = {name for name in excess if excess[name] > 0}
    todo = [name for name in excess if name not in stuck]
    while todo:
        for holder in awaited_by[todo.pop()]:
            waits[holder.token] -= 1
            if not waits[holder.token]:
                excess[holder.name] -= max(1, holder.permits)
                if excess[holder.name] <= 0 and holder.name in stuck:
                    stuck.remove(holder.name)
                    todo.append(holder.name)
    return stuck
