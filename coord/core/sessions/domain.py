"""The session domain: the liveness of clients, and the replies that are kept for them."""

from __future__ import annotations

from typing import Final

from coord.core.base.replies import ReplyKind
from coord.core.domain import domain_of_tables
from coord.core.sessions.access import ACCESS
from coord.core.sessions.bounds import BOUNDS
from coord.core.sessions.checks import check
from coord.core.sessions.commands import (
    CloseSession,
    KeepAlive,
    OpenSession,
    SessionKept,
    SessionOpened,
)
from coord.core.sessions.cost import COSTS
from coord.core.sessions.digests import DIGESTS
from coord.core.sessions.handlers import (
    close_session,
    expire_session,
    keep_alive,
    open_session,
    rebuild,
)
from coord.core.sessions.kinds import SESSION_TIMER
from coord.core.sessions.sizes import tables_size
from coord.core.sessions.tables import make_tables

SESSIONS: Final = domain_of_tables(
    "sessions",
    tables=make_tables,
    handlers={
        OpenSession: open_session,
        KeepAlive: keep_alive,
        CloseSession: close_session,
    },
    access=ACCESS,
    bounds=BOUNDS,
    digests=DIGESTS,
    rebuild=rebuild,
    check=check,
    size=tables_size,
    due={SESSION_TIMER: expire_session},
    replies={3: ReplyKind(SessionOpened), 4: ReplyKind(SessionKept)},
    costs=COSTS,
    refused_last=frozenset({OpenSession}),
)
