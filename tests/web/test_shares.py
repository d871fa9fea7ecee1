"""One client cannot take the connections, memory or logins of `coord web` from the others."""

from __future__ import annotations

import asyncio
import sys
from contextlib import AsyncExitStack
from types import SimpleNamespace

import httpx
import pytest

from coord.node.rpc.services.logins import Logins
from coord.web.addresses import address_of
from tests.support.neighbors import neighbors
from tests.support.web import call, post, web_client
from tests.web.test_server import NO_CLUSTER, server


def visitor(http: httpx.AsyncClient, host: str) -> httpx.AsyncClient:
    transport = httpx.ASGITransport(http.app, client=(host, 1))
    return httpx.AsyncClient(transport=transport, base_url="http://localhost")


def test_an_ipv6_network_is_one_address() -> None:
    hosts = ("2001:db8::1", "2001:db8::2:3", "::ffff:127.0.0.2", "no:address")
    expected = ["2001:db8::", "2001:db8::", "127.0.0.2", "no:address"]
    assert [address_of((one, 1)) for one in hosts] == expected


@pytest.mark.skipif(sys.platform != "linux", reason="needs a second loopback address")
async def test_another_address_connects_to_a_full_server() -> None:
    async with server(max_connections=12) as (_, port), AsyncExitStack() as stack:

        async def status(host: str, request: bytes) -> int:
            reader, writer = await asyncio.open_connection("127.0.0.1", port, local_addr=(host, 0))
            stack.callback(writer.close)
            writer.write(request)
            return int((await reader.readline()).split()[1])

        request = b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n"
        assert [await status("127.0.0.1", request) for _ in range(12)] == [200] * 12
        assert await status("127.0.0.1", b"") == 429
        assert await status("127.0.0.2", request) == 200


async def test_unfinished_bodies_do_not_block_another_address() -> None:
    body, sent, finish = bytes(20_000), asyncio.Barrier(17), asyncio.Event()

    async def slowly():
        yield body
        await sent.wait()
        await finish.wait()

    async with web_client(NO_CLUSTER, max_body_bytes=len(body)) as bob, visitor(bob, "ann") as ann:
        flood = asyncio.gather(*[bob.post("/healthz", content=slowly()) for _ in range(16)])
        await sent.wait()
        answers = [await one.post("/healthz", content=body) for one in (bob, ann)]
        finish.set()
        await flood
        answers.append(await bob.post("/healthz", content=body))
    assert [one.status_code for one in answers] == [429, 405, 405]


@pytest.mark.parametrize(
    ("path", "field"), [("/coord.v1.Auth/Login", "user"), ("/v3/auth/authenticate", "name")]
)
async def test_wrong_passwords_block_only_their_address(monkeypatch, path: str, field: str) -> None:
    monkeypatch.setattr(
        Logins, "_compare", lambda _, password, stored: password == "ann's password"
    )
    monkeypatch.setattr("coord.web.addresses.time", SimpleNamespace(monotonic=lambda: 0))
    async with (
        neighbors() as users,
        web_client(users.admin.endpoints) as bob,
        visitor(bob, "ann") as ann,
    ):
        await users.admin.auth.put_user("ann", ["reader"], password="ann's password")
        for user, allowed in (("ann", 8), ("x", 8), ("y", 0)):
            tries = [bob.post(path, json={field: user, "password": "no"}) for _ in range(11)]
            assert sum(one.status_code != 429 for one in await asyncio.gather(*tries)) == allowed
        answer = await ann.post(path, json={field: "ann", "password": "ann's password"})
        assert answer.json()["token"]


async def test_each_user_gets_one_large_response_beyond_the_limit(monkeypatch) -> None:
    monkeypatch.setattr("coord.web.api.large_values.MAX_UNSENT_BYTES", 0)
    async with neighbors() as users, web_client(users.admin.endpoints) as http:
        for name in ("ann", "bob"):
            await users.allow(name, "read,submit queue")
        ann, bob = await users.token("ann"), await users.token("bob")
        large = {"tasks": [{"queue": "q", "payload": "x" * 1_100_000}]}
        (task,) = (await call(http, "Tasks/Submit", large, authorization=ann))["tasks"]
        body = {"task_id": task["task_id"]}
        answers = await asyncio.gather(
            *[post(http, "Tasks/Get", body, authorization=one) for one in (bob, bob, ann)]
        )
        assert sorted(one.status_code for one in answers[:2]) == [200, 429]
        assert answers[2].is_success
        assert (await post(http, "Tasks/Get", body, authorization=bob)).is_success
