"""Real connections: slow and vanishing clients, TLS, and the command's refusals."""

from __future__ import annotations

import asyncio
import json
import socket
import ssl
from contextlib import asynccontextmanager

import httpx
import pytest
from starlette.routing import Route

from coord.cli.exits import CommandError
from coord.client import Client
from coord.security.authority import Authority
from coord.security.credentials import Credentials, Origin
from coord.security.identity import Holder, Identity
from coord.web.app import create_app
from coord.web.events import Event, EventStream
from coord.web.serve import find_roots
from coord.web.server import listen, serving
from coord.web.tls import ClusterTrust, ServerCertificate
from tests.support.pages import Shell
from tests.support.ports import free_port
from tests.support.rpc import local_node
from tests.support.secure_nodes import secure_cluster
from tests.support.secured import ADMIN
from tests.support.waiting import eventually
from tests.support.web import call, refusal, served_web, settings_for, web_client

NO_CLUSTER = "unused:1"


@asynccontextmanager
async def connected(port: int, request: bytes):
    """Send the request before the server, which runs on this loop, starts its read timeout."""
    connection = socket.create_connection(("127.0.0.1", port))
    connection.sendall(request)
    reader, writer = await asyncio.open_connection(sock=connection)
    try:
        yield reader
    finally:
        writer.transport.abort()


@asynccontextmanager
async def server(endpoints: str = NO_CLUSTER, **settings):
    listener = listen("127.0.0.1:0")
    async with serving(settings_for(endpoints, **settings), listener) as web:
        yield web, listener.getsockname()[1]


async def rejection(port: int, request: bytes) -> tuple[int, str]:
    async with connected(port, request) as reader:
        head, _, body = (await reader.read()).partition(b"\r\n\r\n")
    return int(head.split()[1]), json.loads(body)["error"]["reason"]


async def test_slow_and_malformed_requests_are_rejected_and_closed() -> None:
    head = b"POST /coord.v1.Tasks/List HTTP/1.1\r\nHost: localhost\r\n"
    async with server(read_timeout_ms=200) as (_, port):
        requests = (head, head + b"Content-Length: 9\r\n\r\n{", b"\x16\x03\x01 no HTTP\r\n\r\n")
        answers = await asyncio.gather(*(rejection(port, one) for one in requests))
        assert answers == [(408, "DEADLINE"), (408, "DEADLINE"), (400, "INVALID_ARGUMENT")]
        async with connected(port, b"") as silent:
            assert await silent.read() == b""


async def test_connections_are_limited() -> None:
    request = b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n"
    async with server(max_connections=1) as (_, port), connected(port, request) as first:
        assert b"200" in await first.readline()
        assert await rejection(port, b"") == (429, "BUSY")


async def test_a_reader_that_stops_reading_loses_its_stream(monkeypatch) -> None:
    made = []

    async def endless():
        while True:
            made.append(1)
            yield Event("x" * 500_000)
            await asyncio.sleep(0)

    def with_endless_stream(settings):
        app = create_app(settings)

        async def stream(_):
            return EventStream(app.state.web.streams, endless())

        app.router.routes.insert(0, Route("/endless", stream))
        return app

    monkeypatch.setattr("coord.web.server.create_app", with_endless_stream)
    request = b"GET /endless HTTP/1.1\r\nHost: localhost\r\n\r\n"
    async with server(write_timeout_ms=100) as (web, port), connected(port, request):
        await eventually(lambda: made and not len(web.streams))
    assert len(made) < 100  # what the sockets buffer


async def test_a_claim_ends_when_its_caller_disconnects() -> None:
    async with (
        local_node() as node,
        Client(node.address) as client,
        server(node.address) as (web, port),
    ):
        header = {"session_id": await client.open_session()}
        body = json.dumps({"header": header, "queues": ["q"], "wait_ms": 600_000})
        head = (
            f"POST /coord.v1.Tasks/Claim HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}"
        )
        async with connected(port, f"{head}\r\n\r\n{body}".encode()):
            await eventually(lambda: len(web.streams) == 1)
        await eventually(lambda: not len(web.streams))


def write_pair(folder, authority: Authority) -> ssl.SSLContext:
    """Write a certificate for 127.0.0.1, and return the context of a client that trusts it."""
    signed = authority.issue(Identity("web", Holder.NODE, "n1"), ("127.0.0.1",))
    (folder / "web.crt").write_bytes(signed.certificate)
    (folder / "web.key").write_bytes(signed.key)
    return ssl.create_default_context(cadata=authority.pem.decode())


async def test_https_takes_a_renewed_certificate_but_not_half_of_one(tmp_path) -> None:
    async def status(trust: ssl.SSLContext) -> int:
        async with httpx.AsyncClient(verify=trust, trust_env=False) as http:
            return (await http.get(f"{url}/healthz")).status_code

    first = write_pair(tmp_path, Authority.create("first"))
    certificate = ServerCertificate(tmp_path / "web.crt", tmp_path / "web.key")
    async with served_web(NO_CLUSTER, tls=certificate.context) as url:
        assert await status(first) == 200
        old_key = (tmp_path / "web.key").read_bytes()
        write_pair(tmp_path, Authority.create("second"))
        (tmp_path / "web.key").write_bytes(old_key)
        certificate.refresh()
        assert await status(first) == 200
        third = write_pair(tmp_path, Authority.create("third"))
        for file in (tmp_path / "web.crt", tmp_path / "web.key"):  # as PowerShell writes them
            file.write_text(file.read_text(), encoding="utf-16", newline="\r\n")
        certificate.refresh()
        assert await status(third) == 200


async def test_the_command_refuses_what_is_unsafe_or_unusable(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (junk := tmp_path / "junk").write_text("no certificate")
    async with local_node() as node:
        for options, problem in (
            (["--listen", f"0.0.0.0:{free_port()}"], "the cluster is not secured"),
            (["--listen", node.address], "cannot listen on"),
            (["--listen", "7700"], "must be HOST:PORT"),
            (["--tls-cert", str(junk)], "must be given together"),
            (["--tls-cert", str(junk), "--tls-key", str(junk)], "must be a PEM certificate"),
            (["--ca", str(junk)], "contains no PEM certificate"),
            (["--ca", str(tmp_path / "missing")], "cannot read"),
            (["--trust-proxy", "proxy"], "must be an IP address"),
            (["--root-path", "coord"], "must look like /coord"),
        ):
            with pytest.raises((CommandError, ValueError), match=problem):
                await Shell([node.address]).coord("web", *options)


@pytest.mark.slow
async def test_a_secured_cluster_needs_only_its_ca(tmp_path) -> None:
    async with secure_cluster(tmp_path) as cluster:
        with pytest.raises(ValueError, match="--ca FILE"):
            await find_roots(ClusterTrust(Origin()), cluster.endpoints, "")
        trust = ClusterTrust(Origin(), cluster.tls_dir("n1") / "ca.crt")
        admin = Credentials(ADMIN.text, trust().roots)
        async with Client(cluster.endpoints, credentials=admin) as client:
            await client.auth.put_user("ann", ["reader"], password="correct horse")
        async with web_client(cluster.endpoints, trust=trust) as http:
            assert (await http.get("/readyz")).status_code == 200
            assert await refusal(http, "Tasks/List") == (401, "UNAUTHENTICATED")
            login = {"user": "ann", "password": "correct horse"}
            token = (await call(http, "Auth/Login", login))["token"]
            assert (await call(http, "Auth/WhoAmI", Authorization=token))["user"] == "ann"
            etcd_login = {"name": "ann", "password": "correct horse"}
            etcd_token = (await http.post("/v3/auth/authenticate", json=etcd_login)).json()["token"]
            denied = await http.post(
                "/v3/kv/put", json={"key": "aw=="}, headers={"Authorization": etcd_token}
            )
            assert denied.json()["error"] == "etcdserver: permission denied"
        learned = ClusterTrust(Origin())
        await find_roots(learned, cluster.endpoints, token)
        assert learned().roots == trust().roots
