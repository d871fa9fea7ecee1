"""A node that cannot know yet whether credentials are valid asks its callers to try again."""

from __future__ import annotations

import asyncio
import json
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from coord.client import Client
from coord.core.base.levels import HIGHEST_LEVEL, LOWEST_LEVEL
from coord.node.runtime import bootstrap
from coord.node.runtime.driver import Driver
from coord.pb import auth_pb2
from coord.replication.host.local import LocalReplicator
from coord.security import jwts
from coord.security.tokens import TokenKind, new_token
from tests.support.intruders import ask, attempt
from tests.support.jwts import sign
from tests.support.rpc import local_node
from tests.support.secured import ADMIN, Person, secured_node
from tests.support.virtual_time import now_s, on_virtual_time

ISSUER = "https://id.example"
KEY = ec.generate_private_key(ec.SECP256R1())


def with_age(monkeypatch: pytest.MonkeyPatch, age_ms: Callable[[], int | None]) -> None:
    monkeypatch.setattr(LocalReplicator, "age_ms", lambda _: age_ms())


@on_virtual_time
@pytest.mark.parametrize(
    ("age_ms", "reason"),
    [(None, "NO_LEADER"), (60_000, "NO_LEADER"), (0, "UNAUTHENTICATED"), (900, "UNAUTHENTICATED")],
)
async def test_only_a_current_node_calls_a_token_invalid(
    monkeypatch: pytest.MonkeyPatch, age_ms: int | None, reason: str
) -> None:
    with_age(monkeypatch, lambda: age_ms)
    async with secured_node() as node:
        assert (await attempt(node.admin, "Auth/WhoAmI")).reason == ""
        unknown = Person(node.channel, new_token(TokenKind.ACCESS))
        assert (await attempt(unknown, "Auth/WhoAmI")).reason == reason


@on_virtual_time
async def test_a_restarted_node_denies_no_right(monkeypatch: pytest.MonkeyPatch) -> None:
    ages: list[int | None] = [None]
    with_age(monkeypatch, lambda: ages[-1])
    async with secured_node() as node:
        ann = await node.person("ann")
        assert (await attempt(ann, "Tasks/List")).reason == "NO_LEADER"
        ages.append(0)
        assert (await attempt(ann, "Tasks/List")).reason == "PERMISSION_DENIED"


@on_virtual_time
async def test_a_worker_outlasts_a_node_that_is_behind(monkeypatch: pytest.MonkeyPatch) -> None:
    with_age(monkeypatch, lambda: None)
    async with secured_node() as node:
        token, began = new_token(TokenKind.ACCESS), now_s()
        await ask(node.admin, "Tasks/Submit", tasks=[{"queue": "q"}])

        async def apply_the_token() -> None:
            await asyncio.sleep(20)
            request = auth_pb2.CreateTokenRequest(secret_hash=token.secret_hash)
            await node.admin.call("/coord.v1.Auth/CreateToken", request)

        applying = asyncio.create_task(apply_the_token())
        async with (
            Client(node.node.address, token=token.text) as client,
            client.tasks.work(["q"], slots=1) as work,
        ):
            assert (await anext(aiter(work))).queue == "q"
        assert now_s() - began >= 20
        await applying


def write_keys(file: Path, *key_ids: str) -> None:
    key = jwt.algorithms.ECAlgorithm.to_jwk(KEY.public_key(), as_dict=True)
    file.write_text(json.dumps({"keys": [{**key, "kid": one} for one in key_ids]}))


def signed(key_id: str) -> str:
    claims = {"iss": ISSUER, "aud": "test", "sub": "admin", "exp": int(time.time()) + 600}
    return sign(claims, KEY, key_id=key_id)


async def test_jwts_wait_for_one_load_of_the_keys(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_keys(tmp_path / "keys", "a")
    loop, load, loads = asyncio.get_running_loop(), jwts._keys_in, []
    loading, release = asyncio.Event(), threading.Event()

    def slow(data: bytes) -> Any:
        loads.append(data)
        loop.call_soon_threadsafe(loading.set)
        release.wait(30)
        return load(data)

    monkeypatch.setattr(jwts, "_keys_in", slow)
    async with secured_node(jwt=jwts.JwtRules(ISSUER, "test", keys=tmp_path / "keys")) as node:
        person = Person(node.channel, signed("a"))
        calls = [asyncio.create_task(attempt(person, "Auth/WhoAmI"))]
        await loading.wait()
        calls += [asyncio.create_task(attempt(person, "Auth/WhoAmI")) for _ in range(3)]
        await ask(node.admin, "KV/Put", key=b"meanwhile")
        release.set()
        assert [one.reason for one in await asyncio.gather(*calls)] == [""] * 4
    assert len(loads) == 1


async def test_a_jwt_is_invalid_only_after_a_load_has_missed_its_key(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "keys"
    async with secured_node(jwt=jwts.JwtRules(ISSUER, "test", keys=file)) as node:

        async def reason(key_id: str, pause_s: float) -> str:
            monkeypatch.setattr(jwts, "_PAUSE_S", pause_s)
            return (await attempt(Person(node.channel, signed(key_id)), "Auth/WhoAmI")).reason

        assert await reason("a", 0) == "BUSY", "the keys cannot be read"
        write_keys(file, "a")
        assert await reason("a", 0) == ""
        write_keys(file, "a", "b")
        assert await reason("b", 600) == "BUSY", "the issuer may have added the key"
        assert await reason("b", 0) == ""
        assert await reason("c", 0) == "UNAUTHENTICATED"
        assert await reason("c", 600) == "UNAUTHENTICATED"


@on_virtual_time
async def test_the_first_token_is_not_rejected_between_the_election_and_its_registration(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    # The raise to the highest level releases the registration.
    monkeypatch.setattr(bootstrap, "LOWEST_LEVEL", HIGHEST_LEVEL)
    monkeypatch.setattr(
        "coord.node.rpc.server.Driver", partial(Driver, founding_level=LOWEST_LEVEL)
    )
    async with local_node(admin_token_hash=ADMIN.secret_hash, certificates=object()) as node:
        admin = Person(node.stubs.channel, ADMIN)
        stranger = Person(node.stubs.channel, new_token(TokenKind.ACCESS))
        assert (await attempt(admin, "Auth/WhoAmI")).reason == "NO_LEADER"
        assert (await attempt(stranger, "Auth/WhoAmI")).reason == "UNAUTHENTICATED"
        await node.server.levels.raise_to(HIGHEST_LEVEL)
        assert (await attempt(admin, "Auth/WhoAmI")).reason == ""
