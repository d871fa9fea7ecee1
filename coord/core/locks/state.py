"""The state of locks: records, tables, timers and sizes."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from enum import Enum
from typing import Any, Final

from coord.common.records import dataclass
from coord.core.base.limits import Limits
from coord.core.base.names import Name, name_in_row, name_row
from coord.core.base.table import GivenRow, Row, Table
from coord.core.locks.blocks import Blocks, block_in
from coord.core.sessions.state import SessionTables

LOCK_TIMER: Final = 2  # ident: lock name
WAIT_TIMER: Final = 3  # ident: (lock name, ticket)
SHARE_TIMER: Final = 340  # ident: (name, token)

# Waits are released before locks: a lock must not pass to another holder of the same session.
LOCK_WAIT: Final = 1  # key: (lock name, ticket)

PLAIN: Final = "lock"
SEMAPHORE: Final = "semaphore"
ELECTION: Final = "election"
GROUP: Final = "group"
BARRIER: Final = "barrier"
KINDS: Final[tuple[str, ...]] = (PLAIN, SEMAPHORE, ELECTION, GROUP, BARRIER)


class LockEvent(Enum):
    """The events for holders and observers. Waiters have theirs in `EventKind`."""

    ENDED = 1  # subject: the decimal fencing token of a grant
    HOLDERS_CHANGED = 2  # subject: a name whose shares changed


def scope_of(namespace: str, kind: str) -> str:
    """Return the first part of the keys of one kind. Namespaces cannot contain a slash."""
    return f"{namespace}/{kind}" if kind and kind != PLAIN else namespace


def kind_of(name: Name) -> str:
    return name[0].partition("/")[2] or PLAIN


def public_name(name: Name) -> Name:
    """Return a name without its kind, as access rules see it."""
    return (name[0].partition("/")[0], name[1])


@dataclass(slots=True)
class Lock:
    """An exclusive lock or a share. The record exists exactly while it is held."""

    name: Name
    session_id: int  # 0: it belongs to a run; see `coord.core.locks.blocks`
    holder: str
    token: int  # the revision that granted it
    ttl_ms: int  # 0: ends with its session only
    expires_at_ms: int  # 0: ends with its session only
    # ---- shares only
    permits: int = 0  # 0: exclusive
    limit: int = 0
    value: bytes = b""
    mod_revision: int = 0
    generation: int = 0  # barriers: the first token of the round


@dataclass(slots=True)
class Waiter:
    """A waiter in a queue. Tickets are revisions, so their order is that of arrival."""

    lock: Name
    ticket: int
    session_id: int
    holder: str
    ttl_ms: int
    leaves_at_ms: int  # 0: never
    permits: int = 0  # 0: waits for the exclusive lock
    limit: int = 0
    value: bytes = b""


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


def encode_share(_: tuple[Name, int], s: Lock) -> Row:
    return (*encode_lock(s.name, s), s.permits, s.limit, s.value, s.mod_revision, s.generation)


def decode_share(row: GivenRow) -> tuple[tuple[Name, int], Lock]:
    name, share = decode_lock(row)
    return (name, share.token), share


def encode_waiter(_: tuple[Name, int], w: Waiter) -> Row:
    row = (name_row(w.lock), w.ticket, w.session_id, w.holder, w.ttl_ms, w.leaves_at_ms)
    return (*row, w.permits, w.limit, w.value) if w.permits else row


def decode_waiter(row: GivenRow) -> tuple[tuple[Name, int], Waiter]:
    lock = name_in_row(row[0])
    return (lock, row[1]), Waiter(lock, *row[1:])


class LockTables:
    """The exclusive locks, the shares and the waiters."""

    __slots__ = (
        "admitting",
        "blocks",
        "locks",
        "permits_used",
        "sessions",
        "shares",
        "shares_by_kind",
        "sharing",
        "value_bytes",
        "waiters",
        "waiters_by_kind",
        "waiting",
    )

    def __init__(self, sessions: SessionTables) -> None:
        self.sessions = sessions
        self.locks: Table[Name, Lock] = Table("locks", encode_lock, decode_lock, place=50)
        # Sorted by (lock, ticket), so the queue of a lock is an interval of keys.
        self.waiters: Table[tuple[Name, int], Waiter] = Table(
            "waiters", encode_waiter, decode_waiter, place=60
        )
        self.shares: Table[tuple[Name, int], Lock] = Table(
            "lock_shares", encode_share, decode_share, place=340
        )
        self.blocks = Blocks()  # `coord.core.run_locks` lists its tables
        # ---- derived
        self.sharing: dict[tuple[Name, int, str], int] = {}  # (name, session, holder) -> token
        self.permits_used: dict[Name, int] = {}  # never 0
        self.admitting: set[Name] = set()  # the names whose first waiter can get its grant
        self.shares_by_kind = dict.fromkeys(KINDS, 0)
        self.waiters_by_kind = dict.fromkeys(KINDS, 0)
        self.value_bytes = 0  # of shares and waiters
        self.waiting: dict[tuple[Name, int, str], int] = {}  # (lock, session, holder) -> ticket

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [self.locks, self.waiters, self.shares]

    def hold(self, by: Lock | Waiter, kind: int, key: Any) -> None:
        """Record that the session of a grant or a waiter, if it has one, holds this key."""
        if by.session_id:
            self.sessions.hold(by.session_id, kind, key)

    def let_go(self, by: Lock | Waiter, kind: int, key: Any) -> None:
        """Undo `hold`, or have the run that is the owner notified."""
        if by.session_id:
            self.sessions.let_go(by.session_id, kind, key)
        else:
            self.blocks.review(block_in(by.holder))


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> LockTables:
    """Return empty lock tables. They use the tables of sessions, because sessions hold the
    locks."""
    return LockTables(parts["sessions"])


LOCK_BYTES: Final = 550
WAITER_BYTES: Final = 900
SHARE_BYTES: Final = 900


def tables_size(tables: LockTables) -> int:
    """Return the size of all held locks and their waiters."""
    held = len(tables.locks) * LOCK_BYTES + len(tables.shares) * SHARE_BYTES
    return held + len(tables.waiters) * WAITER_BYTES + tables.value_bytes


def waiters_of(tables: LockTables, name: Name, after_ticket: int = 0) -> Iterator[Waiter]:
    """Yield the waiters of a lock in order of arrival, starting after a ticket."""
    keys = tables.waiters.keys_between((name, after_ticket + 1), (name, _LAST_TICKET))
    return tables.waiters.records(keys)


_LAST_TICKET: Final = 1 << 64


def waiter_count(tables: LockTables, name: Name) -> int:
    return tables.waiters.rank((name, _LAST_TICKET)) - tables.waiters.rank((name, 0))


def shares_of(tables: LockTables, name: Name) -> Iterator[Lock]:
    """Yield the shares of a name, oldest first."""
    return tables.shares.records(tables.shares.keys_between((name, 0), (name, _LAST_TICKET)))


def share_count(tables: LockTables, name: Name) -> int:
    return tables.shares.rank((name, _LAST_TICKET)) - tables.shares.rank((name, 0))


def grant_of(tables: LockTables, name: Name, session_id: int, holder: str) -> Lock | None:
    """Return the exclusive lock or the share that a contender has of a name."""
    lock = tables.locks.get(name)
    if lock is not None:
        return lock if lock.session_id == session_id and lock.holder == holder else None
    token = tables.sharing.get((name, session_id, holder))
    return None if token is None else tables.shares[name, token]


def find_grant(tables: LockTables, name: Name, token: int) -> Lock | None:
    """Return the grant of any kind that has this public name and token. Tokens are revisions, so
    there is at most one."""
    lock = tables.locks.get(name)
    if lock is not None and lock.token == token:
        return lock
    for kind in KINDS:
        share = tables.shares.get(((scope_of(name[0], kind), name[1]), token))
        if share is not None:
            return share
    return None


def limit_of(tables: LockTables, name: Name) -> int:
    """Return the limit that the users of a name have agreed on, or 0. Participants that have passed
    a barrier no longer count."""
    first = next(waiters_of(tables, name), None)
    if first is not None:
        return first.limit
    share = next(shares_of(tables, name), None)
    return 0 if share is None or share.generation else share.limit
