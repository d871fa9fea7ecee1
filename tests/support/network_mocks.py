"""An HTTP proxy and a DNS server for tests. Both listen on loopback and lead only to loopback."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
from collections.abc import AsyncIterator
from typing import Any

_A_RECORD, _NXDOMAIN = 1, 3


class MockProxy:
    """Records each request head. While `is_open`, it tunnels to the requested port of 127.0.0.1,
    whatever the host. Otherwise it answers 403."""

    def __init__(self) -> None:
        self.address = ""
        self.requests: list[str] = []
        self.is_open = False
        self.writers: list[asyncio.StreamWriter] = []

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.writers.append(writer)
        with contextlib.suppress(OSError, EOFError), contextlib.closing(writer):
            head = (await reader.readuntil(b"\r\n\r\n")).decode()
            self.requests.append(head)
            if not self.is_open:
                writer.write(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n")
                return
            port = int(head.split()[1].rpartition(":")[2])
            back, onward = await asyncio.open_connection("127.0.0.1", port)
            self.writers.append(onward)
            writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
            await asyncio.gather(_copy(reader, onward), _copy(back, writer))


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError), contextlib.closing(writer):
        while data := await reader.read(65_536):
            writer.write(data)


@contextlib.asynccontextmanager
async def mock_proxy() -> AsyncIterator[MockProxy]:
    proxy = MockProxy()
    async with await asyncio.start_server(proxy.serve, "127.0.0.1", 0) as server:
        proxy.address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        try:
            yield proxy
        finally:
            for writer in proxy.writers:
                writer.transport.abort()


class MockDns(asyncio.DatagramProtocol):
    """Resolves every name to `ip`, or to nothing while that is empty. `lookups` counts the queries
    for an IPv4 address."""

    def __init__(self, ip: str) -> None:
        self.ip = ip
        self.lookups = 0

    def target(self, port: int | str) -> str:
        """Return a gRPC target whose name only this server resolves."""
        return f"dns://127.0.0.1:{self._transport.get_extra_info('sockname')[1]}/node.test:{port}"

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def datagram_received(self, data: bytes, addr: Any) -> None:
        question = data[12 : data.index(b"\0", 12) + 5]
        wants_address = int.from_bytes(question[-4:-2]) == _A_RECORD
        self.lookups += wants_address
        answer = b""
        if wants_address and self.ip:
            answer = struct.pack(">HHHIH", 0xC00C, _A_RECORD, 1, 0, 4) + socket.inet_aton(self.ip)
        flags = 0x8180 | (0 if self.ip else _NXDOMAIN)
        head = data[:2] + struct.pack(">HHHHH", flags, 1, bool(answer), 0, 0)
        self._transport.sendto(head + question + answer, addr)


@contextlib.asynccontextmanager
async def mock_dns(ip: str) -> AsyncIterator[MockDns]:
    transport, dns = await asyncio.get_running_loop().create_datagram_endpoint(
        lambda: MockDns(ip), local_addr=("127.0.0.1", 0)
    )
    with contextlib.closing(transport):
        yield dns
