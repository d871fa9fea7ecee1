"""coord.v1.Sessions: the service that opens, extends, closes and lists sessions."""

from __future__ import annotations

from collections.abc import Iterable

from coord.core.base.access import ALL_NAMES, Span, Thing
from coord.core.base.paging import page_limit
from coord.core.base.refusal import session_not_found
from coord.core.sessions.commands import KeepAlive
from coord.core.sessions.queries import SessionInfo, session_info, session_step
from coord.core.state import State
from coord.node.codec.sessions import SessionKind
from coord.node.rpc.call import Call, Method, read_method
from coord.node.rpc.needs import reads
from coord.node.rpc.paging import MAX_PAGE_BYTES, page_of
from coord.node.rpc.services.context import Backend, accepted
from coord.node.rpc.status import refusal
from coord.pb import session_pb2 as pb

_PATH = "/coord.v1.Sessions/"


class SessionService:
    """The methods for sessions."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._list_needs = reads(Thing.SESSION, self._listed)

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        yield Method(f"{_PATH}KeepAlive", self.keep_alive, needs=None, writes=True)
        yield read_method(f"{_PATH}List", self.list_sessions, self._list_needs, MAX_PAGE_BYTES)

    def _listed(self, state: State, namespace: str, call: Call) -> Iterable[Span]:
        """Any caller may look up a session of its own, or learn that it has ended."""
        session = state.sessions.get(wanted := call.parse(pb.ListSessionsRequest).session_id)
        is_absent = session is None or session.namespace != namespace
        is_own = session is not None and session.belongs_to(self._backend.rules.caller(call))
        return () if wanted and (is_absent or is_own) else (ALL_NAMES,)

    async def keep_alive(self, call: Call) -> bytes:
        """Extend a session. The request is held back briefly, so that many requests share one log
        entry."""
        backend = self._backend
        command, request_id = backend.decode(SessionKind.KEEP_ALIVE, call, keep=True)
        load = _take_load(call)
        assert isinstance(command, KeepAlive)
        session = backend.state.sessions.get(command.session_id)
        if session is None:
            # Only a linearizable read can confirm that the session is missing. The call is then
            # refused without a log entry.
            session = (await backend.newest()).sessions.get(command.session_id)
            if session is None:
                raise refusal(session_not_found(command.session_id))
        hold_ms = backend.hold_for(session.expires_at_ms - backend.clock.stamp_ms())
        reply = accepted(
            await backend.submit(SessionKind.KEEP_ALIVE, call, command, request_id, hold_ms)
        )
        if load is not None:  # the renewal has proved that the caller owns the session
            now_ms = backend.clock.now_ms()
            backend.worker_loads.store(command.session_id, load, now_ms, session.ttl_ms)
        return backend.respond(call, SessionKind.KEEP_ALIVE, command, reply)

    async def list_sessions(self, call: Call) -> bytes:
        """Return a page of open sessions by id."""
        request = call.parse(pb.ListSessionsRequest)
        backend, namespace = self._backend, call.namespace
        state = await backend.read(call, answer_bytes=MAX_PAGE_BYTES)

        def show(session_id: int) -> pb.SessionInfo:
            session = backend.state.sessions[session_id]
            return _session_info(session_info(backend.state, session, backend.clock.now_ms()))

        if wanted := request.session_id:
            backend.rules.check(call, self._list_needs, call)  # it may have opened meanwhile
            found = session_step(state, request.kind, 1, wanted - 1, namespace).found
            return backend.show(pb.ListSessionsResponse(sessions=map(show, {wanted} & {*found})))
        page = await page_of(
            lambda count, behind: session_step(
                backend.state, request.kind, count, behind, namespace
            ),
            show,
            page_limit(state.limits, request.limit),
            request.after_session_id,
        )
        return backend.show(pb.ListSessionsResponse(sessions=page.items, more=page.more))


def _take_load(call: Call) -> pb.WorkerLoad | None:
    """Remove the load report from a renewal, so that it stays out of the log."""
    request = call.message
    assert isinstance(request, pb.KeepAliveRequest)
    if not request.HasField("load"):
        return None
    load = pb.WorkerLoad()
    load.CopyFrom(request.load)
    request.ClearField("load")
    call.rewrite(request)
    return load


def _session_info(info: SessionInfo) -> pb.SessionInfo:
    return pb.SessionInfo(
        session_id=info.session_id,
        kind=info.kind,
        name=info.name,
        labels=dict(info.labels),
        queues=info.queues,
        slots=info.slots,
        ttl_ms=info.ttl_ms,
        remaining_ms=info.remaining_ms,
        tasks_held=info.tasks_held,
        locks_held=info.locks_held,
        create_revision=info.create_revision,
        opened_unix_ms=info.opened_unix_ms,
        stuck_task_ids=info.stuck,
    )
