"""Open streams end when their server shuts down."""

from __future__ import annotations

import asyncio
import itertools
import signal
from collections.abc import AsyncGenerator
from typing import Any
from unittest.mock import Mock

import httpx
import pytest
from starlette.responses import StreamingResponse
from starlette.types import Receive, Scope, Send

from agentnode import Handle
from coord.client import OutputChunk, TreeEvent
from coord.integrations import shutdown
from coord.integrations.shutdown import ShutdownError, until_shutdown
from coord.integrations.sse import OutputResponse
from tests.support.asgi import served


async def idle(log: list[str]) -> AsyncGenerator[str]:
    try:
        yield "first\n"
        await asyncio.Event().wait()
    finally:
        log.append("closed")


def app_of(log: list[str]) -> Any:
    async def lines() -> AsyncGenerator[str]:
        try:
            async for line in until_shutdown(idle(log)):
                yield line
        except ShutdownError:
            yield "shutdown\n"

    async def app(scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "http":
            await StreamingResponse(lines())(scope, receive, send)

    return lambda _: app


async def test_a_stream_ends_with_uvicorn_and_the_next_server_streams_again() -> None:
    handler = signal.getsignal(signal.SIGTERM)
    async with httpx.AsyncClient(trust_env=False, verify=False, timeout=60) as http:
        for _ in range(2):
            log: list[str] = []
            async with served(app_of(log)) as url:
                response = await http.send(http.build_request("GET", url), stream=True)
                lines = response.aiter_lines()
                assert (await anext(lines), log) == ("first", [])
                assert signal.getsignal(signal.SIGTERM) is handler
            assert ([line async for line in lines], log) == (["shutdown"], ["closed"])


async def test_a_client_that_has_stopped_reading_does_not_hold_up_uvicorn(monkeypatch) -> None:
    monkeypatch.setattr(shutdown, "_FLUSH_S", 0.01)
    is_full, ends = asyncio.Event(), []

    async def flood() -> AsyncGenerator[TreeEvent]:
        for number in itertools.count():
            waiting = asyncio.get_running_loop().call_later(0.2, is_full.set)
            yield TreeEvent("t1", "", "", OutputChunk("x" * 1_000_000, 1, number), "0")
            waiting.cancel()

    async def app(scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "http":
            handle = Mock(Handle, stream_tree=lambda after: flood())
            await OutputResponse(handle)(dict(scope), receive, send)
            ends.append("returned")  # uvicorn's own timeout would cancel it

    async with httpx.AsyncClient(trust_env=False, verify=False, timeout=60) as http:
        async with served(lambda _: app) as url:
            response = await http.send(http.build_request("GET", url), stream=True)
            await is_full.wait()
        assert ends == ["returned"]
        await response.aclose()


async def test_another_server_keeps_its_signal_handler() -> None:
    log: list[str] = []

    def handler(*_: object) -> None:
        log.append("signal")

    original = signal.signal(signal.SIGTERM, handler)
    try:
        waiting, paused = until_shutdown(idle(log)), until_shutdown(idle(log))
        assert [await anext(waiting), await anext(paused)] == ["first\n"] * 2
        asyncio.get_running_loop().call_soon(signal.raise_signal, signal.SIGTERM)
        for stream in waiting, paused, until_shutdown(idle(log)):
            with pytest.raises(ShutdownError):
                await anext(stream)
        assert log == ["signal", "closed", "closed"]
        assert signal.getsignal(signal.SIGTERM) is handler
    finally:
        signal.signal(signal.SIGTERM, original)


async def test_a_timeout_of_the_source_is_no_shutdown() -> None:
    async def late() -> AsyncGenerator[int]:
        yield 1
        raise TimeoutError

    with pytest.raises(TimeoutError):
        _ = [one async for one in until_shutdown(late())]
