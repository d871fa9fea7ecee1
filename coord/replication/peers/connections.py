"""One TCP connection between two nodes, with a class for either end.

Messages only go from the dialling side to the accepting side. The other direction carries the
answer to the handshake, and pongs.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, cast

from coord.replication.peers.frames import (
    FRAME_HEADER_BYTES,
    PING,
    FrameError,
    FrameReader,
    frame_header,
    unpack,
)
from coord.replication.peers.handshake import (
    MAX_HANDSHAKE_BYTES,
    Hello,
    RefusedError,
    Welcome,
    check_answer,
    decode_hello,
    encode_hello,
    encode_refusal,
    encode_welcome,
)
from coord.replication.peers.tls import (
    NO_TLS_HERE,
    certificate_of,
    looks_like_tls,
    why_tls_failed,
)

MAX_PONG_BYTES = 64 * 1024

CheckCertificate = Callable[[bytes | None], None]
"""A function that raises RefusedError if the certificate of the other side is not the expected
one."""


class _Connection(asyncio.Protocol):
    """A connection that sends and receives frames. Everything that is sent within one turn of the
    loop goes out in one write."""

    def __init__(self, max_frame_bytes: int) -> None:
        self.is_malformed = False  # it was closed because of what it received
        self._loop = asyncio.get_running_loop()
        self._reader = FrameReader(max_frame_bytes)
        self._transport: asyncio.Transport | None = None
        self._unsent: list[bytes] = []
        self._unsent_bytes = 0
        self._queued_bytes = 0  # in total, since the connection was made
        self.opened_at = self.heard_at = self._loop.time()
        self.remote = ""
        self.certificate: bytes | None = None  # of the other side (DER), with TLS
        self.is_open = False
        self.closed = asyncio.Event()  # not a future: cancelling a waiter would end it

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        if self.closed.is_set():  # aborted before the connection was made
            self._transport.abort()
            return
        self.remote = str(transport.get_extra_info("peername"))
        self.certificate = certificate_of(transport)
        self.is_open = True

    def connection_lost(self, exc: Exception | None) -> None:
        self._end(why_tls_failed(exc) if exc else "closed by the peer")

    def eof_received(self) -> bool:
        return False

    def data_received(self, data: bytes) -> None:
        self.heard_at = self._loop.time()
        try:
            for payload in self._reader.feed(data):
                if not self.is_open:
                    return
                self.frame_received(payload)
        except FrameError as error:
            self.is_malformed = True
            self.abort(f"malformed frame: {NO_TLS_HERE if looks_like_tls(data) else error}")

    def frame_received(self, payload: memoryview) -> None:
        """Process one payload. A FrameError closes the connection."""
        raise NotImplementedError

    def ended(self, reason: str) -> None:
        """Handle the end of the connection. Called once, as soon as it no longer counts."""
        raise NotImplementedError

    def send_payload(self, payload: bytes) -> None:
        self._queue((frame_header(payload), payload), FRAME_HEADER_BYTES + len(payload))

    def send_ping(self) -> None:
        self._queue((PING,), FRAME_HEADER_BYTES)

    @property
    def buffered_bytes(self) -> int:
        """The number of bytes given to this connection that the system has not taken yet."""
        if self._transport is None or not self.is_open:
            return 0
        return self._unsent_bytes + self._transport.get_write_buffer_size()

    def abort(self, reason: str) -> None:
        """Close the connection at once. Buffered data of both directions is lost, and nothing is
        delivered afterwards."""
        if self._transport is not None:
            self._transport.abort()
        self._end(reason)

    def close_after_sending(self, reason: str) -> None:
        """Send the buffered data, then close the connection. Nothing more is delivered."""
        self.flush()
        if self._transport is not None:
            self._transport.close()
        self._end(reason)

    def _queue(self, pieces: tuple[bytes, ...], size: int) -> None:
        if not self.is_open:
            return
        if not self._unsent:
            self._loop.call_soon(self.flush)
        self._unsent += pieces
        self._unsent_bytes += size
        self._queued_bytes += size

    def flush(self) -> None:
        """Write the queued data."""
        if not self._unsent:
            return
        pieces, self._unsent, self._unsent_bytes = self._unsent, [], 0
        if self.is_open and self._transport is not None:
            # TLS would encrypt each piece by itself.
            self._transport.writelines(pieces if self.certificate is None else [b"".join(pieces)])

    def _end(self, reason: str) -> None:
        if self.closed.is_set():
            return
        self.is_open = False
        self._unsent, self._unsent_bytes = [], 0
        self.closed.set()
        self.ended(reason)


class OutgoingConnection(_Connection):
    """The dialling side of a connection.

    `welcomed` ends when the other side has accepted the connection. It ends with RefusedError if
    the other side refused, and with ConnectionError if the connection broke before. `level` is the
    feature level that the other side's build supports, once it has accepted. Before anything is
    sent, `check_certificate` is given the certificate of the other side, and may refuse it."""

    def __init__(
        self,
        hello: Hello,
        max_frame_bytes: int,
        on_ended: Callable[[OutgoingConnection, str], None],
        check_certificate: CheckCertificate = lambda certificate: None,
    ) -> None:
        super().__init__(MAX_HANDSHAKE_BYTES)
        self._hello = hello
        self._send_limit = max_frame_bytes
        self._on_ended = on_ended
        self._check_certificate = check_certificate
        self._taken_bytes = 0
        self.level = 0
        self.welcomed: asyncio.Future[None] = self._loop.create_future()
        # If the dialling is cancelled, nothing waits for this future any more. That is no error to
        # report.
        self.welcomed.add_done_callback(lambda done: done.cancelled() or done.exception())

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        try:
            self._check_certificate(self.certificate)
        except RefusedError as error:  # the hello has a secret that only the right node may see
            self._refused(error)
        else:
            self.send_payload(encode_hello(self._hello))

    def frame_received(self, payload: memoryview) -> None:
        if self.welcomed.done():
            if payload:
                raise FrameError("unexpected message on a send-only connection")
            return
        try:
            self.level = check_answer(payload).level
        except RefusedError as error:
            self._refused(error)
        else:
            self.welcomed.set_result(None)

    def _refused(self, error: RefusedError) -> None:
        if not self.welcomed.done():
            self.welcomed.set_exception(error)
        self.abort(str(error))

    def send(self, payload: bytes, max_buffered_bytes: int) -> bool:
        """Queue one message. Return False if the buffer is full; a single message always fits."""
        if len(payload) > self._send_limit:
            raise ValueError(
                f"a message of {len(payload)} bytes exceeds the limit of {self._send_limit}"
            )
        buffered = self.buffered_bytes
        if buffered and buffered + FRAME_HEADER_BYTES + len(payload) > max_buffered_bytes:
            return False
        self.send_payload(payload)
        return True

    def note_progress(self) -> None:
        """Count a shrinking backlog as a sign of life, because the pings are queued behind it."""
        buffered = self.buffered_bytes
        taken = self._queued_bytes - buffered
        if buffered and taken > self._taken_bytes:
            self.heard_at = self._loop.time()
        self._taken_bytes = taken

    def ended(self, reason: str) -> None:
        if not self.welcomed.done():
            self.welcomed.set_exception(ConnectionError(reason))
        self._on_ended(self, reason)


class Incoming(_Connection):
    """The accepting side of a connection.

    `order` grows with each connection that this process accepts. `accept` returns the welcome, or
    raises RefusedError."""

    def __init__(
        self,
        order: int,
        max_frame_bytes: int,
        accept: Callable[[Incoming, Hello], Welcome],
        on_message: Callable[[Incoming, Any], None],
        on_ended: Callable[[Incoming, str], None],
    ) -> None:
        super().__init__(MAX_HANDSHAKE_BYTES)
        self.order = order
        self.hello: Hello | None = None  # set once accepted
        self.is_unverified = False  # the peer named a history before this node had one
        self._max_frame_bytes = max_frame_bytes
        self._accept = accept
        self._on_message = on_message
        self._on_ended = on_ended

    def frame_received(self, payload: memoryview) -> None:
        if self.hello is None:
            self._take_hello(payload)
        elif payload:
            self._on_message(self, unpack(payload))
        elif self.buffered_bytes < MAX_PONG_BYTES:  # else the peer does not read its pongs
            self.send_ping()

    def ended(self, reason: str) -> None:
        self._on_ended(self, reason)

    def _take_hello(self, payload: memoryview) -> None:
        try:
            hello = decode_hello(payload)
            welcome = self._accept(self, hello)
        except RefusedError as error:
            self.send_payload(encode_refusal(error))
            self.close_after_sending(str(error))
            return
        self.hello = hello
        self._reader.max_frame_bytes = self._max_frame_bytes
        self.send_payload(encode_welcome(welcome))
