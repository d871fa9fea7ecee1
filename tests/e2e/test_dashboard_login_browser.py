"""Logins through a real OpenID Connect provider in Chromium."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import pytest_asyncio

from agentnode import Agent, ApprovalRejectedError, Context
from agentnode.config import WorkerConfig
from agentnode.runners.in_process import RegistryRunner
from agentnode.worker.worker import Worker
from tests.support.browser import Browser, Tab, chromium
from tests.support.oidc import ANN, Company, company, oidc_provider
from tests.support.web import served_web

pytestmark = [pytest.mark.slow, pytest.mark.asyncio(loop_scope="module")]

SSO = "Log in with single sign-on"
PROCEED, FINISH = asyncio.Event(), asyncio.Event()
agent = Agent()


@agent.task()
async def refund(ctx: Context) -> str:
    try:
        return await ctx.approve("pay", "Refund 480 euros")
    except ApprovalRejectedError as rejection:
        return f"{rejection.by}: {rejection.reason}"


@agent.task()
async def talk(ctx: Context) -> None:
    ctx.emit("first words")
    await PROCEED.wait()
    ctx.emit(", later words")
    await FINISH.wait()


@pytest.fixture(scope="module")
def issuer() -> Iterator[str]:
    with oidc_provider() as url:
        yield url


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def browser() -> AsyncIterator[Browser]:
    async with chromium() as running:
        yield running


@asynccontextmanager
async def site(issuer: str, folder: Path, browser: Browser) -> AsyncIterator[tuple[Company, str]]:
    async with (
        company(issuer, folder) as co,
        served_web(co.address, oidc=co.oidc, root_path="/ops") as url,
        browser.visit(),
    ):
        await co.register(f"{url}/ops")
        yield co, f"{url}/ops"


@asynccontextmanager
async def working(co: Company) -> AsyncIterator[None]:
    config = WorkerConfig(queues=("default",), slots=2)
    async with agent.connect(co.admin):
        worker = Worker(co.admin, RegistryRunner(agent.registry), config)
        running = asyncio.create_task(worker.run())
        try:
            yield
        finally:
            PROCEED.set()
            FINISH.set()
            worker.stop()
            await running


async def follow(tab: Tab, link: str) -> None:
    await tab.page.get_by_role("link", name=link, exact=True).click()


async def enter(tab: Tab, account: str) -> None:
    await tab.page.get_by_label("Account").fill(account)
    await tab.press("Continue")


async def poll_often(tab: Tab) -> None:
    """Shorten the wait between refreshes, which is up to 10 s, from the next page on."""
    await tab.page.add_init_script(
        """const wait = setTimeout;
        window.setTimeout = (f, ms) => wait(f, f.name === "poll" ? Math.min(ms, 300) : ms);"""
    )


async def test_two_tabs_deep_links_logout_and_people_without_a_role(
    issuer: str, tmp_path: Path, browser: Browser
) -> None:
    async with site(issuer, tmp_path, browser) as (co, url):
        first = await browser.tab()
        second = Tab(await first.page.context.new_page(), browser.problems)
        links = {first: f"{url}/queues?search=a+%26+%C3%A9#main", second: f"{url}/limits"}
        for tab, link in links.items():
            await tab.open(link)
            await follow(tab, SSO)
        for tab, link in links.items():
            await enter(tab, "ann")
            await tab.sees(ANN)
            assert tab.page.url == link

        await second.page.close()
        await first.press("Log out")  # on a page of the login that the second one replaced
        await first.sees(SSO)
        assert len(await co.admin.auth.list_tokens(ANN)) == 1
        await first.open(f"{url}/approvals")  # the next person's bookmark
        await follow(first, SSO)
        await enter(first, "bob")  # the provider asks, although it still knows Ann
        await first.sees("No access")
        await first.sees("bob@example.com")
        await first.check_accessibility()

        await co.admin.auth.put_user("bob@example.com")
        await first.open(f"{url}/workers")
        await follow(first, SSO)
        await first.sees("bob@example.com has no role")
        await follow(first, "Use another account")
        await enter(first, "ann")
        await first.sees(ANN)
        assert first.page.url == f"{url}/workers"

        await first.press("Log out")
        await first.page.get_by_text("Use a password or token").click()
        await first.page.get_by_label("Token").fill((await co.admin.auth.create_token(ANN)).text)
        await first.press("Use token")
        await first.sees(ANN)

        await co.admin.auth.put_user("bob@example.com", ["operator"])
        await poll_often(first)
        await first.open(f"{url}/limits")
        second = Tab(await first.page.context.new_page(), browser.problems)
        await second.open(f"{url}/login/start?choose=1")
        await enter(second, "bob")
        await first.sees("bob@example.com")  # its buttons now act as Bob


async def test_a_session_that_ends_loses_no_decision_and_no_output(
    issuer: str, tmp_path: Path, browser: Browser
) -> None:
    async with site(issuer, tmp_path, browser) as (co, url), working(co):
        handle = await refund.submit()
        request = await handle.wait_for_approval("pay")
        link = f"{url}/review?task={request.task_id}&request={request.request_id}"
        tab = await browser.tab()
        await tab.open(link)
        await follow(tab, SSO)
        await enter(tab, "ann")
        await tab.sees("Refund 480 euros")
        assert len(await co.admin.tasks.approvals(handle.task_id)) == 1

        await tab.page.get_by_label("Reason").fill("too much")
        await end_sessions(co)
        await tab.press("Reject")
        await tab.sees("Your session has expired.")
        async with tab.page.context.expect_page() as opened:
            await follow(tab, "Log in in a new tab")
        other = Tab(await opened.value, browser.problems)
        await follow(other, SSO)
        await other.sees("Refund 480 euros")
        await tab.press("Reject")
        await tab.sees("Rejected pay")
        assert await handle.result() == f"{ANN}: too much"
        await other.press("Approve")
        await other.page.get_by_role("alert").wait_for()
        await other.page.close()
        records = (await co.admin.auth.audit()).records
        done = [one for one in records if "Decide" in one.action and one.outcome == "done"]
        assert [one.user for one in done] == [ANN]

        await poll_often(tab)
        await tab.open(link := f"{url}/task?id={(await talk.submit()).task_id}")
        await tab.sees("first words")
        await end_sessions(co)
        await tab.sees("Your session has expired. Log in again.")
        PROCEED.set()
        await follow(tab, SSO)
        await tab.sees("first words, later words")
        assert tab.page.url == link


async def test_a_session_expires_with_the_id_token(
    issuer: str, tmp_path: Path, browser: Browser
) -> None:
    async with site(issuer, tmp_path, browser) as (co, url):
        await co.control(ttl_s=1)
        tab = await browser.tab()
        await poll_often(tab)
        await tab.open(f"{url}/limits")
        await follow(tab, SSO)
        await enter(tab, "ann")
        await tab.sees("Your session has expired. Log in again.")
        await co.control(ttl_s=3_600)
        await follow(tab, SSO)
        await tab.sees(ANN)
        assert tab.page.url == f"{url}/limits"

        await tab.press("New limit")
        await tab.page.locator("#dialog [name=name]").fill("half typed")
        await end_sessions(co)
        await tab.sees("Logged out")
        assert await tab.page.locator("#dialog [name=name]").input_value() == "half typed"


async def end_sessions(co: Company) -> None:
    """Have the effect of an expiry at a chosen moment."""
    for token in await co.admin.auth.list_tokens(ANN):
        await co.admin.auth.revoke_token(token.id)
