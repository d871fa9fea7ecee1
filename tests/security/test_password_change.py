"""A login that meets a change of the password."""

from __future__ import annotations

import asyncio
import threading

import pytest

from coord.node.rpc.services import logins
from coord.pb import auth_pb2
from coord.security.passwords import hash_password, is_password
from tests.support.rpc import refused
from tests.support.secured import secured_node


async def test_the_old_password_gives_no_token_after_the_change(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The comparison takes a while, and the password may change meanwhile."""
    compared, changed = threading.Event(), threading.Event()

    def compare(password: str, password_hash: str) -> bool:
        found = is_password(password, password_hash)
        compared.set()
        changed.wait(10)
        return found

    monkeypatch.setattr(logins, "is_password", compare)
    async with secured_node() as node:
        await node.put_user("ann", password_hash=hash_password("correct horse"))
        request = auth_pb2.LoginRequest(user="ann", password="correct horse", secret_hash=b"h" * 32)
        login = asyncio.create_task(node.stranger.call("/coord.v1.Auth/Login", request))
        await asyncio.to_thread(compared.wait, 10)
        await node.put_user("ann", password_hash=hash_password("another horse"))
        changed.set()
        assert (await refused(login))[1] == "UNAUTHENTICATED"
