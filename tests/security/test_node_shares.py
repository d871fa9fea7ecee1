"""One user cannot take a node's output buffer, validation slot or password logins from others."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from coord.node.rpc.services import logins
from coord.node.rpc.services.sandboxed import Sandboxed
from coord.node.runtime.errors import CallError
from coord.node.runtime.output.kept import KeptOutput


def test_a_flood_of_output_displaces_only_its_own() -> None:
    kept = KeptOutput(max_bytes=100_000)
    kept.add("ann", 1, [(1, bytes(9_000))], "ann")
    for token in range(2, 200):
        kept.add(f"bob{token}", token, [(1, bytes(2_000))], "bob")
    kept.add("ann", 1, [(2, bytes(9_000))], "ann")
    assert kept.find("ann").behind(0, 100_000) == ([bytes(9_000)] * 2, 2)
    assert 95_000 < kept.used <= 100_000


async def test_users_take_turns_at_validating_large_inputs(monkeypatch: pytest.MonkeyPatch) -> None:
    steps = []

    async def read(self: Sandboxed, call: Any, pointer: bytes) -> str:
        steps.append("read")
        await asyncio.sleep(0)
        return call.owner

    monkeypatch.setattr(Sandboxed, "_read_upload", read)
    sandboxed = Sandboxed(None)
    calls = [SimpleNamespace(owner=user) for user in ("bob", "bob", "ann")]
    outcomes = await asyncio.gather(
        *[sandboxed.run_on_upload(call, b"", steps.append) for call in calls],
        return_exceptions=True,
    )
    assert [isinstance(one, CallError) for one in outcomes] == [False, True, False]
    assert steps == ["read", "bob", "read", "ann"]


async def test_guesses_are_limited_without_locking_others_out(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(logins, "time", SimpleNamespace(monotonic=lambda: 0))
    monkeypatch.setattr(logins.Logins, "_compare", staticmethod(str.__eq__))
    node = logins.Logins()

    async def guesses(user: str, host: str) -> int:
        tries = [node.check(user, "wrong", "right", f"{host}:1") for _ in range(30)]
        return (await asyncio.gather(*tries, return_exceptions=True)).count(False)

    assert await guesses("ann", "a") == 10
    assert await node.check("ann", "right", "right", "home:1")
    assert [await guesses("ann", host) for host in "bc"] == [10, 0]
    assert [await guesses(user, "home") for user in "xyz"] == [10, 10, 0]
    assert await node.check("ann", "right", "right", "home:2")
    assert await guesses("ann", "home") == 10


async def test_a_burst_of_correct_logins_counts_as_no_failure(monkeypatch) -> None:
    monkeypatch.setattr(logins.Logins, "_compare", staticmethod(str.__eq__))
    node = logins.Logins()
    assert all(await asyncio.gather(*[node.check("ann", "x", "x", f"h{n}:1") for n in range(40)]))
    flood = [node.check(user, "x", "x", "home:1") for user in ["ann"] * 100 + ["bob"]]
    outcomes = await asyncio.gather(*flood, return_exceptions=True)
    assert outcomes[:40] + outcomes[-1:] == [True] * 41
    assert not any("failed" in str(one) for one in outcomes)
