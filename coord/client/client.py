"""The client, wired together."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Callable, Iterable, Mapping, Sequence
from types import TracebackType
from typing import Final

from coord.client.auth import Auth
from coord.client.cluster import Cluster
from coord.client.context import ClientContext
from coord.client.deployments import Deployments
from coord.client.journal import Journal
from coord.client.kv import Kv
from coord.client.limits import Limits
from coord.client.locks import Locks
from coord.client.session import SessionKeeper, SessionOptions, Writer
from coord.client.sessions import Sessions
from coord.client.tasks.queues import Queues
from coord.client.tasks.tasks import Tasks
from coord.client.transport.access import reach
from coord.client.transport.discovery import Discovery
from coord.client.transport.forks import check_new, forks
from coord.client.transport.retry import Caller
from coord.client.workers import Workers
from coord.client.workflows.workflows import Workflows
from coord.security.credentials import Given

# gRPC reports the end of cancelled calls to the event loop a moment later. If the loop is closed by
# then, as at the end of asyncio.run, a traceback appears on standard error.
_LAST_EVENTS_S: Final = 0.005


class Client:
    """A connection to the cluster through any of its nodes; use it as `async with Client(...)`.

    `endpoints` is "host:port,host:port" or an iterable of "host:port". Without it, the client uses
    those of COORD_ENDPOINTS, or else 127.0.0.1:7400. An endpoint that is not HOST:PORT raises
    ValueError. `name` identifies the client for people (default: host:pid). Nothing happens until
    the first call, which looks for the leader. The first write opens a session of `session_ttl_ms`,
    and the client keeps it alive from then on. `timeout_ms` bounds each call, including its
    retries.

    With `use_session=False`, writes are not deduplicated, so they are not repeated once their
    outcome is unknown; locks and claims still open a session. With `end_session=False`, the client
    leaves its session to run out when it closes.

    `credentials` are a `Credentials`, or the path of a file with them. `token` replaces its token.
    Without both, the client uses those of COORD_TOKEN and COORD_CREDENTIALS, or of the file
    that `coord login` has written. Credentials that cannot be used raise a ValueError. With
    credentials, TLS secures all connections. `namespace` is that of the queues, locks and other
    names that the client uses (default: COORD_NAMESPACE, or that of the credentials).

    `kind`, `labels`, `queues` and `slots` describe the session to others; workers set them.

    A client belongs to the event loop on which it is first used. A client does not survive a fork:
    in a child process it raises ClientClosedError, and so does a new client there if the parent had
    used one."""

    def __init__(
        self,
        endpoints: str | Iterable[str] | None = None,
        *,
        credentials: Given | None = None,
        token: str = "",
        namespace: str = "",
        name: str = "",
        session_ttl_ms: int = 15_000,
        timeout_ms: int = 10_000,
        kind: str = "client",
        labels: Mapping[str, str] | None = None,
        queues: Sequence[str] = (),
        slots: int = 0,
        use_session: bool = True,
        end_session: bool = True,
    ) -> None:
        check_new()
        parts, access = reach(endpoints, credentials, token=token, namespace=namespace)
        options = SessionOptions(
            ttl_ms=session_ttl_ms,
            kind=kind,
            name=name or f"{socket.gethostname()}:{os.getpid()}",
            labels=dict(labels or {}),
            queues=tuple(queues),
            slots=slots,
        )
        self._end_session = end_session
        self._discovery = Discovery(parts, access)
        caller = Caller(self._discovery)
        keeper = SessionKeeper(caller, options, timeout_ms)
        writer = Writer(caller, keeper, use_session=use_session)
        self._core = ClientContext(
            caller, keeper, writer, timeout_ms, options.name, made_after_forks=forks()
        )
        self.tasks = Tasks(self._core)
        self.queues = Queues(self._core)
        self.workflows = Workflows(self._core)
        self.journal = Journal(self._core)
        self.limits = Limits(self._core)
        self.workers = Workers(self._core)
        self.deployments = Deployments(self._core)
        self.locks = Locks(self._core)
        self.kv = Kv(self._core)
        self.sessions = Sessions(self._core)
        self.cluster = Cluster(self._core)
        self.auth = Auth(self._core)

    @property
    def endpoints(self) -> tuple[str, ...]:
        """All nodes known so far, the given ones first."""
        return self._discovery.addresses

    @property
    def session_id(self) -> int:
        """The id of the open session; 0 = none is open."""
        return self._core.keeper.session_id

    async def open_session(self, *, timeout_ms: int | None = None) -> int:
        """Open the session now instead of with the first write, and return its id."""
        session = await self._core.keeper.get(self._core.deadline(timeout_ms))
        return session.session_id

    def report_stuck(self, task_ids: Sequence[str]) -> None:
        """Tell the cluster which tasks have handlers that do not end and keep their slots; workers
        call this. `sessions.list` shows these tasks. Call it on the event loop."""
        self._core.keeper.report_stuck(task_ids)

    def on_session_lost(self, callback: Callable[[int], object]) -> Callable[[], None]:
        """Call `callback` with the id of a session that the cluster says is over: its locks are
        released, and its tasks go to others. Later calls open a new session. Returns a function
        that removes the callback. The callback runs on the event loop."""
        return self._core.keeper.on_lost(callback)

    async def close(self) -> None:
        """End the session and all connections. Calls under way end at once, with ClientClosedError,
        or with OutcomeUnknownError if they may have been carried out. A second call does
        nothing."""
        if self._core.closed:
            return
        self._core.closed = True
        if self._core.made_after_forks != forks():
            return  # everything belongs to the parent
        await self._core.caller.close()
        await self.tasks._close()
        await self.journal._close()
        await self.locks._close()
        await self._core.keeper.close(end_session=self._end_session)
        await self._discovery.close()
        await asyncio.sleep(_LAST_EVENTS_S)

    async def __aenter__(self) -> Client:
        self._core.check_usable()
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        closing = asyncio.ensure_future(self.close())
        try:
            await asyncio.shield(closing)
        except asyncio.CancelledError:
            await asyncio.wait({closing})
            raise
