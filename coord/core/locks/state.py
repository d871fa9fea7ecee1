"""The state of locks: records, tables, timers and sizes."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

from coord.core.base.limits import Limits
from coord.core.base.names import Name, name_in_row, name_row
from coord.core.base.table import GivenRow, Row, Table
from coord.core.sessions.state import SessionTables

LOCK_TIMER: Final = 2  # ident: lock name
WAIT_TIMER: Final = 3  # ident: (lock name, ticket)

# Waits are released before locks: a lock must not pass to another holder of the same session.
LOCK_WAIT: Final = 1  # key: (lock name, ticket)
LOCK: Final = 2  # key: lock name


@dataclass(slots=True)
class Lock:
    """A held lock. The record exists exactly while the lock is held."""

    name: Name
    session_id: int
    holder: str
    token: int  # the revision that granted it
    ttl_ms: int  # 0: ends with its session only
    expires_at_ms: int  # 0: ends with its session only


@dataclass(slots=True)
class Waiter:
    """A waiter in the queue of a held lock. Tickets are revisions, so their order is that of
    arrival."""

    lock: Name
    ticket: int
    session_id: int
    holder: str
    ttl_ms: int
    leaves_at_ms: int


def encode_lock(_: Name, lock: Lock) -> Row:
    return (
        name_row(lock.name),
        lock.session_id,
        lock.holder,
        lock.token,
        lock.ttl_ms,
        lock.expires_at_ms,
    )


def decode_lock(row: GivenRow) -> tuple[Name, Lock]:
    name = name_in_row(row[0])
    return name, Lock(name, *row[1:])


def encode_waiter(_: tuple[Name, int], w: Waiter) -> Row:
    return (name_row(w.lock), w.ticket, w.session_id, w.holder, w.ttl_ms, w.leaves_at_ms)


def decode_waiter(row: GivenRow) -> tuple[tuple[Name, int], Waiter]:
    lock = name_in_row(row[0])
    return (lock, row[1]), Waiter(lock, *row[1:])


class LockTables:
    """The held locks and their waiters."""

    __slots__ = ("locks", "sessions", "waiters", "waiting")

    def __init__(self, sessions: SessionTables) -> None:
        self.sessions = sessions
        self.locks: Table[Name, Lock] = Table("locks", encode_lock, decode_lock, place=50)
        # Sorted by (lock, ticket), so the queue of a lock is an interval of keys.
        self.waiters: Table[tuple[Name, int], Waiter] = Table(
            "waiters", encode_waiter, decode_waiter, place=60
        )
        # ---- derived
        self.waiting: dict[tuple[Name, int, str], int] = {}  # (lock, session, holder) -> ticket

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [self.locks, self.waiters]


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> LockTables:
    """Return empty lock tables. They use the tables of sessions, because sessions hold the
    locks."""
    return LockTables(parts["sessions"])


LOCK_BYTES: Final = 550
WAITER_BYTES: Final = 900


def tables_size(tables: LockTables) -> int:
    """Return the size of all held locks and their waiters."""
    return len(tables.locks) * LOCK_BYTES + len(tables.waiters) * WAITER_BYTES


def waiters_of(tables: LockTables, name: Name, after_ticket: int = 0) -> Iterator[Waiter]:
    """Yield the waiters of a lock in order of arrival, starting after a ticket."""
    keys = tables.waiters.keys_between((name, after_ticket + 1), (name, _LAST_TICKET))
    return tables.waiters.records(keys)


_LAST_TICKET: Final = 1 << 64


def waiter_count(tables: LockTables, name: Name) -> int:
    return tables.waiters.rank((name, _LAST_TICKET)) - tables.waiters.rank((name, 0))
