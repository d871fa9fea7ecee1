"""Loopback and other nodes are reached directly. Other connections use the proxy and name it."""

from __future__ import annotations

import asyncio
import base64
import os
import time
from collections.abc import AsyncIterator

import pytest

from coord.client import Client
from coord.client.transport.errors import UnavailableError
from coord.client.transport.liveness import NODE_STATUS
from coord.client.transport.roots import Speaks, greet
from coord.security.downloads import download
from coord.security.jwts import JwtChecker, JwtError, JwtRules
from coord.security.proxies import proxy_for
from tests.support.certificates import NodePort, access_token, authority
from tests.support.client import fake_cluster
from tests.support.forwarders import lone_forwarder
from tests.support.network_mocks import MockProxy, mock_dns, mock_proxy

URL = "http://proxy.test:3128"
VARIABLES = ("grpc_proxy", "https_proxy", "http_proxy", "GRPC_ADDRESS_HTTP_PROXY")


@pytest.fixture
async def proxy(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[MockProxy]:
    for name in [name for name in os.environ if "proxy" in name.lower()]:
        monkeypatch.delenv(name)
    async with mock_proxy() as running:
        yield running


def use(proxy: MockProxy, variable: str, monkeypatch: pytest.MonkeyPatch) -> None:
    if variable.islower():
        monkeypatch.setenv(variable, f"http://ann:s3cr%40t@{proxy.address}")
    else:
        monkeypatch.setenv(variable, proxy.address)
        monkeypatch.setenv(f"{variable}_ENABLED_ADDRESSES", "127.0.0.0/8")


def port_of(address: str) -> str:
    return address.rpartition(":")[2]


@pytest.mark.parametrize(
    ("host", "environment", "variable"),
    [
        ("a.test", {"http_proxy": URL}, "http_proxy"),
        ("a.test", {"http_proxy": URL, "https_proxy": URL}, "https_proxy"),
        ("a.test", {"grpc_proxy": URL, "https_proxy": URL}, "grpc_proxy"),
        ("a.test", {"grpc_proxy": "", "https_proxy": URL}, None),
        ("a.test", {"HTTPS_PROXY": URL}, None),
        ("a.test", {"https_proxy": "socks5://proxy.test:1080"}, None),
        ("a.test", {"https_proxy": "http://ann:a/b@proxy.test"}, None),
        ("a.test", {"https_proxy": URL, "no_proxy": "b.test, .TEST"}, None),
        ("a.test", {"https_proxy": URL, "no_proxy": "b.test,"}, "https_proxy"),
        ("a.test", {"https_proxy": URL, "no_proxy": "*"}, None),
        ("a.test", {"https_proxy": URL, "no_proxy": "b.test, "}, "https_proxy"),
        ("a.test", {"https_proxy": URL, "no_proxy": "*.test"}, None),
        ("a.test", {"https_proxy": URL, "no_proxy": "a.test:7400"}, None),
        ("a.test", {"https_proxy": URL, "no_proxy": "a.test:443"}, "https_proxy"),
        ("[2001:db8::1]", {"https_proxy": URL, "no_proxy": "[2001:db8::1]"}, None),
        ("a.test", {"https_proxy": URL, "NO_PROXY": "a.test"}, None),
        ("a.test", {"https_proxy": URL, "no_proxy": "test", "no_grpc_proxy": ""}, "https_proxy"),
        ("192.0.2.1", {"https_proxy": URL, "no_proxy": "::/0,192.0.2.0/24"}, None),
        ("192.0.2.1", {"https_proxy": URL, "no_proxy": "192.0.2.8/30"}, "https_proxy"),
        ("localhost.test", {"https_proxy": URL}, "https_proxy"),
        *(
            (host, {"https_proxy": URL}, None)
            for host in ("LocalHost", "a.localhost.", "127.8.0.1", "[::1]", "[::ffff:127.0.0.1]")
        ),
    ],
)
def test_the_route(host: str, environment: dict[str, str], variable: str | None) -> None:
    found = proxy_for(f"{host}:7400", environment)
    assert (found and found.variable) == variable


@pytest.mark.parametrize("variable", VARIABLES)
async def test_loopback_and_other_nodes_are_reached_directly(
    proxy: MockProxy, variable: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    use(proxy, variable, monkeypatch)
    async with fake_cluster() as (node,), mock_dns("127.0.0.1") as dns, lone_forwarder() as nodes:
        for host in ("127.0.0.1", "localhost"):
            async with Client(f"{host}:{port_of(node.address)}") as client:
                await client.kv.put("a", b"1")
        assert await nodes.ask(dns.target(port_of(node.address)), NODE_STATUS.path, b"", 10)
    assert proxy.requests == []


async def test_a_token_alone_is_enough_behind_a_proxy(
    proxy: MockProxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    use(proxy, "https_proxy", monkeypatch)
    proxy.is_open, token = True, access_token(authority()).text
    async with fake_cluster(1, NodePort(authority()), {token}) as (node,):
        async with Client(f"node.test:{port_of(node.address)}", token=token) as client:
            await client.kv.put("a", b"1")
        login = f"Proxy-Authorization: Basic {base64.b64encode(b'ann:s3cr@t').decode()}"
        assert len(proxy.requests) >= 3  # the greeting, and gRPC's connections
        assert all(one.startswith("CONNECT node.test:") and login in one for one in proxy.requests)
        proxy.is_open = False
        assert (await greet(f"node.test:{port_of(node.address)}", 5)).speaks is Speaks.NOTHING


@pytest.mark.parametrize(
    ("variable", "with_token"), [*((one, False) for one in VARIABLES[:3]), ("https_proxy", True)]
)
async def test_connection_errors_name_the_proxy(
    proxy: MockProxy, variable: str, with_token: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    use(proxy, variable, monkeypatch)
    token = access_token(authority()).text if with_token else ""
    async with Client("node.test:7400", token=token, timeout_ms=1_500) as client:
        with pytest.raises(UnavailableError) as caught:
            await client.kv.put("a", b"1")
    assert proxy.requests
    assert str(caught.value).count(f"the proxy {proxy.address} from {variable}") == 1
    assert "no_proxy" in str(caught.value)
    assert "s3cr" not in str(caught.value)


@pytest.mark.parametrize("url", ["http://ann:s3cret@{}", "ann:s3cret@{}", "http:/ann:s3cret@{}"])
async def test_errors_of_the_jwt_issuer_name_the_proxy(
    proxy: MockProxy, url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HTTPS_PROXY", url.format(proxy.address))
    checker = JwtChecker(JwtRules("https://issuer.test", "coord"), time.monotonic)
    with pytest.raises(JwtError, match=f"the proxy {proxy.address} from https_proxy") as caught:
        await asyncio.to_thread(checker.load)
    assert "s3cret" not in str(caught.value)


async def test_a_jwt_issuer_on_loopback_is_reached_directly(
    proxy: MockProxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.0 200 OK\r\n\r\nkeys")
        writer.close()

    use(proxy, "http_proxy", monkeypatch)
    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/"
        assert await asyncio.to_thread(download, url, 100, 10) == b"keys"
    assert proxy.requests == []
