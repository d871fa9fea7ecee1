"""The support example as a user starts it: real processes, a browser, and a small real model."""

from __future__ import annotations

import asyncio
import json
import os
import re
import signal
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import httpx
import pytest

from tests.support.browser import chromium
from tests.support.extras import needs_extra
from tests.support.ports import free_port

pytestmark = [pytest.mark.slow, pytest.mark.long, pytest.mark.integration]

ROOT = Path(__file__).resolve().parents[3]


@asynccontextmanager
async def served(folder: Path, *options: str) -> AsyncIterator[str]:
    """Start the example, and yield the address of its page. Ctrl-C must leave nothing behind."""
    pytest.importorskip("openai")
    os.mkdir(folder)
    port = free_port()
    environment = {k: v for k, v in os.environ.items() if not k.startswith(("COORD_", "OPENAI_"))}
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "examples", "support", "--serve", "--port", str(port), *options),
        cwd=ROOT,
        env={**environment, "TMPDIR": str(folder), "OPENAI_API_KEY": "dummy"},
        stdout=asyncio.subprocess.PIPE,
    )
    try:
        url = f"http://127.0.0.1:{port}"
        assert url.encode() in await process.stdout.readuntil(b"Ctrl-C")
        yield url
    finally:
        with suppress(ProcessLookupError):
            process.send_signal(signal.SIGINT)
        await process.communicate()
    assert os.listdir(folder) == []


async def test_a_refund_on_the_page_and_in_the_dashboard(tmp_path: Path) -> None:
    async with chromium() as browser, served(tmp_path / "run") as url:
        tab = await browser.tab(phone=True)
        await tab.open(url)
        await tab.press("Send")
        await tab.sees("Refund lost order 20?")
        await tab.check_accessibility()
        await tab.check_width()
        await tab.page.screenshot(path=tmp_path / "page.png")
        dashboard = await browser.tab()
        await dashboard.open(f"{url}/dashboard")
        await dashboard.page.get_by_role("link", name="Approvals").first.click()
        await dashboard.sees("Order 20 is refunded.")
        await tab.page.reload()
        await tab.press("Approve")
        await tab.sees("Thank you for your patience. Order 20 is refunded.")


async def test_the_page_reopens_a_stream_unless_its_ticket_is_gone(tmp_path: Path) -> None:
    async with chromium() as browser, served(tmp_path / "run") as url:
        tab = await browser.tab()
        await tab.open(url)
        await tab.page.route("**/events", lambda route: route.fulfill(status=502), times=3)
        await tab.press("Send")
        await tab.press("Approve")
        await tab.sees("Thank you for your patience. Order 20 is refunded.")
        await tab.page.route("**/events", lambda route: route.fulfill(status=404))
        await tab.page.reload()
        await tab.sees("This ticket no longer exists.")


@pytest.mark.timeout(900)
async def test_a_small_real_model_answers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The model is too small to use tools reliably, so any answer will do."""
    needs_extra("real-model")
    monkeypatch.setenv("HF_HUB_DISABLE_TELEMETRY", "1")
    monkeypatch.setenv("HF_HUB_DISABLE_UPDATE_CHECK", "1")
    from tests.support import small_model

    with small_model.serve(tmp_path) as port:
        options = "--base-url", f"http://127.0.0.1:{port}/v1", "--model", small_model.NAME
        async with (
            served(tmp_path / "run", *options) as url,
            httpx.AsyncClient(base_url=url, timeout=None, trust_env=False) as http,
        ):
            while (await http.get(f"http://127.0.0.1:{port}/health")).status_code != 200:  # noqa: ASYNC110
                await asyncio.sleep(0.1)  # the model is still loading
            ticket = {"customer": "ada", "text": "Where is my order 21?"}
            (await http.post("/tickets", json={"id": "t1", "ticket": ticket})).raise_for_status()
            stream = (await http.get("/tickets/t1/events")).text
    events = [
        (name, json.loads(data)) for name, data in re.findall(r"event: (\w+)\ndata: (.*)", stream)
    ]
    tokens = [data for name, data in events if name == "token"]
    print(f"the model answered {events[-1][1]!r}")
    assert len(tokens) > 1
    assert events[-1] == ("end", "".join(tokens))
