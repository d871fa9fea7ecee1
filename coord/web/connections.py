"""The HTTP connections: uvicorn's, with a limit on their number and on slow clients.

uvicorn alone waits forever for the headers of a request, and for a client to read its response."""

from __future__ import annotations

import asyncio
from http import HTTPStatus

from uvicorn.protocols.http.h11_impl import H11Protocol

from coord.client.transport.errors import CoordError
from coord.web.addresses import Capacity, address_of
from coord.web.errors import busy, error_response, invalid
from coord.web.guard import too_slow
from coord.web.settings import WebSettings


class Connection(H11Protocol):
    """One connection. `limited_by` makes the class that uvicorn instantiates."""

    settings: WebSettings
    capacity: Capacity
    _reading: asyncio.TimerHandle | None = None
    _writing: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self.capacity.add(address := address_of(self.client), 1)
        if self.capacity.is_exceeded_by(address):
            self._refuse(busy("too many connections are open"))
        else:
            self._await_headers()

    def data_received(self, data: bytes) -> None:
        before = self.cycle
        super().data_received(data)
        if self.cycle is not before:
            self._reading = _cancelled(self._reading)
        elif self._reading is None and (before is None or before.response_complete):
            self._await_headers()

    def pause_writing(self) -> None:
        super().pause_writing()
        self._await_progress(None)

    def resume_writing(self) -> None:
        super().resume_writing()
        self._writing = _cancelled(self._writing)

    def connection_lost(self, exc: Exception | None) -> None:
        self._reading, self._writing = _cancelled(self._reading), _cancelled(self._writing)
        self.capacity.add(address_of(self.client), -1)
        super().connection_lost(exc)

    def send_400_response(self, msg: str) -> None:
        self._refuse(invalid("the request is not valid HTTP/1.1, or its headers are too large"))

    def _await_headers(self) -> None:
        timeout_s = self.settings.read_timeout_ms / 1_000
        self._reading = self.loop.call_later(timeout_s, self._headers_overdue)

    def _headers_overdue(self) -> None:
        if self.conn.trailing_data[0]:
            self._refuse(too_slow("headers"))
        else:  # such as a connection that a browser has opened in advance
            self.transport.close()

    def _await_progress(self, unsent_before: int | None) -> None:
        unsent = self.transport.get_write_buffer_size()
        if unsent_before is not None and unsent >= unsent_before:
            self.transport.abort()
            return
        _cancelled(self._writing)
        timeout_s = self.settings.write_timeout_ms / 1_000
        self._writing = self.loop.call_later(timeout_s, self._await_progress, unsent)

    def _refuse(self, error: CoordError) -> None:
        """Close the connection, with an error unless a response is being sent."""
        cycle = self.cycle
        is_responding = cycle is not None and cycle.response_started and not cycle.response_complete
        if not is_responding and not self.transport.is_closing():
            response = error_response(error)
            response.headers["Connection"] = "close"
            status = HTTPStatus(response.status_code)
            lines = [f"HTTP/1.1 {status.value} {status.phrase}".encode()]
            lines += [name + b": " + value for name, value in response.raw_headers]
            self.transport.write(b"\r\n".join([*lines, b"", response.body]))
        self.transport.close()


def limited_by(settings: WebSettings) -> type[Connection]:
    """Return the class of connections with these limits."""
    capacity = Capacity(settings.max_connections)
    return type("Connection", (Connection,), {"settings": settings, "capacity": capacity})


def _cancelled(timer: asyncio.TimerHandle | None) -> asyncio.TimerHandle | None:
    if timer is not None:
        timer.cancel()
    return None
