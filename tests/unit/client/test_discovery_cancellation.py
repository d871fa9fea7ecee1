"""Cancellation of a call that waits for the client's first look at the cluster."""

from __future__ import annotations

import asyncio

import pytest

from coord.client.transport.discovery import Discovery


@pytest.mark.parametrize("turns", range(4))
async def test_a_cancellation_is_not_lost_when_the_look_ends(
    turns: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    discovery = Discovery(["127.0.0.1:1"])
    monkeypatch.setattr(discovery, "refresh_soon", lambda: None)

    async def call() -> None:
        await discovery.ready(60)
        await asyncio.Event().wait()

    calling = asyncio.create_task(call())
    for _ in range(2):
        await asyncio.sleep(0)
    discovery._looked.set()
    for _ in range(turns):
        await asyncio.sleep(0)
    calling.cancel()
    await asyncio.wait([calling], timeout=5)
    assert calling.cancelled()
