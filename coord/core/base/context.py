"""The context in which a command is applied: limits, feature level, revision, time and events."""

from __future__ import annotations

from enum import Enum
from typing import Any, Final, Protocol

from coord.core.base.access import Principal, Span, Thing, Verb
from coord.core.base.levels import EMPTY_REVISION_LEVEL, VALUES_LEVEL
from coord.core.base.limits import Limits
from coord.core.base.names import DEFAULT_NAMESPACE, Name
from coord.core.base.request import Event
from coord.core.base.timers import Timers
from coord.core.base.values import References

_SCANNED_ENTRIES: Final = 1_000


class Caller(Protocol):
    """The caller of a request for which the rules of access hold."""

    user: str
    since: int  # the revision at which its user was created
    lease: tuple[int, int] | None  # for a task's token: the task's serial and fencing token
    confined_to: int  # the serial of its token, if only what was made with that token is its own

    def owns(self, user: str, revision: int, made_with: int) -> bool:
        """Return whether what was made for a user at a revision belongs to the caller. `made_with`
        is the `confined_to` of whoever made it."""
        ...

    def ends_with(self, task: int) -> bool:
        """Return whether the caller was made for the lease of the task with this serial."""
        ...

    def may(self, verb: Verb, thing: Thing, name: Name) -> bool:
        """Return whether the caller may do this with a thing of a namespace."""
        ...

    def covers(self, verb: Verb, thing: Thing, namespace: str, span: Span) -> bool:
        """Return whether the caller may do this with all names of an interval."""
        ...

    def writes_in(self, namespace: str) -> bool:
        """Return whether the caller has a role in a namespace that allows more than reading."""
        ...

    def has_role(self, role: str, namespace: str) -> bool:
        """Return whether the caller acts in this role in a namespace."""
        ...


class Rules(Protocol):
    """The rules of access, for requests that act for several callers."""

    def caller_of(self, principal: Principal) -> Caller | None:
        """Return what a principal may do, or None if it is unknown or revoked."""
        ...

    def record_managing(self, command: Any) -> None:
        """Audit an accepted command that needed the right to manage only because of what it
        found."""
        ...


class Context:
    """The context of one state. A handler receives it together with the tables of its own domain.

    Invariants: `revision`, `now_ms` and every token never decrease."""

    __slots__ = (
        "_announced",
        "caller",
        "events",
        "expiries_left",
        "held_ms",
        "key_changes",
        "level",
        "limits",
        "namespace",
        "now_ms",
        "on_hold",
        "refs",
        "reserve_user",
        "reserves",
        "restoring",
        "retentions",
        "revision",
        "rules",
        "scans_left",
        "session_id",
        "session_timers",
        "spared_through",
        "steps_left",
        "timers",
        "wall_ms",
        "wall_timers",
    )

    def __init__(self, limits: Limits) -> None:
        self.limits = limits
        self.level = 0  # decides the rules: see coord.core.base.levels
        self.spared_through = 0  # the last serial below SPARING_LEVEL, once that is reached
        self.revision = 0
        self.now_ms = 0  # cluster time
        self.wall_ms = 0  # Unix time
        self.timers = Timers()  # cluster time
        self.wall_timers = Timers()  # Unix time: not-before of tasks
        self.retentions: list[Timers] = []  # cluster time: those of `coord.core.domain.Retention`
        self.refs = References()
        self.namespace = DEFAULT_NAMESPACE  # of the current request
        self.session_id = 0  # of the current request; 0 if it names none
        # Of the current request. None: no rules hold for it.
        self.caller: Caller | None = None
        self.rules: Rules | None = None  # None: no rules hold
        self.reserves: dict[str, Any] = {}  # by pool: see coord.core.reserves
        # ---- after a restore: see coord.core.cluster.hold
        self.restoring = False
        self.on_hold = False
        self.held_ms = 0
        # By `session_ms`. Until the clocks can differ, all timers expire in one order.
        self.session_timers = self.timers
        # ---- of the batch being applied
        self.events: list[Event] = []
        self.reserve_user = ""  # the last user who was admitted to the reserve of tasks
        # For watchers: see `coord.core.kv.changes.KeyChange`.
        self.key_changes: list[tuple[int, bytes, Any, Any]] = []
        # The expiry budget left in this batch; at 0, something overdue may remain.
        self.expiries_left = limits.max_expiries_per_batch
        # The steps that the evaluation of workflows may still do in this batch.
        self.steps_left = limits.max_workflow_steps
        # The journal entries that ending or retrying receivers may still read in this batch. The
        # last task may overdraw it.
        self.scans_left = _SCANNED_ENTRIES
        self._announced: set[tuple[Enum, str | Name]] = set()

    def name(self, name: str) -> Name:
        """Return a name from the request, in the namespace of the request."""
        return (self.namespace, name)

    def has_reserve(self, pool: str, amount: int = 1) -> bool:
        """Return whether the caller may add to a full pool, from its share of the reserve."""
        return self.caller is not None and bool(self.reserves[pool].admits(amount))

    def next_revision(self) -> int:
        """Allocate the next revision. The caller must then make the change that it numbers."""
        self.revision += 1
        return self.revision

    @property
    def key_revision(self) -> int:
        """The revision that the key-value store reports. As in etcd, an empty store is at revision
        1, because etcd's clients take 0 for a missing revision. No key changes at revision 1."""
        return self.revision or int(self.level >= EMPTY_REVISION_LEVEL)

    def next_key_revision(self) -> int:
        """Allocate the next revision for a change of keys."""
        self.revision = self.key_revision + 1
        return self.revision

    @property
    def session_ms(self) -> int:
        """The time of sessions and locks, and of the stamps of entries. Unlike cluster time, it
        also passes on hold."""
        return self.now_ms + self.held_ms

    def start_batch(self, stamp_ms: int, wall_ms: int) -> None:
        """Advance time. Cluster time never goes back; wall time is set as the batch says."""
        if self.on_hold:
            self.held_ms = max(self.held_ms, stamp_ms - self.now_ms)
        else:
            self.now_ms = max(self.now_ms, stamp_ms - self.held_ms)
        self.wall_ms = wall_ms
        self.events = []
        if self.key_changes:
            self.key_changes = []
        self.expiries_left = self.limits.max_expiries_per_batch
        self.steps_left = self.limits.max_workflow_steps
        self.scans_left = _SCANNED_ENTRIES
        if self.level >= VALUES_LEVEL:
            self.refs.min_bytes = self.limits.min_referenced_bytes
        self._announced.clear()
        self.caller = None
        self.reserve_user = ""

    def emit(self, kind: Enum, subject: str | Name, token: int = 0) -> None:
        """Emit an event at the current revision."""
        self.events.append(Event(kind, subject, self.revision, token))

    def emit_to(
        self, kind: Enum, subject: str | Name, token: int, session_id: int, holder: str
    ) -> None:
        """Emit an event for one contender of a lock, at the current revision."""
        self.events.append(Event(kind, subject, self.revision, token, session_id, holder))

    def announce(self, kind: Enum, subject: str | Name) -> None:
        """Emit an event at most once per batch, however often it is announced."""
        one = (kind, subject)
        if one not in self._announced:
            self._announced.add(one)
            self.emit(kind, subject)

    @property
    def behind(self) -> bool:
        """True if more was due at the last batch than one batch can process, or than the hold
        allows."""
        due = self.next_timer_ms(self.session_ms)
        return self.on_hold or (due is not None and due <= self.session_ms)

    def next_timer_ms(self, until_ms: int) -> int | None:
        """Return the `session_ms` of the next timer, if that is not after `until_ms`. Otherwise
        return a time after `until_ms` at which to ask again, or None if nothing will ever be due.

        For a timer in Unix time this is an estimate, which holds while both clocks run at the same
        speed."""
        if self.session_timers is self.timers:
            return self._next_in_cluster_time(until_ms)
        deadline_ms = self.session_timers.next_deadline_ms(until_ms)
        other_ms = None if self.on_hold else self._next_in_cluster_time(until_ms - self.held_ms)
        if other_ms is None:
            return deadline_ms
        other_ms += self.held_ms
        return other_ms if deadline_ms is None else min(other_ms, deadline_ms)

    def _next_in_cluster_time(self, until_ms: int) -> int | None:
        deadline_ms = self.timers.next_deadline_ms(until_ms)
        for timers in self.retentions:
            retained_ms = timers.next_deadline_ms(until_ms)
            if retained_ms is not None:
                deadline_ms = retained_ms if deadline_ms is None else min(retained_ms, deadline_ms)
        ahead_ms = self.wall_ms - self.now_ms
        wall_ms = self.wall_timers.next_deadline_ms(until_ms + ahead_ms)
        if wall_ms is None:
            return deadline_ms
        wall_ms -= ahead_ms
        return wall_ms if deadline_ms is None else min(wall_ms, deadline_ms)
