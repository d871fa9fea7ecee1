"""Serving an ASGI application on loopback within a test."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, nullcontext
from typing import Any

import uvicorn

from coord.web.server import listen


class _Server(uvicorn.Server):
    def capture_signals(self) -> Any:
        return nullcontext()


@asynccontextmanager
async def served(make_app: Callable[[str], Any]) -> AsyncIterator[str]:
    """Serve the application that `make_app` returns for its URL, and yield that URL."""
    with listen("127.0.0.1:0") as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        config = uvicorn.Config(
            make_app(url), ws="none", log_config=None, timeout_graceful_shutdown=5
        )
        server = _Server(config)
        running = asyncio.create_task(server.serve([listener]))
        try:
            yield url
        finally:
            server.should_exit = True
            await running
