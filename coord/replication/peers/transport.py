"""The transport of messages between the nodes of a cluster, over TCP.

Theory of operation. Every node dials every other node. The connection that it dialled carries its
messages to the peer, and the one that it accepted carries the messages of the peer. So there is one
connection for each peer and direction. The messages of each direction arrive in order, and are only
lost when a connection breaks. A newer connection of a peer closes the older one before it is
accepted, and nothing from the older one is delivered after that. A connection belongs to a peer
only after the handshake has named the right cluster, the two right nodes and a supported protocol
version, and no other history than that of this node.

Nothing here blocks, or raises an exception because of a peer's behaviour. Each outgoing buffer is
bounded: a message that does not fit is not sent, and the caller is told. A silent connection (no
pong, no message) is closed after the read timeout, so that a vanished machine is noticed. All
methods belong to one event loop.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import random
import ssl
from collections.abc import Callable, Mapping
from dataclasses import field
from typing import Any

import structlog

from coord.common.durations import backoff
from coord.common.records import dataclass
from coord.replication.epoch import are_other_histories, mismatch
from coord.replication.peers.connections import Incoming, OutgoingConnection
from coord.replication.peers.frames import packer
from coord.replication.peers.handshake import (
    Hello,
    Refusal,
    RefusedError,
    Welcome,
    check_hello,
    split_address,
)
from coord.replication.peers.log import PeerLog
from coord.replication.peers.lookup import ip_addresses
from coord.replication.peers.runs import PeerRuns
from coord.replication.peers.tls import CertificateWatch, PeerSecurity
from coord.replication.peers.tls_acceptor import TlsAcceptor
from coord.replication.raft.levels import Levels, too_low
from coord.replication.raft.replica_ports import OwnRun

log = structlog.get_logger(__name__)

MAX_UNKNOWN_CONNECTIONS = 64  # accepted, but not yet past the handshake
_COPIED = frozenset({Refusal.OLDER_COPY, Refusal.CLONE})
_LASTING = _COPIED | {Refusal.LEVEL_TOO_LOW, Refusal.BEYOND_REASON, Refusal.OTHER_EPOCH}


@dataclass(frozen=True, slots=True)
class TransportLimits:
    """The sizes and timeouts of a transport."""

    max_frame_bytes: int = 64 * 1024 * 1024
    send_buffer_bytes: int = 32 * 1024 * 1024  # for each peer
    connect_timeout_ms: int = 1_000  # to connect and to be welcomed
    tls_timeout_ms: int = 3_000  # the same with TLS, whose handshake takes processor time
    ping_interval_ms: int = 500
    read_timeout_ms: int = 3_000  # > ping_interval_ms; also how long a dead link can hold up
    backoff_min_ms: int = 20
    backoff_max_ms: int = 500
    one_way_after_ms: int = 5_000  # > backoff_max_ms; then a link that works one way is logged
    backoff_lasting_ms: int = 2_000  # after a refusal that only an operator can resolve


@dataclass(slots=True, eq=False)
class _Peer:
    """A configured peer and its connections. `outgoing` is set while the peer accepts it."""

    peer_id: str
    address: str
    dialling: asyncio.Task[None] | None = None
    outgoing: OutgoingConnection | None = None
    incoming: Incoming | None = None
    redial: asyncio.Event = field(default_factory=asyncio.Event)
    one_way_since: float | None = None  # when only one of the two directions began to work
    is_of_other_history: bool = False  # by its last handshake


class PeerTransport:
    """The node's end of all connections to its peers.

    `own_run()` returns the present run of this node, and `runs` knows those of the peers. The
    callbacks run on the event loop and must be set before `start`. `on_connected` and
    `on_disconnected` refer to the outgoing direction, which `send` uses.

    `on_called` is given the id and address of an unknown node of this cluster, and may make it a
    peer. Otherwise that node is refused, and gets the result of `members`, which may have about
    3 KiB. On the refused side, `on_refused` is called with it, unless it may be from another
    history. `on_copied` is called with a description if a peer has seen another run of this node
    that cannot exist, and `on_other_epoch` with the epoch of a peer whose lineage does not match.

    `levels` has the feature levels that this build supports and requires of peers. The transport
    records there what the peers advertise. With `security`, all connections use mutual TLS, and
    each node has to be the one that its certificate names."""

    def __init__(
        self,
        self_id: str,
        cluster_id: str,
        own_run: Callable[[], OwnRun],
        listen_address: str,
        *,
        on_message: Callable[[str, Any], None],
        on_connected: Callable[[str], None] = lambda peer_id: None,
        on_disconnected: Callable[[str], None] = lambda peer_id: None,
        on_refused: Callable[[str, object], None] = lambda peer_id, members: None,
        on_copied: Callable[[str, str], None] = lambda peer_id, what: None,
        on_other_epoch: Callable[[str, str], None] = lambda peer_id, epoch: None,
        on_called: Callable[[str, str], None] = lambda peer_id, address: None,
        members: Callable[[], object] = lambda: None,
        runs: PeerRuns | None = None,
        levels: Levels | None = None,
        limits: TransportLimits | None = None,
        rng: random.Random | None = None,
        security: PeerSecurity | None = None,
    ) -> None:
        self.on_message = on_message
        self.on_connected = on_connected
        self.on_disconnected = on_disconnected
        self.on_refused = on_refused
        self.on_copied = on_copied
        self.on_other_epoch = on_other_epoch
        self.on_called = on_called
        self.members = members
        self._runs = runs or PeerRuns()
        self._levels = levels or Levels()
        self._self_id = self_id
        self._cluster_id = cluster_id
        self._own_run = own_run
        self._listen_address = listen_address
        self._pack = packer()
        self._limits = limits or TransportLimits()
        self._rng = rng or random.Random()
        self._security = security
        self._tls_acceptor: TlsAcceptor | None = None
        self._certificate_watch = CertificateWatch(security, self._rng) if security else None
        self._peers: dict[str, _Peer] = {}
        self._accepted: set[Incoming] = set()
        self._accept_count = 0
        self._server: asyncio.Server | None = None
        self._watching: asyncio.Task[None] | None = None
        self._running = False
        self._log = PeerLog(log.bind(node_id=self_id))

    @property
    def one_way(self) -> tuple[str, ...]:
        """The peers that are connected to this node, but do not answer at their address."""
        return tuple(
            peer.peer_id
            for peer in self._peers.values()
            if peer.incoming is not None and peer.outgoing is None
        )

    @property
    def of_other_history(self) -> tuple[str, ...]:
        """The peers whose last handshake named another history."""
        return tuple(peer.peer_id for peer in self._peers.values() if peer.is_of_other_history)

    def callers(self) -> list[str]:
        """Return the peers whose connections to this node are open."""
        return [peer.peer_id for peer in self._peers.values() if peer.incoming is not None]

    async def start(self) -> None:
        """Listen for peers, and dial the known ones. Raises OSError if listening fails."""
        host, port = split_address(self._listen_address)
        loop = asyncio.get_running_loop()
        self._running = True
        try:
            self._server = await loop.create_server(
                self._acceptor(), host, port, reuse_address=True
            )
        except OSError as error:
            self._running = False
            why = os.strerror(error.errno).lower() if error.errno and error.errno > 0 else error
            raise OSError(f"cannot listen for peers on {self._listen_address}: {why}") from error
        except BaseException:
            self._running = False
            raise
        self._watching = asyncio.create_task(self._watch(), name="peer-transport-watch")
        for peer in self._peers.values():
            self._start_dialling(peer)

    async def stop(self) -> None:
        """Close all connections. No callback is called from now on. Idempotent."""
        self._running = False
        server, self._server = self._server, None
        if server is not None:
            await stop_listening(server)
        if self._tls_acceptor is not None:
            self._tls_acceptor.stop()
        tasks = [peer.dialling for peer in self._peers.values()] + [self._watching]
        self._watching = None
        for peer in self._peers.values():
            peer.dialling = None
        await _cancel([task for task in tasks if task is not None])
        for peer in self._peers.values():
            if peer.outgoing is not None:
                peer.outgoing.abort("stopped")
        for incoming in list(self._accepted):
            incoming.abort("stopped")
        if server is not None:
            await server.wait_closed()

    @property
    def listen_port(self) -> int:
        """The port in use, also if port 0 was requested. Only after `start`."""
        if self._server is None:
            raise RuntimeError("the transport is not listening")
        port: int = self._server.sockets[0].getsockname()[1]
        return port

    def set_peers(self, addresses: Mapping[str, str]) -> None:
        """Replace the set of peers (id -> `host:port`). The own id of this node is ignored.

        Connections of removed peers, and connections to peers that moved, are closed. Raises
        ValueError for a malformed address, in which case nothing is changed."""
        wanted = {peer_id: a for peer_id, a in addresses.items() if peer_id != self._self_id}
        for address in wanted.values():
            split_address(address)
        before = dict(self._peers)
        for peer in before.values():
            if wanted.get(peer.peer_id) != peer.address:
                self._remove_peer(peer, keep_incoming=peer.peer_id in wanted)
        for peer_id, address in wanted.items():
            known = before.get(peer_id)
            if known is None or known.address != address:
                peer = self._peers[peer_id] = _Peer(peer_id, address)
                peer.incoming = known.incoming if known else None
                self._start_dialling(peer)
        self._levels.keep(self._peers.keys())
        if self._security is not None:
            self._security.forward_keys.keep(self._peers.keys())

    def reconnect(self) -> None:
        """Close the connections of all peers, and dial them again."""
        addresses = {peer.peer_id: peer.address for peer in self._peers.values()}
        self.set_peers({})
        self.set_peers(addresses)

    def require_level(self, level: int) -> None:
        """Refuse all peers whose builds support less from now on, and close their connections."""
        if not self._levels.require(level):
            return
        for peer in list(self._peers.values()):
            incoming, outgoing = peer.incoming, peer.outgoing
            if incoming and incoming.hello and self._levels.is_too_low(incoming.hello.level):
                incoming.abort(too_low(peer.peer_id, incoming.hello.level, level))
            if outgoing and self._levels.is_too_low(outgoing.level):
                outgoing.abort(too_low(peer.peer_id, outgoing.level, level))

    def send(self, peer_id: str, message: object) -> bool:
        """Queue a message, without blocking. Return False if not connected, or if the buffer is
        full.

        True does not promise delivery. Raises ValueError for a message larger than
        `max_frame_bytes`."""
        peer = self._peers.get(peer_id)
        if peer is None or peer.outgoing is None:
            return False
        return peer.outgoing.send(self._pack(message), self._limits.send_buffer_bytes)

    def flush(self) -> None:
        """Write the messages of this turn of the loop now, instead of at its end."""
        for peer in self._peers.values():
            if peer.outgoing is not None:
                peer.outgoing.flush()

    def send_buffer_bytes(self, peer_id: str) -> int:
        """Return the bytes queued to a peer that the system has not taken yet; 0 if not
        connected."""
        peer = self._peers.get(peer_id)
        return peer.outgoing.buffered_bytes if peer and peer.outgoing else 0

    def connected(self, peer_id: str) -> bool:
        """Return whether messages can be sent to the peer now."""
        peer = self._peers.get(peer_id)
        return peer is not None and peer.outgoing is not None

    # Dialling

    def _start_dialling(self, peer: _Peer) -> None:
        if self._running and self._server is not None:
            name = f"peer-transport-dial-{peer.peer_id}"
            peer.dialling = asyncio.create_task(self._dial_forever(peer), name=name)

    async def _dial_forever(self, peer: _Peer) -> None:
        loop = asyncio.get_running_loop()
        limits = self._limits
        delay_ms = limits.backoff_min_ms
        # A callback below may remove the peer, which cancels this very task. If the backoff expires
        # at the same moment, asyncio reports only the timeout, so cancellation is not enough.
        while self._peers.get(peer.peer_id) is peer:
            peer.redial.clear()
            started = loop.time()
            try:
                await self._dial_once(peer)
            except (OSError, TimeoutError, RefusedError) as error:
                asked_for = f"node {peer.peer_id!r} of cluster {self._cluster_id!r}"
                self._log.unreachable(peer.peer_id, peer.address, error, asked_for)
                if not isinstance(error, RefusedError) and peer.incoming is None:
                    self._levels.unreachable(peer.peer_id)
                if isinstance(error, RefusedError) and error.refusal in _LASTING:
                    delay_ms = limits.backoff_lasting_ms
                if isinstance(error, RefusedError) and self._names_our_members(error):
                    self._call("on_refused", self.on_refused, peer.peer_id, error.members)
                if isinstance(error, RefusedError) and error.refusal in _COPIED:
                    self._call("on_copied", self.on_copied, peer.peer_id, error.detail)
                if isinstance(error, RefusedError) and error.epoch:
                    self._call("on_other_epoch", self.on_other_epoch, peer.peer_id, error.epoch)
            if loop.time() - started > 1.0:
                delay_ms = limits.backoff_min_ms
            jittered_s = delay_ms * self._rng.uniform(0.5, 1.0) / 1000
            delay_ms = backoff(delay_ms, limits.backoff_max_ms)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(jittered_s):
                    await peer.redial.wait()

    def _names_our_members(self, error: RefusedError) -> bool:
        """Return whether a refusal has a list of members that this node may act on. A list that
        names no history, as that of 0.9.0, could be another cluster's, and would stop this node."""
        return error.members is not None and self._own_run().history_id in ("", error.history_id)

    async def _dial_once(self, peer: _Peer) -> None:
        """Use the first of the peer's IP addresses that accepts a connection."""
        *preferred, last = await ip_addresses(split_address(peer.address)[0])
        for ip_address in preferred:
            try:
                return await self._dial_at(peer, ip_address)
            except OSError as error:
                if error.errno is None or isinstance(error, ssl.SSLError | ConnectionResetError):
                    raise  # the next address's error would hide why the handshake failed
        return await self._dial_at(peer, last)

    async def _dial_at(self, peer: _Peer, ip_address: str) -> None:
        """Connect, do the handshake, and wait until the connection has ended."""
        host, port = split_address(peer.address)
        hello = self._hello_to(peer)
        limits, security = self._limits, self._security
        timeout_ms = limits.tls_timeout_ms if security else limits.connect_timeout_ms
        outgoing = OutgoingConnection(
            hello,
            self._limits.max_frame_bytes,
            lambda _, why: self._outgoing_ended(peer, why),
            lambda certificate: self._check_certificate(certificate, peer.peer_id),
        )
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                await asyncio.get_running_loop().create_connection(
                    lambda: outgoing,
                    ip_address,
                    port,
                    ssl=None if security is None else security.certificates.dialling,
                    server_hostname=None if security is None else host,
                )
                await outgoing.welcomed
            self._outgoing_opened(peer, outgoing)
            await outgoing.closed.wait()
        finally:
            outgoing.abort("abandoned")

    def _hello_to(self, peer: _Peer) -> Hello:
        own, security = self._own_run(), self._security
        return Hello(
            self._cluster_id,
            self._self_id,
            peer.peer_id,
            own.boot_id,
            level=self._levels.own,
            run_id=own.run_id,
            is_new=own.is_new,
            runs=own.runs,
            lineage=own.lineage,
            recovered_index=own.recovered_index,
            address=own.address,
            history_id=own.history_id,
            forward_key="" if security is None else security.forward_keys.key_for(peer.peer_id),
        )

    def _check_certificate(self, certificate: bytes | None, node_id: str) -> None:
        if self._security is not None:
            self._security.check(certificate, node_id)

    def _outgoing_opened(self, peer: _Peer, outgoing: OutgoingConnection) -> None:
        """Use an accepted connection. Raises RefusedError if the peer's feature level is too
        low, or if it is of another history: a node of 0.9.0 does not check that itself."""
        if not outgoing.is_open:
            return
        if peer.is_of_other_history:
            detail = f"{peer.peer_id!r} has the data of another cluster of the same name"
            raise RefusedError(Refusal.OTHER_HISTORY, detail, by_us=True)
        self._check_level(peer.peer_id, outgoing.level)
        peer.outgoing = outgoing
        self._log.connected(peer.peer_id, peer.address)
        self._call("on_connected", self.on_connected, peer.peer_id)

    def _outgoing_ended(self, peer: _Peer, reason: str) -> None:
        if peer.outgoing is None:
            return
        peer.outgoing = None
        self._log.disconnected(peer.peer_id, reason)
        self._call("on_disconnected", self.on_disconnected, peer.peer_id)

    # Accepting

    def _acceptor(self) -> Callable[[], asyncio.Protocol]:
        if self._security is None:
            return self._accept
        self._tls_acceptor = TlsAcceptor(
            self._security.certificates,
            self._limits.tls_timeout_ms / 1000,
            self._accept,
            self._log.handshake_failed,
        )
        return self._tls_acceptor

    def _accept(self) -> Incoming:
        self._accept_count += 1
        incoming = Incoming(
            self._accept_count,
            self._limits.max_frame_bytes,
            self._accept_peer,
            self._deliver,
            self._incoming_ended,
        )
        self._accepted.add(incoming)
        if not self._running:  # the connection was being made when this node stopped
            incoming.abort("stopped")
        unknown = [c for c in self._accepted if c.hello is None and c is not incoming]
        if len(unknown) >= MAX_UNKNOWN_CONNECTIONS:
            min(unknown, key=lambda c: c.order).abort(
                "too many connections are waiting for a handshake"
            )
        return incoming

    def _accept_peer(self, incoming: Incoming, hello: Hello) -> Welcome:
        """Accept a connection as the only one of its peer, or raise RefusedError."""
        peer = self._peers.get(hello.node_id) if self._running else None
        try:
            self._check_certificate(incoming.certificate, hello.node_id)
            if peer is None and self._running and self._may_be_member(hello):
                self._call("on_called", self.on_called, hello.node_id, hello.address)
                peer = self._peers.get(hello.node_id)
            own = self._own_run()
            check_hello(hello, self._cluster_id, self._self_id, own.lineage, own.history_id)
            incoming.is_unverified = bool(hello.history_id) and not own.history_id
            if peer is None:
                raise self._unknown(hello)
            self._check_level(hello.node_id, hello.level)
            _check_namesake(peer, hello)
            self._runs.take(hello, own)
            self._supersede(peer, incoming, hello)
            if self._security is not None:
                self._security.forward_keys.heard(
                    hello.node_id, hello.forward_key, incoming.certificate or b""
                )
        except RefusedError as error:
            is_peer = peer is not None and hello.cluster_id == self._cluster_id
            self._log.refused(hello, incoming.remote, error, is_peer=is_peer)
            if peer is not None and error.refusal == Refusal.OTHER_HISTORY:
                _note_other_history(peer, hello)
            raise
        peer.is_of_other_history = False
        self._log.welcomed(hello.node_id)
        return Welcome(self._levels.own)

    def _may_be_member(self, hello: Hello) -> bool:
        """Return whether an unknown caller takes part in this node's cluster, as far as its hello
        shows. If this node is empty, it can still adopt the caller's epoch."""
        own = self._own_run()
        is_empty = own.is_new and not own.lineage.origin
        return (
            (hello.cluster_id, hello.target_id) == (self._cluster_id, self._self_id)
            and hello.node_id != self._self_id
            and not hello.is_new
            and not are_other_histories(own.history_id, hello.history_id)
            and (is_empty or not mismatch(self._self_id, own.lineage, hello.node_id, hello.lineage))
        )

    def _check_level(self, peer_id: str, level: int) -> None:
        """Note the feature level of a peer's build. Raises RefusedError if it is too low."""
        self._levels.heard(peer_id, level)
        if self._levels.is_too_low(level):
            detail = too_low(peer_id, level, self._levels.required)
            raise RefusedError(Refusal.LEVEL_TOO_LOW, detail, by_us=True)

    def _unknown(self, hello: Hello) -> RefusedError:
        """Return the refusal for an unknown node. It has the list of members, because no other
        message tells a removed node that it is no longer one."""
        detail = f"node {hello.node_id!r} is not a member known to {self._self_id!r}"
        members, own = self.members() if self._running else None, self._own_run()
        return RefusedError(Refusal.UNKNOWN_NODE, detail, members, history_id=own.history_id)

    def _supersede(self, peer: _Peer, incoming: Incoming, hello: Hello) -> None:
        older = peer.incoming
        if older is not None and older.hello is not None:
            if (hello.boot_id, incoming.order) < (older.hello.boot_id, older.order):
                raise RefusedError(Refusal.SUPERSEDED, "a newer connection is open")
            older.abort("superseded by a newer connection")
        peer.incoming = incoming
        peer.redial.set()  # the peer is up, so there is no need to wait out a backoff

    def _deliver(self, incoming: Incoming, message: Any) -> None:
        hello = incoming.hello
        if not self._running or hello is None:
            return
        peer = self._peers.get(hello.node_id)
        if peer is None or peer.incoming is not incoming:
            return
        # The messages of 0.9.0 name no history, so only the handshake can tell.
        if incoming.is_unverified and (history_id := self._own_run().history_id):
            incoming.is_unverified = False
            if are_other_histories(history_id, hello.history_id):
                incoming.abort("this node has joined another cluster of the same name")
                return
        if not self._call("on_message", self.on_message, hello.node_id, message):
            incoming.abort("a message could not be handled")

    def _incoming_ended(self, incoming: Incoming, reason: str) -> None:
        self._accepted.discard(incoming)
        if incoming.hello is None:
            if self._running and incoming.is_malformed:
                error = RefusedError(Refusal.BAD_HANDSHAKE, reason)
                self._log.refused(None, incoming.remote, error, is_peer=False)
            return
        peer_id = incoming.hello.node_id
        peer = self._peers.get(peer_id)
        if peer is not None and peer.incoming is incoming:
            peer.incoming = None
        self._log.ended(peer_id, reason)

    # Both directions

    def _remove_peer(self, peer: _Peer, keep_incoming: bool) -> None:
        del self._peers[peer.peer_id]
        if peer.dialling is not None:
            peer.dialling.cancel()
            peer.dialling = None  # its traceback refers to the peer
        if peer.outgoing is not None:
            peer.outgoing.abort("the peer was removed or has moved")
        if peer.incoming is not None and not keep_incoming:
            peer.incoming.abort("the peer was removed")

    async def _watch(self) -> None:
        """Ping the peers. Close connections that stay silent or never complete the handshake."""
        interval_s = self._limits.ping_interval_ms / 1000
        loop = asyncio.get_running_loop()
        due = loop.time() + interval_s
        while True:
            await asyncio.sleep(due - loop.time())
            now = loop.time()
            self._log.tick()
            late, due = now > due + interval_s, now + interval_s
            if late:  # the loop was blocked, so messages that arrived meanwhile are unread
                self._ping_all()  # or the next look would find silence where nothing was asked
                continue
            for peer in list(self._peers.values()):
                self._watch_outgoing(peer, now)
                self._watch_directions(peer, now)
            for incoming in list(self._accepted):
                self._close_silent(incoming, now)
            if self._certificate_watch is not None:
                self._certificate_watch.look(self._connections(), now)

    def _ping_all(self) -> None:
        for peer in list(self._peers.values()):
            if peer.outgoing is not None:
                peer.outgoing.send_ping()

    def _connections(self) -> list[tuple[str, Incoming | OutgoingConnection]]:
        """Return the open connections, each with the id of its peer."""
        both = ((p.peer_id, one) for p in self._peers.values() for one in (p.incoming, p.outgoing))
        return [(peer_id, one) for peer_id, one in both if one is not None]

    def _watch_outgoing(self, peer: _Peer, now: float) -> None:
        outgoing = peer.outgoing
        if outgoing is not None:
            outgoing.note_progress()
            if not self._close_silent(outgoing, now):
                outgoing.send_ping()

    def _watch_directions(self, peer: _Peer, now: float) -> None:
        """Report once that only one direction works. One of the two nodes is not at the address
        that the members have for it, or cannot be reached there."""
        if (peer.incoming is None) is (peer.outgoing is None):
            peer.one_way_since = None
        elif peer.one_way_since is None:
            peer.one_way_since = now
        elif (now - peer.one_way_since) * 1000 > self._limits.one_way_after_ms:
            peer.one_way_since = math.inf
            self._log.one_way(peer.peer_id, peer.address, reached=peer.outgoing is not None)

    def _close_silent(self, connection: Incoming | OutgoingConnection, now: float) -> bool:
        shaking_hands = isinstance(connection, Incoming) and connection.hello is None
        limits = self._limits
        since = connection.opened_at if shaking_hands else connection.heard_at
        limit_ms = limits.connect_timeout_ms if shaking_hands else limits.read_timeout_ms
        silent = (now - since) * 1000 > limit_ms
        if silent:
            connection.abort(f"nothing received for {limit_ms} ms")
        return silent

    def _call(self, name: str, callback: Callable[..., None], *args: Any) -> bool:
        """Run a callback. An exception in it is logged, and must not harm the connections."""
        if not self._running:
            return True
        try:
            callback(*args)
        except Exception as error:
            self._log.callback_failed(name, args[0], error)
            return False
        return True


def _note_other_history(peer: _Peer, hello: Hello) -> None:
    """Stop sending to a peer, unless the refused caller is only a namesake of it."""
    if peer.incoming is None and hello.address == peer.address:
        peer.is_of_other_history = True
        if peer.outgoing is not None:
            peer.outgoing.abort("the peer belongs to another cluster of the same name")


def _check_namesake(peer: _Peer, hello: Hello) -> None:
    """Refuse an empty node at a wrong address while another process is connected under its id. Its
    run number would make the node that has the data look like an older copy, and stop it."""
    present = peer.incoming.hello if peer.incoming is not None else None
    is_elsewhere = hello.address not in ("", peer.address)
    if hello.is_new and is_elsewhere and present is not None and present.run_id != hello.run_id:
        detail = (
            f"{hello.node_id!r} is registered at {peer.address} and is already connected; stop the "
            f"second process at {hello.address}"
        )
        raise RefusedError(Refusal.SUPERSEDED, detail)


async def stop_listening(server: asyncio.Server) -> None:
    """Close a server. asyncio takes up a socket a turn after it has accepted it, and never closes
    it if the server was closed in between. So this first stops accepting, for one turn."""
    try:
        for listening in server.sockets:
            asyncio.get_running_loop().remove_reader(listening.fileno())
        await asyncio.sleep(0)
    finally:
        server.close()


async def _cancel(tasks: list[asyncio.Task[None]]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
