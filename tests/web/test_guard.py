"""The Host and Origin checks, the limits on a body, and the root path."""

from __future__ import annotations

import asyncio

import pytest
from starlette.responses import JSONResponse
from starlette.routing import Route

from tests.support.virtual_time import on_virtual_time
from tests.support.web import settings_for, web_client

NO_CLUSTER = "unused:1"


async def echo(request):
    body = await request.body()
    return JSONResponse([request.url.path, request.scope["root_path"], len(body)])


async def answer(method="POST", path="/echo", settings=None, **request):
    async with web_client(NO_CLUSTER, **(settings or {})) as http:
        http.app.router.routes.insert(0, Route("/echo", echo, methods=["GET", "POST"]))
        return await http.request(method, path, **request)


@pytest.mark.parametrize(
    ("host", "status"),
    [
        ("localhost:7700", 200),
        ("LOCALHOST.", 200),
        ("127.0.0.1:7700", 200),
        ("[::1]:7700", 200),
        ("coord.example.com:8443", 200),
        ("web.svc.example", 200),
        ("other.example.com", 403),
        ("localhost.example.com", 403),
        ("127.0.0.1.example.com", 403),
        ("notsvc.example", 403),
        ("localhost@other.example", 403),
        ("", 403),
    ],
)
async def test_only_known_hosts_are_served(host: str, status: int) -> None:
    allowed = {"allowed_hosts": ["Coord.example.com", "*.svc.example"]}
    response = await answer(settings=allowed, headers={"Host": host})
    assert response.status_code == status
    assert status == 200 or "--allow-host" in response.json()["error"]["message"]


@pytest.mark.parametrize(
    ("method", "headers", "status"),
    [
        ("POST", {}, 200),
        ("POST", {"Origin": "http://localhost"}, 200),
        ("POST", {"Origin": "https://app.example", "Sec-Fetch-Site": "cross-site"}, 200),
        ("POST", {"Origin": "https://proxy.example", "Sec-Fetch-Site": "same-origin"}, 200),
        ("GET", {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "document"}, 200),
        ("POST", {"Origin": "https://other.example"}, 403),
        ("POST", {"Origin": "http://localhost:3000"}, 403),
        ("POST", {"Origin": "null"}, 403),
        ("POST", {"Origin": "http://localhost:3000", "Sec-Fetch-Site": "same-site"}, 403),
        ("POST", {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "document"}, 403),
        ("GET", {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "script"}, 403),
    ],
)
async def test_pages_of_other_origins_are_refused(method, headers, status: int) -> None:
    allowed = {"allowed_origins": ["https://app.example"]}
    assert (await answer(method, settings=allowed, headers=headers)).status_code == status


async def test_an_allowed_origin_passes_the_preflight() -> None:
    headers = {
        "Origin": "https://app.example",
        "Access-Control-Request-Method": "POST",
        "Access-Control-Request-Headers": "authorization",
    }
    allowed = {"allowed_origins": ["https://app.example"]}
    response = await answer("OPTIONS", settings=allowed, headers=headers)
    assert response.headers["Access-Control-Allow-Origin"] == "https://app.example"
    assert (await answer("OPTIONS", headers=headers)).status_code == 403


async def test_a_body_is_limited_with_and_without_a_length() -> None:
    async def endless():
        while True:
            yield b"x" * 40

    limit = {"max_body_bytes": 100}
    assert (await answer(settings=limit, content=b"x" * 100)).json()[2] == 100
    for content in (b"x" * 101, endless()):
        response = await answer(settings=limit, content=content)
        assert response.status_code == 413
        assert response.json()["error"]["reason"] == "MESSAGE_TOO_LARGE"


@on_virtual_time
async def test_a_body_that_trickles_times_out() -> None:
    async def trickle():
        while True:
            yield b" "
            await asyncio.sleep(1)

    response = await answer(content=trickle())
    assert (response.status_code, response.json()["error"]["reason"]) == (408, "DEADLINE")


@pytest.mark.parametrize("path", ["/echo", "/coord/echo"])
async def test_a_proxy_may_keep_or_strip_the_root_path(path: str) -> None:
    response = await answer(path=path, settings={"root_path": "/coord"})
    assert response.json() == ["/coord/echo", "/coord", 0]
    assert response.headers["X-Content-Type-Options"] == "nosniff"


@pytest.mark.parametrize(
    "wrong",
    [
        {"root_path": "coord"},
        {"root_path": "//other.example"},
        {"root_path": "/a/../b"},
        {"allowed_hosts": ["https://coord.example"]},
        {"allowed_origins": ["app.example"]},
    ],
)
def test_invalid_settings_are_refused(wrong) -> None:
    with pytest.raises(ValueError, match=", not '"):
        settings_for(NO_CLUSTER, **wrong)
