"""The `Client` class. Each service, such as `client.tasks`, is imported and created on first use,
so a short command loads only those that it calls. See `coord.client.preloaded` for programs."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping, Sequence
from contextlib import aclosing
from functools import cached_property
from types import TracebackType
from typing import Final

from coord.client.context import ClientContext
from coord.client.durations import Duration, to_ms
from coord.client.name_lists import name_list
from coord.client.session import SessionKeeper, SessionOptions, Writer
from coord.client.transport.access import reach
from coord.client.transport.discovery import Discovery
from coord.client.transport.forks import check_new, forks
from coord.client.transport.retry import Caller
from coord.embedded.directory import directory_of
from coord.security.credentials import Given
lazy from coord.client.auth import Auth
lazy from coord.client.backups import Backups
lazy from coord.client.blobs.blobs import Blobs
lazy from coord.client.boards.boards import Boards
lazy from coord.client.bulk.bulk import Bulk
lazy from coord.client.cluster import Cluster
lazy from coord.client.deployments import Deployments
lazy from coord.client.history.history import History
lazy from coord.client.journal import Journal
lazy from coord.client.keys.leases import Leases
lazy from coord.client.kv import Kv
lazy from coord.client.limits import Limits
lazy from coord.client.locks import Locks
lazy from coord.client.mailboxes.mailboxes import Mailboxes
lazy from coord.client.output_types import TreeEvent
lazy from coord.client.primitives.barriers import Barriers
lazy from coord.client.primitives.elections import Elections
lazy from coord.client.primitives.grants import Grants
lazy from coord.client.primitives.groups import Groups
lazy from coord.client.primitives.semaphores import Semaphores
lazy from coord.client.runs.trees import TreeReading
lazy from coord.client.schedules.schedules import Schedules
lazy from coord.client.sessions import Sessions
lazy from coord.client.tasks.queues import Queues
lazy from coord.client.tasks.tasks import Tasks
lazy from coord.client.topics.topics import Topics
lazy from coord.client.workers import Workers
lazy from coord.client.workflows.workflows import Workflows

# gRPC reports the end of cancelled calls to the event loop a moment later. If the loop is closed by
# then, as at the end of asyncio.run, a traceback appears on standard error.
_LAST_EVENTS_S: Final = 0.005


class Client:
    """A client for a cluster. Use it as a context manager: `async with Client(...) as client`.

    `endpoints` lists one or more nodes, as "host:port,host:port" or an iterable of "host:port". It
    defaults to COORD_ENDPOINTS, then to 127.0.0.1:7400. A malformed endpoint raises ValueError. The
    client connects and finds the leader on its first call. `timeout_ms` limits each call, including
    retries, and each page of a listing. `name` is a display name (default: host:pid).

    The first write opens a session with a TTL of `session_ttl_ms`, which the client keeps alive.
    With `use_session=False`, writes are not deduplicated, so a write with an unknown outcome is not
    retried; locks and claims still open a session. With `end_session=False`, closing the client
    leaves its session to expire.

    `credentials` is a `Credentials` object or the path of a credentials file, and `token` overrides
    the token in it. If you pass neither, the client uses COORD_TOKEN and COORD_CREDENTIALS, or the
    file written by `coord login`. Unusable credentials raise ValueError. A client with credentials
    uses TLS for all connections.

    `namespace` scopes the queues, locks and other names that the client uses. It defaults to
    COORD_NAMESPACE, then to the namespace in the credentials. With a namespace, keys must
    start with `NAMESPACE/`.

    The client compresses large payloads, results, checkpoints, outcomes, signal values and blobs
    when that pays. Readers always get plain bytes. `compress=False` turns this off.

    Workers set `kind`, `labels`, `queues` and `slots` to describe their session in listings.

    A client is bound to the event loop on which it is first used. Clients are not fork-safe: calls
    in a forked child raise ClientClosedError, even on a new client if the parent process had used
    one.
    """

    def __init__(
        self,
        endpoints: str | Iterable[str] | None = None,
        *,
        credentials: Given | None = None,
        token: str = "",
        namespace: str = "",
        name: str = "",
        session_ttl_ms: Duration = 15_000,
        timeout_ms: Duration = 10_000,
        kind: str = "client",
        labels: Mapping[str, str] | None = None,
        queues: Sequence[str] = (),
        slots: int = 0,
        use_session: bool = True,
        end_session: bool = True,
        compress: bool = True,
    ) -> None:
        timeout_ms = to_ms(timeout_ms)
        check_new()
        parts, access = reach(endpoints, credentials, token=token, namespace=namespace)
        options = SessionOptions(
            ttl_ms=to_ms(session_ttl_ms),
            kind=kind,
            name=name or f"{socket.gethostname()}:{os.getpid()}",
            labels=dict(labels or {}),
            queues=name_list("queues", queues),
            slots=slots,
            compress=compress,
            store=directory_of(parts[0]) if end_session else None,
        )
        self._end_session = end_session
        self._discovery = Discovery(parts, access)
        caller = Caller(self._discovery)
        keeper = SessionKeeper(caller, options, timeout_ms)
        writer = Writer(caller, keeper, use_session=use_session)
        self._core = ClientContext(
            caller, keeper, writer, timeout_ms, options.name, made_after_forks=forks()
        )

    @cached_property
    def tasks(self) -> Tasks:
        return Tasks(self._core)

    @cached_property
    def queues(self) -> Queues:
        return Queues(self._core)

    @cached_property
    def workflows(self) -> Workflows:
        return Workflows(self._core)

    @cached_property
    def topics(self) -> Topics:
        return Topics(self._core)

    @cached_property
    def bulk(self) -> Bulk:
        return Bulk(self._core)

    @cached_property
    def history(self) -> History:
        return History(self._core)

    @cached_property
    def journal(self) -> Journal:
        return Journal(self._core)

    @cached_property
    def limits(self) -> Limits:
        return Limits(self._core)

    @cached_property
    def workers(self) -> Workers:
        return Workers(self._core)

    @cached_property
    def deployments(self) -> Deployments:
        return Deployments(self._core)

    @cached_property
    def schedules(self) -> Schedules:
        return Schedules(self._core)

    @cached_property
    def locks(self) -> Locks:
        return Locks(self._core, self._grants)

    @cached_property
    def semaphores(self) -> Semaphores:
        return Semaphores(self._core, self._grants)

    @cached_property
    def barriers(self) -> Barriers:
        return Barriers(self._core, self._grants)

    @cached_property
    def elections(self) -> Elections:
        return Elections(self._core, self._grants)

    @cached_property
    def groups(self) -> Groups:
        return Groups(self._core, self._grants)

    @cached_property
    def mailboxes(self) -> Mailboxes:
        return Mailboxes(self._core, self.topics)

    @cached_property
    def kv(self) -> Kv:
        return Kv(self._core)

    @cached_property
    def leases(self) -> Leases:
        return Leases(self._core)

    @cached_property
    def blobs(self) -> Blobs:
        return Blobs(self._core)

    @cached_property
    def boards(self) -> Boards:
        return Boards(self._core)

    @cached_property
    def sessions(self) -> Sessions:
        return Sessions(self._core)

    @cached_property
    def cluster(self) -> Cluster:
        return Cluster(self._core)

    @cached_property
    def backups(self) -> Backups:
        return Backups(self._core)

    @cached_property
    def auth(self) -> Auth:
        return Auth(self._core)

    @cached_property
    def _grants(self) -> Grants:
        return Grants(self._core)

    @property
    def endpoints(self) -> tuple[str, ...]:
        """The addresses of all known nodes of the cluster, starting with the configured ones."""
        return self._discovery.addresses

    @property
    def session_id(self) -> int:
        """The ID of the current session, or 0 if none is open."""
        return self._core.keeper.session_id

    async def open_session(self, *, timeout_ms: Duration | None = None) -> int:
        """Open the session now instead of on the first write, and return its ID."""
        session = await self._core.keeper.get(self._core.deadline(timeout_ms))
        return session.session_id

    def report_stuck(self, task_ids: Sequence[str]) -> None:
        """Report tasks whose handlers ignore cancellation and still occupy their slots. Workers
        call this, and `sessions.list` shows the tasks. Must be called on the event loop."""
        self._core.keeper.report_stuck(name_list("task_ids", task_ids))

    def on_session_lost(self, callback: Callable[[int], object]) -> Callable[[], None]:
        """Register a callback that receives the session ID when the cluster reports that the
        session has ended. By then its locks are released and its tasks are available to other
        workers. Later calls open a new session. Returns a function that unregisters the callback.
        The callback runs on the event loop."""
        return self._core.keeper.on_lost(callback)

    async def stream_tree(
        self, task_id: str, *, after: str = "", timeout_ms: Duration | None = None
    ) -> AsyncGenerator[TreeEvent]:
        """Yield the output of a task and of all tasks below it, until all have finished.

        Each task has the events of `tasks.stream`, in order, and they begin with an OutputReset.
        To resume, pass the `position` of the last event as `after`.

        Raises NotFoundError if the task does not exist, and CoordError if no node can be reached
        for `timeout_ms`.
        """
        self._core.check_usable()
        limit_ms = self._core.timeout_or_default(timeout_ms)
        reading = TreeReading(self._core, self.tasks.stream, task_id, after, limit_ms)
        async with aclosing(reading.events()) as events:
            async for event in events:
                yield event

    async def close(self) -> None:
        """End the session and close all connections. Calls in flight fail immediately with
        ClientClosedError, or with OutcomeUnknownError if they may have taken effect. Closing again
        has no effect."""
        created = vars(self)
        if "topics" in created and not self._core.closed and self._core.made_after_forks == forks():
            await self.topics._stop_consumers()  # first, because it needs the session
        if self._core.closed:
            return
        self._core.closed = True
        if self._core.made_after_forks != forks():
            return  # everything belongs to the parent
        await self._core.caller.close()
        for name in ("tasks", "topics", "journal", "kv", "leases"):
            if name in created:
                await created[name]._close()
        if "_grants" in created:
            await self._grants.close()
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
