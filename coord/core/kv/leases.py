"""Leases on keys: their records, and the keys that are attached to each.

A lease expires by `Context.session_ms`, so it also ends while a restored cluster is on hold. Only a
few hundred leases end in one log entry, so a record may be overdue. Such a lease cannot be renewed
or used any more, and its keys exist until its turn comes."""

from __future__ import annotations

from typing import Any, Final

from coord.core.base.access import ALL_NAMES, Thing, Verb
from coord.core.base.authors import Author, author_at, author_in, with_author
from coord.core.base.context import Context
from coord.core.base.invariants import invariant
from coord.core.base.limits import Limits
from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.base.table import GivenRow, Row, Table
from coord.core.kv.keys import Live

LEASE_TIMER: Final = 320

_LEASE_BYTES: Final = 700
_LAST_ID: Final = "last_id"
# Chosen IDs are far from the small numbers that callers pick. They also follow the revision, which
# a restore raises, so that a restored cluster never reissues one.
_FIRST_ID: Final = 1 << 62
_IDS_PER_REVISION: Final = 256


class Lease:
    """A lease. `keys` is derived from the live keys."""

    __slots__ = ("expires_at_ms", "keys", "lease_id", "owner", "ttl_s")

    def __init__(self, lease_id: int, ttl_s: int, expires_at_ms: int, owner: Author | None) -> None:
        self.owner = owner
        self.lease_id = lease_id
        self.ttl_s = ttl_s
        self.expires_at_ms = expires_at_ms
        self.keys: set[bytes] = set()


def max_lease_keys(limits: Limits) -> int:
    """Return how many keys a lease may have: as many as one deletion may remove."""
    return limits.max_txn_rows // limits.row_weight_written


def _encode(lease_id: int, lease: Lease) -> Row:
    return with_author((lease_id, lease.ttl_s, lease.expires_at_ms), lease.owner)


def _decode(row: GivenRow) -> tuple[int, Lease]:
    return row[0], Lease(row[0], row[1], row[2], author_at(row, 3))


class Leases:
    """All leases. Invariant: a key names a lease exactly if it is among that lease's keys."""

    __slots__ = ("_meta", "table")

    def __init__(self) -> None:
        self.table: Table[int, Lease] = Table("kv_leases", _encode, _decode, place=325)
        self._meta: Table[str, int] = Table(
            "kv_lease_meta",
            lambda key, value: (key, value),
            lambda row: (row[0], row[1]),
            place=326,
        )

    def tables(self) -> list[Table[Any, Any]]:
        """Return the replicated tables."""
        return [self.table, self._meta]

    def __len__(self) -> int:
        return len(self.table)

    @property
    def size(self) -> int:
        return len(self.table) * _LEASE_BYTES

    def alive(self, lease_id: int, session_ms: int) -> Lease | None:
        """Return a lease, or None if it does not exist or is overdue."""
        lease = self.table.get(lease_id)
        return lease if lease is not None and lease.expires_at_ms > session_ms else None

    def check_owner(self, ctx: Context, lease_id: int) -> Rejected | None:
        """Refuse another user's lease that has no keys. Otherwise the rights on its keys decide."""
        caller = ctx.caller
        if caller is None:
            return None
        lease = self.table.get(lease_id)
        if lease is None or lease.keys or lease.owner in (None, author_in(ctx)):
            return None
        if caller.covers(Verb.MANAGE, Thing.KEY, ctx.namespace, ALL_NAMES):
            return None
        return refuse(Reason.PERMISSION_DENIED, ("lease", str(lease_id)), ("of", "foreign_lease"))

    def new_id(self, revision: int) -> int:
        """Allocate an ID that no lease has, and that was never allocated before."""
        last = self._meta.get(_LAST_ID)
        lease_id = max((last or 0) + 1, _FIRST_ID + revision * _IDS_PER_REVISION)
        while lease_id in self.table:
            lease_id += 1
        if last is None:
            self._meta.insert(_LAST_ID, lease_id)
        else:
            self._meta.replace(_LAST_ID, lease_id)
        return lease_id

    def add(self, ctx: Context, lease_id: int, ttl_s: int) -> None:
        lease = Lease(lease_id, ttl_s, ctx.session_ms + ttl_s * 1_000, author_in(ctx))
        self.table.insert(lease_id, lease)
        ctx.session_timers.arm(LEASE_TIMER, lease_id, lease.expires_at_ms)

    def renew(self, ctx: Context, lease_id: int) -> None:
        """Give a lease its whole TTL again."""
        lease = self.table.edit(lease_id)
        lease.expires_at_ms = ctx.session_ms + lease.ttl_s * 1_000
        ctx.session_timers.arm(LEASE_TIMER, lease_id, lease.expires_at_ms)

    def remove(self, ctx: Context, lease_id: int) -> None:
        """Remove a lease that has no keys."""
        self.table.remove(lease_id)
        ctx.session_timers.disarm(LEASE_TIMER, lease_id)

    def move(self, key: bytes, old_id: int, new_id: int) -> None:
        """Move a key from one lease to another. 0 means none."""
        if old_id:
            self.table[old_id].keys.remove(key)
        if new_id:
            self.table[new_id].keys.add(key)

    def rebuild(self, ctx: Context, live: Live) -> None:
        """Rebuild the keys and the timers after rows were loaded."""
        if not len(self.table):
            return
        for lease in self.table.values():
            ctx.session_timers.arm(LEASE_TIMER, lease.lease_id, lease.expires_at_ms)
        for kv in live.values():
            if kv.lease:
                self.move(kv.key, 0, kv.lease)

    def check(self, ctx: Context, live: Live) -> None:
        """Check the invariants. Raises InvariantViolation."""
        attached = {(kv.lease, kv.key) for kv in live.values() if kv.lease}
        indexed = {(one.lease_id, key) for one in self.table.values() for key in one.keys}
        invariant(attached == indexed, "leases have the keys that name them", attached ^ indexed)
        for lease_id, lease in self.table.items():
            deadline_ms = ctx.session_timers.deadline_of(LEASE_TIMER, lease_id)
            invariant(deadline_ms == lease.expires_at_ms, "a lease has its timer", lease_id)
            invariant(len(lease.keys) <= max_lease_keys(ctx.limits), "keys of a lease", lease_id)
