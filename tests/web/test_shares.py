"""No caller can take `coord web` away from the others."""

from __future__ import annotations

import asyncio
from random import Random
from urllib.parse import parse_qsl

import pytest

from coord.web.dashboard.forms import parse_form
from tests.support.neighbors import neighbors
from tests.support.web import web_client


@pytest.mark.parametrize(
    ("settings", "tokens", "granted"),
    [
        ({"max_streams": 4}, 1, 4),
        ({"max_streams": 4}, 12, 6),
        ({"max_streams": 16, "max_clients": 4}, 12, 6),
    ],
)
async def test_a_user_gets_a_stream_after_another_took_all(
    settings: dict[str, int], tokens: int, granted: int
) -> None:
    async with neighbors() as users, web_client(users.admin.endpoints, **settings) as http:
        path = f"/events/tasks/{(await users.admin.tasks.submit('q')).task_id}"
        for name in ("ann", "bob"):
            await users.allow(name, "read queue")
        his, calls = [await users.token("bob") for _ in range(tokens)] * (12 // tokens), []
        for token in (*his, await users.token("ann")):
            calls.append(asyncio.create_task(http.get(path, headers={"Authorization": token})))
            await users.cluster.advance(0.1)
        http.app.state.web.streams.close()
        statuses = [one.status_code for one in await asyncio.gather(*calls)]
        assert statuses == [200] * granted + [429] * (12 - granted) + [200]


@pytest.mark.parametrize(
    ("body", "limit"),
    [(b"%41" * 30_000, "65,536 bytes"), (b"a&" * 10_000, "10,000 fields")],
    ids=["bytes", "fields"],
)
async def test_a_large_login_form_is_rejected(cluster, body: bytes, limit: str) -> None:
    async with web_client(cluster.client.endpoints) as http:
        response = await http.post("/login", content=body)
    assert (response.status_code, limit in response.text) == (400, True)


async def test_a_large_form_is_parsed_in_slices() -> None:
    pieces = ["%C3%A9", "%41", "%", "%4", "+", "x", "é", "=", "%2B"]
    body = "a&&b=&c=" + "".join(Random(1).choices(pieces, k=50_000))
    parsing, turns = asyncio.create_task(parse_form(body.encode())), 0
    while not parsing.done():
        turns += 1
        await asyncio.sleep(0)
    assert parsing.result() == parse_qsl(body, keep_blank_values=True)
    assert turns > 20
