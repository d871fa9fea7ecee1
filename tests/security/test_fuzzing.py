"""Bytes and metadata that nobody meant: each gets a definite answer, and changes nothing."""

from __future__ import annotations

import asyncio
import random
import time
from typing import Any

import grpc
import pytest

from scripts.lib.fuzz import mutate
from scripts.lib.fuzz_targets import TARGETS
from tests.support.garbage import UNARY_METHODS, code_of, garbage
from tests.support.secured import ADMIN, Person, secured_node

# Counts rather than a duration, so that every machine tries the same inputs.
SHORT_RUNS = dict.fromkeys(TARGETS, 1_000) | {
    **dict.fromkeys(("frames", "handshakes", "requests", "entries", "journal", "tokens"), 4_000),
    **dict.fromkeys(("snapshots", "workflows", "backups", "cron"), 150),
}
LONG_S = 3_600.0
NOTHING = {grpc.StatusCode.INTERNAL, grpc.StatusCode.UNKNOWN}
KEYS = (
    *("authorization", "token", "coord-namespace", "coord-principal", "coord-forwarded"),
    *("coord-forward-key", "coord-origin", "coord-session", "coord-max-stale-ms"),
)
VALUES = (
    *("", "Bearer", "Bearer ", "Bearer x.y.z", "Basic eA==", "internal:", "n1"),
    f"Bearer {ADMIN.text[:-1]}",
)


def any_metadata(rng: random.Random) -> list[tuple[str, str]]:
    text = "".join(map(chr, rng.choices(range(32, 127), k=rng.randint(0, 200)))).strip()
    return [(rng.choice(KEYS), rng.choice((*VALUES, text, text))) for _ in range(rng.randint(0, 4))]


def no_fault(name: str, **limit: float) -> None:
    target = TARGETS[name]
    seeds = list(target.seeds())
    for seed in seeds:
        target.run(seed)
    runs, fault = mutate(target.run, seeds, 0, **limit)
    assert fault is None, fault
    assert runs


@pytest.mark.slow
@pytest.mark.parametrize("name", TARGETS)
def test_readers_refuse_what_they_cannot_read(name: str) -> None:
    no_fault(name, max_runs=SHORT_RUNS[name])


@pytest.mark.long
@pytest.mark.timeout(2 * LONG_S)
@pytest.mark.parametrize("name", TARGETS)
def test_readers_refuse_it_for_an_hour(name: str) -> None:
    no_fault(name, until=time.monotonic() + LONG_S)


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, pytest.param(4, marks=pytest.mark.long)])
async def test_no_metadata_opens_a_secured_node(count: int) -> None:
    """Strangers, and a user without roles, send any metadata with any request."""
    rng = random.Random(1)
    async with secured_node() as node:
        nobody = await node.person("nobody")
        before = node.node.server.state_machine.machine.state.revision

        async def send(person: Person, path: str, raw: bytes, metadata: Any) -> grpc.StatusCode:
            method = node.channel.unary_unary(path)
            return await code_of(method(raw, timeout=5.0, metadata=(*metadata, *person.metadata)))

        for path, kind in UNARY_METHODS.items():
            if path.startswith("/coord.v1.Sessions/") or "Token" in path:
                continue  # a user without roles may have some
            cases = [(garbage(rng, kind), any_metadata(rng)) for _ in range(count)]
            people = (nobody, node.stranger)
            codes = await asyncio.gather(
                *(send(person, path, *case) for person in people for case in cases)
            )
            assert not NOTHING & set(codes), path
        state = node.node.server.state_machine.machine.state
        assert state.revision == before
        assert (await node.admin.call("/coord.v1.Auth/WhoAmI")).user == "admin"
