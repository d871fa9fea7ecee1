"""The HTTP server of a worker's metrics and probes. The port has no authentication, and each
connection takes a thread, so their number, duration and size are limited."""

from __future__ import annotations

import io
import socket
import threading
from contextlib import suppress
from socketserver import ThreadingMixIn
from typing import Any, Final
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer
from wsgiref.types import WSGIApplication

MAX_CONNECTIONS: Final = 64
_MAX_REQUEST_BYTES: Final = 16_384


def serve_in_thread(host: str, port: int, app: WSGIApplication) -> WSGIServer:
    """Start a server that runs until the process exits. Raises OSError."""
    family, *_, address = socket.getaddrinfo(
        host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
    )[0]
    server = _Server(family, address)
    server.set_app(app)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


class _Handler(WSGIRequestHandler):
    timeout = 10

    def handle(self) -> None:
        head = b""
        with suppress(OSError):
            while not head.endswith((b"\n\r\n", b"\n\n")):
                if not (line := self.rfile.readline(_MAX_REQUEST_BYTES - len(head))):
                    return
                head += line
            self.rfile.close()
            self.rfile = io.BytesIO(head)
            super().handle()

    def log_message(self, *_: Any, **__: Any) -> None:
        """Log nothing."""


class _Server(ThreadingMixIn, WSGIServer):
    daemon_threads = True
    request_queue_size = MAX_CONNECTIONS

    def __init__(self, family: int, address: Any) -> None:
        self.address_family = family
        self._open: dict[socket.socket, None] = {}  # the oldest first
        self._lock = threading.Lock()
        super().__init__(address, _Handler)

    def process_request(self, request: Any, client_address: Any) -> None:
        with self._lock:
            if len(self._open) >= MAX_CONNECTIONS:  # idle connections must not lock out a probe
                del self._open[oldest := next(iter(self._open))]
                with suppress(OSError):
                    oldest.shutdown(socket.SHUT_RDWR)
            self._open[request] = None
        super().process_request(request, client_address)

    def shutdown_request(self, request: Any) -> None:
        with self._lock:
            self._open.pop(request, None)
        super().shutdown_request(request)
