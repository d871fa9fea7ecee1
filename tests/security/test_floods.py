"""Very many connections, unfinished handshakes and messages that grow: a node in a process of its
own goes on serving, and has its memory back afterwards."""

from __future__ import annotations

import asyncio
import contextlib
import resource
import socket
import zlib
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

import grpc
import pytest

from coord.pb import etcd_rpc_pb2 as etcd
from coord.security.channels import Security, aio_channel
from coord.security.tokens import TokenKind, new_token
from tests.support import raw_http2
from tests.support.lone_node import LoneNode, lone_node
from tests.support.raw_http2 import PREFACE
from tests.support.rpc import Stubs, refused
from tests.support.secure_nodes import CLUSTER, Certificates
from tests.support.secured import ADMIN, authorization
from tests.support.waiting import eventually

MEBIBYTE = 1024 * 1024
CLIENT_HELLO = b"\x16\x03\x01\x02\x00\x01"  # how it begins
OWN_FILES = 200
PUT, LOGIN, CHECK = "/etcdserverpb.KV/Put", "/coord.v1.Auth/Login", "/grpc.health.v1.Health/Check"
GZIP = {"compression": grpc.Compression.Gzip}
UNKNOWN_TOKEN = {"metadata": (authorization(new_token(TokenKind.ACCESS)),)}
# After a flood of 10,000 connections, the C library keeps some 80 MB in pieces. It uses them again:
# further floods add nothing.
SLACK_BYTES = 128 * MEBIBYTE


def possible(connections: int) -> int:
    """So many connections, or as many as the limit of open files allows this process."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = min(connections + OWN_FILES, hard)
    if soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
    return min(connections, max(soft, wanted) - OWN_FILES)


class Target:
    """A node with TLS."""

    def __init__(self, node: LoneNode, security: Security) -> None:
        self.node = node
        self._security = security

    async def put(self) -> None:
        """Write over a new connection."""
        options = (("grpc.use_local_subchannel_pool", 1),)
        async with aio_channel(self.node.address, options, self._security) as channel:
            sent = etcd.PutRequest(key=b"k", value=b"v").SerializeToString()
            call = channel.unary_unary("/etcdserverpb.KV/Put")
            shown = (authorization(ADMIN),)
            await call(sent, metadata=shown, timeout=15, wait_for_ready=True)

    async def flood(self, path: str, count: int, **options: Any) -> set[str]:
        """Send requests of 8 MB concurrently. Return the reasons for which they were refused."""
        async with aio_channel(self.node.address, (), self._security) as channel:
            call, request = channel.unary_unary(path), bytes(8_000_000)
            sent = [refused(call(request, timeout=60, **options)) for _ in range(count)]
            return {reason for _, reason, _, _ in await asyncio.gather(*sent)}

    @asynccontextmanager
    async def attacked(self) -> AsyncIterator[None]:
        """Serve during the attack, and be as before soon after it."""
        await self.put()
        memory, files, said = self.node.memory_bytes(), self.node.open_files(), self.node.said()
        yield
        await self.put()
        await eventually(lambda: self.node.open_files() <= files + 2, 20, "connections are closed")
        await eventually(
            lambda: self.node.memory_bytes() < memory + SLACK_BYTES, 20, "memory is back"
        )
        assert self.node.running
        assert len(self.node.said()) < len(said) + 8_000


@pytest.fixture(scope="module")
def target(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    folder = tmp_path_factory.mktemp("node")
    certificates = Certificates.create()
    tls = certificates.write(folder / "tls", "n1")
    options = ("--cluster-id", CLUSTER, "--tls-dir", str(tls))
    hashed = f"admin_token_hash={ADMIN.secret_hash.hex()}"
    with lone_node(folder, *options, "--set", hashed, security=certificates.security()) as node:
        yield Target(node, certificates.security())


@contextmanager
def connections(address: str, count: int, said: bytes = b"") -> Iterator[list[socket.socket]]:
    host, _, port = address.rpartition(":")
    opened: list[socket.socket] = []
    try:
        for _ in range(count):
            one = socket.create_connection((host, int(port)), timeout=10)
            opened.append(one)
            one.setblocking(False)
            one.send(said)
        yield opened
    finally:
        for one in opened:
            one.close()


def is_closed(connection: socket.socket) -> bool:
    try:
        return connection.recv(1, socket.MSG_PEEK) == b""
    except BlockingIOError:
        return False
    except OSError:
        return True


@pytest.mark.parametrize("count", [3_000, pytest.param(10_000, marks=pytest.mark.long)])
@pytest.mark.slow
async def test_connections_that_never_finish(target: Target, count: int) -> None:
    """They say nothing, half a handshake, or no TLS. The node closes them after some seconds, and
    serves others meanwhile."""
    async with target.attacked():
        with ExitStack() as stack:
            opened = []
            for said in (b"", CLIENT_HELLO, PREFACE):
                each = possible(count) // 3
                opened += stack.enter_context(connections(target.node.address, each, said))
            await target.put()
            await eventually(lambda: all(map(is_closed, opened)), 30, "the node closes them")


@pytest.mark.parametrize(
    ("path", "options", "count", "reasons", "megabytes"),
    [
        (PUT, {}, 12, {"UNAUTHENTICATED"}, 40),
        (PUT, GZIP, 12, {"UNAUTHENTICATED"}, 40),
        (PUT, UNKNOWN_TOKEN, 40, {"UNAUTHENTICATED", "BUSY"}, 40),
        (LOGIN, GZIP, 12, {"MESSAGE_TOO_LARGE"}, 40),
        (CHECK, GZIP, 12, {"MESSAGE_TOO_LARGE"}, 40),
        pytest.param(PUT, {}, 40, {"UNAUTHENTICATED"}, 40, marks=pytest.mark.long),
        pytest.param(LOGIN, {}, 100, {"MESSAGE_TOO_LARGE", "BUSY"}, 300, marks=pytest.mark.long),
        pytest.param(CHECK, {}, 100, {"INVALID_ARGUMENT", "BUSY"}, 300, marks=pytest.mark.long),
    ],
)
@pytest.mark.slow
async def test_large_requests_without_credentials(
    target: Target, path: str, options: Any, count: int, reasons: set[str], megabytes: int
) -> None:
    with target.node.memory_capped(megabytes * MEBIBYTE):
        assert await target.flood(path, count, **options) <= reasons
        await target.put()


@pytest.mark.slow
async def test_a_node_keeps_files_for_itself(tmp_path: Path) -> None:
    """There are more connections than the process may have files."""
    with lone_node(tmp_path, limit_of_files=400) as node:
        with connections(node.address, 1_000) as opened:
            await eventually(lambda: sum(map(is_closed, opened)) > 600, what="most are refused")
            assert 200 < node.open_files() <= 350
        await eventually(lambda: node.open_files() < 50)
        async with aio_channel(node.address) as channel:
            await Stubs(channel).kv.Put(etcd.PutRequest(key=b"k", value=b"v"), timeout=10)


@pytest.mark.slow
async def test_messages_that_grow_when_they_are_unpacked(tmp_path: Path) -> None:
    """50 KB become 50 MiB, on fifty connections."""
    packer = zlib.compressobj(9, zlib.DEFLATED, 31)
    bomb = b"".join(packer.compress(bytes(MEBIBYTE)) for _ in range(50)) + packer.flush()
    # A request that has waited ten seconds for its turn is refused without being unpacked.
    too_large, busy = b"larger than the limit", b"too many requests are waiting"
    with lone_node(tmp_path) as node:
        before = node.peak_bytes()
        said = raw_http2.request("/etcdserverpb.KV/Put", bomb, "gzip")
        with connections(node.address, 50, said) as opened:
            answers = [b""] * len(opened)

            def all_refused() -> bool:
                for number, one in enumerate(opened):
                    with contextlib.suppress(BlockingIOError):
                        answers[number] += one.recv(65_536)
                return all(too_large in answer or busy in answer for answer in answers)

            await eventually(all_refused, 60, "every request is refused")
        assert any(too_large in answer for answer in answers)
        assert node.peak_bytes() < before + 100 * MEBIBYTE
