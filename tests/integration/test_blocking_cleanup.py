"""The blocking client leaves no grant behind when a call fails, or its thread is interrupted."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import threading

import pytest

from coord.client import CoordError, sync
from coord.replication.port import Role
from tests.support.rpc import local_node
from tests.support.waiting import eventually

CALLS = {
    "lock": lambda client: client.locks.acquire("x", holder="me"),
    "block": lambda client: client.locks.lock("x", holder="me").__enter__(),
    "several": lambda client: client.locks.lock_all(["x", "y"], holder="me").__enter__(),
    "semaphore": lambda client: client.semaphores.acquire("x", 1),
    "election": lambda client: client.elections.campaign("x"),
    "group": lambda client: client.groups.join("x"),
}


@contextlib.asynccontextmanager
async def blocking_client(node):
    client = await asyncio.to_thread(sync.Client, node.address, session_ttl_ms=600_000)
    try:
        yield client
    finally:
        await asyncio.to_thread(client.close)


def tokens(node) -> set[int]:
    tables = node.server.state_machine.state.lock_tables
    return {one.token for one in (*tables.locks.values(), *tables.shares.values())}


def interrupted(call, client, monkeypatch) -> BaseException:
    """Interrupt a call just as its result arrives. The returned error keeps its frames alive."""
    result, thread = concurrent.futures.Future.result, threading.get_ident()

    def interrupting(future, timeout=None):
        found = result(future, timeout)
        if threading.get_ident() == thread:
            raise KeyboardInterrupt
        return found

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt) as error:  # noqa: PT012
        patch.setattr(concurrent.futures.Future, "result", interrupting)
        call(client)
    return error.value


@pytest.mark.parametrize("call", CALLS.values(), ids=CALLS)
async def test_an_interrupted_call_gives_up_its_grant(monkeypatch, call):
    async with local_node() as node, blocking_client(node) as client:
        error = await asyncio.to_thread(interrupted, call, client, monkeypatch)
        await eventually(lambda: not tokens(node))
        assert error.__traceback__ is not None


async def test_an_interrupted_repetition_keeps_the_earlier_grant(monkeypatch):
    async with local_node() as node, blocking_client(node) as client:
        grant = await asyncio.to_thread(CALLS["lock"], client)
        await asyncio.to_thread(interrupted, CALLS["lock"], client, monkeypatch)
        again = await asyncio.to_thread(CALLS["lock"], client)
        assert tokens(node) == {grant.fencing_token} == {again.fencing_token}
        assert not grant.lost.is_set()


async def test_a_failed_release_is_repeated():
    async with local_node() as node, blocking_client(node) as client:
        grant = await asyncio.to_thread(CALLS["lock"], client)
        node.replicator.set_role(Role.FOLLOWER)
        with pytest.raises(CoordError):
            await asyncio.to_thread(client.locks.release, grant, timeout_ms=100)
        assert tokens(node) == {grant.fencing_token}
        node.replicator.set_role(Role.LEADER)
        await eventually(lambda: not tokens(node))
