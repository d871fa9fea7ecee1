"""Headless Chromium, driven by Playwright.

A test fails if a page logs an error, violates its content security policy, opens a dialog, or
requests anything that is not on loopback."""

from __future__ import annotations

import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any
from urllib.parse import urlsplit

import pytest

PATIENCE_MS = 60_000
_DESKTOP = {"width": 1280, "height": 800}
_PHONE = {"width": 390, "height": 844}
_LOOPBACK = "127.0.0.1"
_ARGUMENTS = (
    f"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE {_LOOPBACK}",
    "--no-proxy-server",
    "--disable-gpu",
)
# Chromium logs every response with an error status, and tests provoke those deliberately.
_FAILED_LOAD = "Failed to load resource"
_ASSETS = ("script", "stylesheet", "image", "font")


class Tab:
    """A page with its own cookies. `page` is Playwright's."""

    def __init__(self, page: Any, problems: list[str]) -> None:
        self.page = page
        self._problems = problems
        page.on("console", self._logged)
        page.on("pageerror", lambda error: problems.append(f"uncaught: {error}"))
        page.on("dialog", self._dialog)
        page.on("request", self._requested)
        page.on("response", self._answered)

    async def open(self, url: str, status: int = 200) -> None:
        """Load a page, which must have this status."""
        response = await self.page.goto(url)
        assert response.status == status, f"{url}: {await self.text()}"

    async def text(self) -> str:
        return await self.page.locator("body").inner_text()

    async def sees(self, text: str) -> None:
        """Wait until this text is visible."""
        await self.page.get_by_text(text).locator("visible=true").first.wait_for()

    async def press(self, name: str, within: Any = None) -> None:
        """Click the first visible button with this name."""
        await (within or self.page).get_by_role("button", name=name, exact=True).first.click()

    async def check_accessibility(self) -> None:
        """Fail if axe finds a serious or critical violation."""
        axe = pytest.importorskip("axe_playwright_python.async_playwright").Axe()
        found = (await axe.run(self.page)).response["violations"]
        serious = [
            f"{one['id']}: {node['html'][:200]}: {node['failureSummary']}"
            for one in found
            if one["impact"] in ("serious", "critical")
            for node in one["nodes"][:3]
        ]
        assert not serious, "\n".join([self.page.url, *serious])

    async def check_width(self) -> None:
        """Fail if the whole page scrolls sideways."""
        excess = await self.page.evaluate(
            "document.documentElement.scrollWidth - document.documentElement.clientWidth"
        )
        assert excess <= 0, f"{self.page.url} is {excess} px too wide"

    def _logged(self, message: Any) -> None:
        if message.type == "error" and not message.text.startswith(_FAILED_LOAD):
            self._problems.append(f"console of {self.page.url}: {message.text}")

    async def _dialog(self, dialog: Any) -> None:
        self._problems.append(f"{dialog.type} dialog: {dialog.message}")
        await dialog.dismiss()

    def _requested(self, request: Any) -> None:
        url = urlsplit(request.url)
        if url.scheme != "data" and url.hostname != _LOOPBACK:
            self._problems.append(f"request to {request.url}")

    def _answered(self, response: Any) -> None:
        if response.status >= 400 and response.request.resource_type in _ASSETS:
            self._problems.append(f"status {response.status} for {response.url}")


class Browser:
    """A running Chromium. `problems` is what its pages did wrong so far."""

    def __init__(self, browser: Any) -> None:
        self._browser = browser
        self.problems: list[str] = []

    async def tab(self, *, dark: bool = False, phone: bool = False, **options: Any) -> Tab:
        """Open a tab. `options` are those of Playwright's `new_context`."""
        defaults = {
            "color_scheme": "dark" if dark else "light",
            "viewport": _PHONE if phone else _DESKTOP,
            "reduced_motion": "reduce",
        }
        context = await self._browser.new_context(**(defaults | options))
        context.set_default_timeout(PATIENCE_MS)
        return Tab(await context.new_page(), self.problems)

    @asynccontextmanager
    async def visit(self) -> AsyncIterator[None]:
        """Enclose one test of a shared browser: check its problems, and close its tabs."""
        try:
            yield
            assert not self.problems, "\n".join(self.problems)
        finally:
            for context in self._browser.contexts:
                await context.close()
            self.problems.clear()


@asynccontextmanager
async def chromium() -> AsyncIterator[Browser]:
    """Run the system's Chromium, or skip the test if it or Playwright is missing."""
    program = shutil.which("chromium") or shutil.which("chromium-browser")
    if program is None:
        pytest.skip("Chromium is not installed (apt-get install chromium)")
    api = pytest.importorskip("playwright.async_api", reason="needs the `browser` extra")
    async with api.async_playwright() as playwright:
        running = await playwright.chromium.launch(executable_path=program, args=_ARGUMENTS)
        try:
            browser = Browser(running)
            yield browser
            assert not browser.problems, "\n".join(browser.problems)
        finally:
            await running.close()
