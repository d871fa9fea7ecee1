"""The state of sessions: records, tables, indexes and sizes.

A session also holds keys of other domains, which are released when it ends. Each domain numbers the
kinds of its keys and registers how they are released (`coord.core.domain.Domain.holdings`). The
numbers set the order of release, which affects the replicated state, so they must never change."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import field
from enum import IntEnum
from typing import Any, Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.context import Caller, Context
from coord.core.base.limits import Limits
from coord.core.base.names import DEFAULT_NAMESPACE, Name
from coord.core.base.replies import ReplyKinds
from coord.core.base.request import Labels, labels_in_row
from coord.core.base.sizes import ITEM_BYTES, labels_size
from coord.core.base.table import GivenRow, Row, SnapshotFormatError, Table
from coord.core.batch import Reply

SESSION_TIMER: Final = 1  # ident: session id

WORKER_KIND: Final = "worker"
"""The kind of sessions that claim tasks of their queues."""


NonceKey = tuple[str, str, int, bytes]
"""(namespace, user, `opened_with`, nonce): callers cannot open the sessions of others, even if they
know the nonce."""


@dataclass(slots=True)
class Session:
    session_id: int  # the revision that opened it
    nonce: bytes
    ttl_ms: int
    kind: str
    name: str
    labels: Labels
    queues: tuple[str, ...]  # names in its namespace
    slots: int
    opened_wall_ms: int
    expires_at_ms: int  # later than now; otherwise the session would be gone
    acked_below: int = 0  # replies below this are no longer kept
    stuck: tuple[str, ...] = ()  # tasks whose handlers do not end, as reported by the worker
    namespace: str = DEFAULT_NAMESPACE  # where it was opened
    user: str = ""  # whose it is; empty if no rules held when it was opened
    opened_with: int = 0  # the `Caller.confined_to` of whoever opened it
    # ---- derived
    # Keys by kind, in the order in which the session got them.
    held: dict[int, dict[Any, None]] = field(default_factory=dict)
    replies: list[int] = field(default_factory=list)  # the sequences of its kept replies, ascending
    reply_bytes: int = 0  # of all of them

    @property
    def full_name(self) -> Name:
        """The name of the client, in its namespace."""
        return (self.namespace, self.name)

    @property
    def nonce_key(self) -> NonceKey:
        """What tells whether another request opens the same session again."""
        return (self.namespace, self.user, self.opened_with, self.nonce)

    @property
    def is_embedded(self) -> bool:
        """Whether an embedded store closes the session as soon as its process ends."""
        return self.nonce.startswith(b"embedded:")

    def belongs_to(self, caller: Caller | None) -> bool:
        """Return whether a caller may use the session. Without rules, everybody may."""
        return caller is None or caller.owns(self.user, self.session_id, self.opened_with)


# A kept reply: the reply, the digest of the request (`Registry.digest_of`; 0 if none was recorded),
# and the size of the reply (`coord.core.base.replies`), which is derived. One is created for every
# request, and a plain tuple takes a tenth of the time of a named one.
KeptReply = tuple[Reply, int, int]


def _encode_session(_: int, s: Session) -> Row:
    """Return the row of a session. Fields that the first format lacks are in it only if they are
    set."""
    row = _session_row(s)
    if s.opened_with:
        return (*row, s.stuck, s.namespace, s.user, s.opened_with)
    if s.user:
        return (*row, s.stuck, s.namespace, s.user)
    if s.namespace:
        return (*row, s.stuck, s.namespace)
    return (*row, s.stuck) if s.stuck else row


def _session_row(s: Session) -> Row:
    return (
        s.session_id,
        s.nonce,
        s.ttl_ms,
        s.kind,
        s.name,
        s.labels,
        s.queues,
        s.slots,
        s.opened_wall_ms,
        s.expires_at_ms,
        s.acked_below,
    )


def _decode_session(row: GivenRow) -> tuple[int, Session]:
    values: tuple[Any, ...] = (*row[:5], labels_in_row(row[5]), tuple(row[6]), *row[7:11])
    session = Session(*values)
    if len(row) > 11:
        session.stuck = tuple(row[11])
    if len(row) > 12:
        session.namespace = row[12]
    if len(row) > 13:
        session.user = row[13]
    if len(row) > 14:
        session.opened_with = row[14]
    return row[0], session


class SessionEnd(IntEnum):
    """The reason why a session ended."""

    EXPIRED = 1
    CLOSED = 2
    RESTORED = 3  # it belonged to the cluster whose state was restored


LetGo = Callable[[Context, Any, Any, SessionEnd], None]
"""A function that releases a key that a session holds. It receives the tables of its domain, the
key and the reason."""


class Release(NamedTuple):
    """The way an ending session releases one kind of key. With `by_key`, keys are released in key
    order, even over several batches. Otherwise the keys that the session has held longest are
    released first if it takes several batches."""

    let_go: LetGo
    tables: Any
    by_key: bool


class SessionTables:
    """The tables of sessions. A session holds keys of other domains by kind, and knows nothing else
    about them."""

    __slots__ = (
        "releases",
        "replies",
        "reply_bytes",
        "reply_kinds",
        "session_by_nonce",
        "sessions",
        "sessions_by_name",
        "sessions_by_user",
        "sessions_size",
        "worker_left",
        "workers_by_queue",
        "workers_version",
    )

    def __init__(self) -> None:
        self.sessions: Table[int, Session] = Table(
            "sessions", _encode_session, _decode_session, place=10
        )
        self.reply_kinds = ReplyKinds()  # of all domains
        self.replies: Table[tuple[int, int], KeptReply] = Table(
            "replies", self.reply_kinds.encode_kept, self.reply_kinds.decode_kept, place=20
        )
        # ---- derived
        self.session_by_nonce: dict[NonceKey, int] = {}
        self.sessions_by_name: dict[Name, int] = {}  # number of sessions; never 0
        self.sessions_by_user: dict[str, int] = {}  # the same, of users
        self.sessions_size = 0  # bytes of all sessions without what they hold
        # Ids of the workers of each queue, in the order in which they came; none is empty.
        self.workers_by_queue: dict[Name, dict[int, None]] = {}
        # Grows whenever a worker comes, goes, or changes what it could take. Another node may count
        # otherwise: it only tells whether a conclusion still holds.
        self.workers_version = 0
        self.reply_bytes = 0  # of all kept replies
        # By kind, in the order in which an ending session releases them.
        self.releases: dict[int, Release] = {}
        self.worker_left: Callable[[Context, Session], None]  # a hook of `coord.core.tasks`

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [self.sessions, self.replies]

    def release_by(self, releases: Iterable[tuple[int, Release]]) -> None:
        """Set how the keys of each kind are released."""
        self.releases = dict(sorted(releases, key=_kind_of))

    def hold(self, session_id: int, kind: int, key: Any) -> None:
        """Record that the session holds this key."""
        held = self.sessions[session_id].held
        of_kind = held.get(kind)
        if of_kind is None:
            held[kind] = {key: None}
        else:
            of_kind[key] = None

    def let_go(self, session_id: int, kind: int, key: Any) -> None:
        """Record that the session no longer holds this key."""
        del self.sessions[session_id].held[kind][key]


def _kind_of(pair: tuple[int, Release]) -> int:
    return pair[0]


_NO_KEYS: Final[dict[Any, None]] = {}


def held_by(session: Session, kind: int) -> dict[Any, None]:
    """Return the keys of one kind that a session holds, for reading only, in the order in which it
    got them."""
    return session.held.get(kind, _NO_KEYS)


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> SessionTables:
    """Return empty session tables. Sessions depend on no other domain."""
    return SessionTables()


def known_session(tables: SessionTables, session_id: int) -> Session:
    """Return the session that a row of a snapshot names. Raises SnapshotFormatError if there is
    none."""
    session = tables.sessions.get(session_id)
    if session is None:
        raise SnapshotFormatError(f"a row refers to session {session_id}, which does not exist")
    return session


def index_session(tables: SessionTables, session: Session) -> None:
    """Count a new session, and index it by its nonce, name, user and, for a worker, its queues."""
    tables.sessions_size += session_size(session)
    tables.session_by_nonce[session.nonce_key] = session.session_id
    name = session.full_name
    tables.sessions_by_name[name] = tables.sessions_by_name.get(name, 0) + 1
    if session.user:
        tables.sessions_by_user[session.user] = tables.sessions_by_user.get(session.user, 0) + 1
    if session.kind == WORKER_KIND:
        tables.workers_version += 1
        for queue in session.queues:
            ids = tables.workers_by_queue.setdefault((session.namespace, queue), {})
            ids[session.session_id] = None


def unindex_session(tables: SessionTables, session: Session) -> None:
    """Undo `index_session`. A newer session may have taken over the nonce."""
    tables.sessions_size -= session_size(session)
    if tables.session_by_nonce.get(session.nonce_key) == session.session_id:
        del tables.session_by_nonce[session.nonce_key]
    _count_down(tables.sessions_by_name, session.full_name)
    if session.user:
        _count_down(tables.sessions_by_user, session.user)
    if session.kind == WORKER_KIND:
        tables.workers_version += 1
        for queue in set(session.queues):
            ids = tables.workers_by_queue[session.namespace, queue]
            del ids[session.session_id]
            if not ids:
                del tables.workers_by_queue[session.namespace, queue]


def _count_down(counts: dict[Any, int], key: Any) -> None:
    if counts[key] == 1:
        del counts[key]
    else:
        counts[key] -= 1


def drop_replies(tables: SessionTables, session: Session, at_most: int) -> None:
    """Drop up to `at_most` kept replies of a session, oldest first."""
    session_id, size = session.session_id, 0
    for sequence in session.replies[:at_most]:
        size += tables.replies.remove((session_id, sequence))[2]
    session.reply_bytes -= size
    tables.reply_bytes -= size
    del session.replies[:at_most]


def rebuild(ctx: Context, tables: SessionTables) -> None:
    """Rebuild the data that is derived from the rows of sessions and kept replies."""
    for session in tables.sessions.values():
        index_session(tables, session)
        ctx.session_timers.arm(SESSION_TIMER, session.session_id, session.expires_at_ms)
    for (session_id, sequence), (_, _, size) in tables.replies.items():
        owner = known_session(tables, session_id)
        owner.replies.append(sequence)
        owner.reply_bytes += size
        tables.reply_bytes += size


_SESSION_BYTES: Final = 1_350


def tables_size(tables: SessionTables) -> int:
    """Return the size of all sessions and the replies that are kept for them."""
    return tables.sessions_size + tables.reply_bytes


def session_size(session: Session) -> int:
    """Return the size of a session without what it holds."""
    size = _SESSION_BYTES + len(session.name) + labels_size(session.labels)
    return size + sum(ITEM_BYTES + len(queue) for queue in session.queues)
