"""What etcd's streams have in common: the metadata `hasleader`, and logins that expire."""

from __future__ import annotations

import asyncio
from typing import Final, TypeVar

from coord.common import clock
from coord.core.auth.authorize import valid_grants
from coord.core.auth.records import TokenKind
from coord.node.rpc.services.context import Backend
from coord.node.rpc.streams.protocol import Stream, StreamHandle, StreamService
from coord.node.runtime import errors
from coord.node.runtime.errors import CallError, Code, ServiceReason
from coord.pb import etcd_rpc_pb2 as pb

NO_LEADER: Final = "etcdserver: no leader"
TICK_S: Final = 1.0
_LEADERLESS_TICKS: Final = 3  # in a row; an ordinary election ends no stream
_CUT_OFF_MS: Final = 5_000


def header_of(backend: Backend, revision: int | None = None) -> pb.ResponseHeader:
    """Return the header of a response, by default with the applied revision."""
    backend.encoder.at(backend.leadership.term, backend.state.revision)
    return backend.encoder.etcd_header(backend.state.key_revision if revision is None else revision)


class EtcdStream(Stream):
    """An open stream of etcd's API. Raises CallError if it requires a leader and the node has
    lost contact with it. During an election, a new stream waits like an open one."""

    def __init__(self, backend: Backend, handle: StreamHandle) -> None:
        self.backend = backend
        self.handle = handle
        self.requires_leader = handle.context.metadata.get("hasleader") == "true"
        if self.requires_leader and backend.leadership.leader_id is None and _is_cut_off(backend):
            raise _no_leader()
        self._expiry = self._end_with_login()

    def _end_with_login(self) -> asyncio.TimerHandle | None:
        """etcd's clients give up a stream that ends as UNAUTHENTICATED, but after UNAVAILABLE they
        log in again and resume."""
        grants = valid_grants(self.backend.state, self.handle.caller.principal)
        token = None if grants is None else grants.token
        if token is None or token.kind is not TokenKind.LOGIN or not token.expires_wall_ms:
            return None
        left_s = (token.expires_wall_ms - self.backend.clock.wall_ms()) / 1_000
        return asyncio.get_running_loop().call_later(left_s, self._expire, token.expires_wall_ms)

    def _expire(self, wall_ms: int) -> None:
        if valid_grants(self.backend.state, self.handle.caller.principal, wall_ms) is not None:
            self._expiry = self._end_with_login()  # the token was renewed
            return
        expired = CallError(Code.UNAVAILABLE, "UNAUTHENTICATED", "etcdserver: invalid auth token")
        self.handle.fail(expired)

    def leave(self) -> None:
        self.handle.fail(errors.shutting_down())

    async def close(self) -> None:
        if self._expiry is not None:
            self._expiry.cancel()


AnyStream = TypeVar("AnyStream", bound=EtcdStream)


class EtcdStreams(StreamService[AnyStream]):
    """A kind of stream of etcd's API. `open` must call `keep_ticking`."""

    is_etcd = True

    def __init__(self, backend: Backend) -> None:
        super().__init__()
        self.backend = backend
        self._timer: asyncio.TimerHandle | None = None
        self._is_rare = False
        self._leaderless_ticks = 0

    def keep_ticking(self) -> None:
        """Call `tick` every second for as long as there are streams."""
        # On virtual time, ticks without a purpose would make advancing by days slow.
        is_rare = clock.sure_contact_ms > 0 and not self.has_periodic_work
        if self._timer is not None and self._is_rare and not is_rare:
            self._timer.cancel()
            self._timer = None
        if self._timer is None:
            self._is_rare = is_rare
            after_s = clock.sure_contact_ms / 1_000 if is_rare else TICK_S
            self._timer = asyncio.get_running_loop().call_later(after_s, self._on_time)

    @property
    def has_periodic_work(self) -> bool:
        """True if `tick` has something to do even on a node that cannot be cut off."""
        return False

    def tick(self) -> None:
        """End the streams that require a leader, if this node has had none for a while."""
        backend = self.backend
        if backend.leadership.leader_id is not None and not _is_cut_off(backend):
            self._leaderless_ticks = 0
            return
        self._leaderless_ticks += 1
        if self._leaderless_ticks >= _LEADERLESS_TICKS:
            for stream in self.streams:
                if stream.requires_leader:
                    stream.handle.fail(_no_leader())

    def _on_time(self) -> None:
        self._timer = None
        if self.streams:
            self.keep_ticking()
            self.tick()
        else:
            self._leaderless_ticks = 0


def _is_cut_off(backend: Backend) -> bool:
    return (backend.replicator.age_ms() or 0) > _CUT_OFF_MS


def _no_leader() -> CallError:
    return CallError(Code.UNAVAILABLE, ServiceReason.NO_LEADER, NO_LEADER)
