"""The record of a session, the replies that it keeps, and their rows."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, Final

from coord.core.base.context import Caller
from coord.core.base.names import DEFAULT_NAMESPACE, Name
from coord.core.base.request import Labels, labels_in_row
from coord.core.base.table import GivenRow, Row
from coord.core.batch import Reply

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
    opened_with: int = 0  # the `Caller.confined_to` of whoever opened it; from level 7 on
    # ---- derived
    # Keys by kind (`coord.core.base.holdings`), in the order in which the session got them.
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

    def belongs_to(self, caller: Caller | None) -> bool:
        """Return whether a caller may use the session. Without rules, everybody may."""
        return caller is None or caller.owns(self.user, self.session_id, self.opened_with)

    def serves(self, queue: Name) -> bool:
        """Return whether the session is a worker of this queue."""
        return self.kind == WORKER_KIND and self.namespace == queue[0] and queue[1] in self.queues


# A kept reply: the reply, the digest of the request (`Registry.digest_of`; 0 if none was recorded),
# and the size of the reply (`coord.core.base.replies`), which is derived. One is created for every
# request, and a plain tuple takes a tenth of the time of a named one.
KeptReply = tuple[Reply, int, int]


def encode_session(_: int, s: Session) -> Row:
    """Return the row of a session. What came after feature level 0 is in the row only if it is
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


def decode_session(row: GivenRow) -> tuple[int, Session]:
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
