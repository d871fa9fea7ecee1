"""The dashboard in Chromium: a short tour, and with `--long` everything that needs a browser."""

from __future__ import annotations

import asyncio
import json
import re
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

import pytest

from coord.client import Client, Credentials, TaskSpec
from coord.localcluster import free_base_port
from coord.security.channels import served_in_process
from tests.support.browser import Tab, chromium
from tests.support.coord_command import bare_environment
from tests.support.rpc import local_node
from tests.support.secured import ADMIN, connector, secured_node
from tests.support.showcase import HOSTILE, Showcase, hostile_data, showcase
from tests.support.web import served_web

LISTS = ("", "runs", "approvals", "queues", "limits", "workers", "locks", "keys", "audit")


def page(path: str, /, **query: object) -> str:
    return f"{path}?{urlencode(query)}"


def details(show: Showcase) -> list[str]:
    tasks = (show.finished_task, show.running_task, show.dead_task, show.blocked_task)
    workflows = (show.running_workflow, show.approval_workflow, show.failed_workflow)
    return [
        *(page("task", id=one) for one in tasks),
        *(page("workflow", id=one) for one in workflows),
        page("approval", workflow=show.approval_workflow, node="review"),
        page("queue", name="mail"),
        page("limit", name="per-customer"),
        page("worker", id=show.busy_worker),
        page("worker", id=show.idle_worker),
        page("lock", name=show.lock),
        *(page("locks", kind=kind) for kind in ("semaphore", "election", "group", "barrier")),
        page("lock", kind="semaphore", name="gpus"),
        *("leases", "watchers"),
        *("topics", "mailboxes", page("topic", name="orders")),
        page("subscription", topic="orders", name="billing"),
        page("message", topic="orders", offset=1),
        page("key", name=show.key),
    ]


@asynccontextmanager
async def secured_dashboard() -> AsyncIterator[tuple[str, str, Credentials]]:
    """Yield a dashboard's URL, and the address and the administrator of its node."""
    address = "secured-node:1"
    async with secured_node() as secured:
        with served_in_process(address, connector(secured.node)):
            async with served_web(address) as url:
                yield url, address, Credentials(ADMIN.text)


async def log_in(tab: Tab, url: str, admin: Client, role: str) -> None:
    await admin.auth.put_user(f"the-{role}", [f"{role}@*"])
    token = await admin.auth.create_token(f"the-{role}")
    await tab.open(url)
    await tab.page.get_by_label("Token").fill(token.text)
    await tab.press("Use token")
    await tab.sees("Log out")


async def follow(tab: Tab, name: str) -> None:
    async with tab.page.expect_navigation():
        await tab.page.get_by_role("link", name=name, exact=True).first.click()


async def act(tab: Tab, button: str, toast: str, row: str = "", **fields: str) -> None:
    """Press a button, fill in and confirm its dialog if it has one, and wait for the outcome."""
    main, dialog = tab.page.locator("main"), tab.page.locator("#dialog")
    await tab.press(button, main.locator("tr", has_text=row) if row else main)
    if await dialog.is_visible():
        for name, value in fields.items():
            await dialog.locator(f"[name={name}]").fill(value)
        await tab.press(button, dialog)
    await tab.sees(toast)


async def approve_a_refund(tab: Tab, show: Showcase) -> None:
    await follow(tab, "Approvals")
    await follow(tab, "Review")
    await tab.sees("Recommendation: refund 480 euros")
    await tab.page.get_by_label("Amount").fill("480")
    await tab.page.get_by_label("Amount").press("Enter")  # decides nothing
    await tab.page.get_by_label("Method").select_option(label="store credit")
    await act(tab, "Approve", "Approved review")
    (answer,) = await show.client.workflows.results(show.approval_workflow, "review")
    assert json.loads(answer) == {"amount": 480, "method": "store credit", "notify_customer": True}


@pytest.mark.slow
async def test_a_short_tour() -> None:
    async with (
        chromium() as browser,
        local_node() as node,
        showcase(node.address) as show,
        served_web(node.address) as url,
    ):
        tab = await browser.tab()
        await tab.open(url)
        await tab.check_accessibility()
        for name in ("Runs", "Workers", "Queues"):
            await follow(tab, name)
            assert name in await tab.page.locator("h1").inner_text()
        await act(tab, "Pause", "Paused queue tools", row="tools")
        await show.client.tasks.submit("appears-live")
        await tab.sees("appears-live")
        await show.client.queues.resume("tools")
        await tab.open(f"{url}/{page('workflow', id=show.running_workflow)}")
        await approve_a_refund(tab, show)


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("look", ["light", "dark", "phone"])
async def test_every_page_is_accessible(look: str) -> None:
    async with (
        chromium() as browser,
        secured_dashboard() as (url, *cluster),
        showcase(*cluster) as show,
    ):
        tab = await browser.tab(dark=look == "dark", phone=look == "phone")
        await tab.open(url)
        await tab.check_accessibility()
        await log_in(tab, url, show.client, "admin")
        for path in (*details(show), *LISTS):
            await tab.open(f"{url}/{path}")
            await tab.check_width()
            if look != "phone":
                await tab.check_accessibility()
        await tab.open(f"{url}/limits")
        await tab.press("New limit")
        await tab.check_accessibility()


@pytest.mark.long
async def test_every_action_of_an_operator() -> None:
    async with (
        chromium() as browser,
        secured_dashboard() as (url, *cluster),
        showcase(*cluster) as show,
    ):
        tab, client = await browser.tab(), show.client
        await log_in(tab, url, client, "operator")
        await approve_a_refund(tab, show)
        await follow(tab, "Review")
        await act(tab, "Reject", "Rejected review")

        nodes = {"pay": {"queue": "asks", "on_exhausted": "ask", "max_attempts": 1}}
        await client.workflows.start({"name": "asks", "nodes": nodes}, workflow_id="asks")
        for button, toast in (("Retry", "Retrying pay"), ("Skip", "Skipped pay")):
            await client.tasks.fail((await client.tasks.claim(["asks"]))[0], "card expired")
            await tab.open(f"{url}/{page('approval', workflow='asks', node='pay')}")
            await act(tab, button, toast)

        await follow(tab, "Queues")
        await act(tab, "Pause", "Paused queue mail", row="mail")
        await act(tab, "Resume", "Resumed queue exports", row="exports")
        await follow(tab, "mail")
        await act(tab, "Change", "Changed queue mail", quota_tasks="500")
        mail = await client.queues.get("mail")
        assert (mail.paused, mail.quota_tasks) == (True, 500)

        await follow(tab, "Limits")
        await act(tab, "Pause", "Paused limit tokens", row="tokens", duration="10m")
        await act(tab, "Resume", "Resumed limit mail-provider", row="mail-provider")
        await act(tab, "New limit", "Created limit search", name="search", rate="5")
        await act(tab, "Change", "Changed limit search", slots="3")
        limit = await client.limits.get("search")
        assert (limit.slots, limit.rate.count) == (3, 5)

        await follow(tab, "Workers")
        await act(tab, "Drain", "The worker is draining", row="embedder-1")
        await act(tab, "Resume", "receives tasks again", row="embedder-1")

        await follow(tab, "Locks")
        await act(tab, "Release", "Released lock", row=show.lock)
        assert (await client.locks.get(show.lock)).holder == "release-2.4.2"

        first = (await client.kv.history(show.key))[-1]
        await follow(tab, "Keys")
        await tab.page.get_by_label("Name contains").fill("support-agent")
        async with tab.page.expect_navigation():
            await tab.page.keyboard.press("Enter")
        await follow(tab, show.key)
        await follow(tab, f"Revision {first.revision}")
        await client.kv.put(show.key, "unseen")
        await act(tab, f"Revert to revision {first.revision}", "so the action was refused")
        await tab.page.reload()
        await tab.sees("unseen")
        await act(tab, f"Revert to revision {first.revision}", "Reverted the key")
        assert (await client.kv.get(show.key)).value == first.value


@pytest.mark.long
async def test_a_reader_sees_hostile_text_and_cannot_act() -> None:
    async with (
        chromium() as browser,
        secured_dashboard() as (url, *cluster),
        hostile_data(*cluster) as bad,
    ):
        tab = await browser.tab()
        await log_in(tab, url, bad.client, "reader")
        paths = [
            *LISTS[:-1],
            *(page(one, name=HOSTILE) for one in ("queue", "limit", "lock", "key")),
            *(page("task", id=one) for one in (bad.dead_task, bad.running_task, bad.blocked_task)),
            page("workflow", id=HOSTILE),
            page("worker", id=bad.worker),
            page("approval", workflow=HOSTILE, node=bad.node),
        ]
        for path in paths:
            await tab.open(f"{url}/{path}{'?show=all' * (path == 'approvals')}")
            assert HOSTILE[:30] in await tab.text(), path
            assert not await tab.page.locator("[injected], [data-action], main template").count()
        status = await tab.page.evaluate(
            """async (target) => (await fetch(target, {
                method: "POST", body: new URLSearchParams({csrf: document.body.dataset.csrf}),
            })).status""",
            page("/queue/pause", queue=HOSTILE),
        )
        assert (status, (await bad.client.queues.get(HOSTILE)).paused) == (403, False)

        admin = await browser.tab()
        await log_in(admin, url, bad.client, "admin")
        await follow(admin, "Locks")
        await act(admin, "Release", f"Released lock {HOSTILE}")
        await admin.open(f"{url}/{paths[-1]}")
        await act(admin, "Approve", f"Approved review of {HOSTILE}")
        (answer,) = await bad.client.workflows.results(HOSTILE, bad.node)
        assert json.loads(answer) == {HOSTILE: HOSTILE}
        await follow(admin, "Audit")
        await admin.sees("permission denied")
        assert not await admin.page.locator("[injected]").count()


@asynccontextmanager
async def proxy(upstream: str, prefix: str, strays: list[str]) -> AsyncIterator[str]:
    """A reverse proxy that removes a prefix. Requests without it are added to `strays`."""

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            with suppress(ConnectionError):
                while data := await reader.read(65_536):
                    writer.write(data)
        finally:
            writer.close()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            head = (await reader.readuntil(b"\r\n\r\n")).decode()
        except asyncio.IncompleteReadError, ConnectionError:
            writer.close()
            return
        method, path, rest = head.split(" ", 2)
        if not path.startswith(f"{prefix}/"):
            strays.append(path)
            writer.close()
            return
        back, onward = await asyncio.open_connection("127.0.0.1", urlsplit(upstream).port)
        rest = rest.replace("Connection: keep-alive", "Connection: close")
        onward.write(f"{method} {path.removeprefix(prefix)} {rest}".encode())
        await asyncio.gather(copy(reader, onward), copy(back, writer))

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}{prefix}"


@pytest.mark.long
async def test_a_sub_path_behind_a_proxy() -> None:
    strays: list[str] = []
    async with (
        local_node() as node,
        showcase(node.address) as show,
        served_web(node.address, root_path="/tools/coord") as upstream,
        proxy(upstream, "/tools/coord", strays) as url,
        chromium() as browser,
    ):
        tab = await browser.tab()
        for path in (*LISTS, *details(show)):
            await tab.open(f"{url}/{path}")
            links = await tab.page.eval_on_selector_all(
                "a", "all => all.map(a => a.href.baseVal ?? a.href)"
            )
            assert all(one.startswith((f"{url}/", "/tools/coord/", "#")) for one in links), path
        await tab.open(f"{url}/{page('task', id=show.running_task)}")
        await tab.sees("Drafting a reply")
        await approve_a_refund(tab, show)
    assert not strays


@asynccontextmanager
async def coord_dev(folder: Path) -> AsyncIterator[tuple[str, str]]:
    """Run `coord dev`, and yield its dashboard's URL and its endpoints."""
    base = free_base_port(3)
    process: Any = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "coord.cli", "dev", "--base-port", str(base)),
        *("--log-level", "error"),
        stdout=asyncio.subprocess.PIPE,
        env=bare_environment(TMPDIR=str(folder), HOME=str(folder)),
    )
    try:
        banner = (await process.stdout.readuntil(b"Press Ctrl-C")).decode()
        (url, *_) = re.findall(r"http://127\.0\.0\.1:\d+(?=/?\s)", banner)
        yield url, ",".join(f"127.0.0.1:{base + number}" for number in range(3))
    finally:
        process.terminate()
        await process.communicate()


@pytest.mark.long
@pytest.mark.integration
async def test_open_pages_survive_the_death_of_the_leader(tmp_path: Path) -> None:
    async with (
        chromium() as browser,
        coord_dev(tmp_path) as (url, endpoints),
        Client(endpoints, timeout_ms=60_000) as client,
    ):
        await client.tasks.submit_many([TaskSpec("before")] * 3)
        overview, queues = await browser.tab(), await browser.tab()
        await overview.open(url)
        await queues.open(f"{url}/queues")
        await act(overview, "Make leader", "is now the leader")
        before = await client.cluster.status()
        await overview.press("Kill the leader")
        await overview.press("Kill the leader", overview.page.locator("#dialog"))
        await overview.sees("Killed n")
        await client.tasks.submit("afterwards")
        await queues.sees("afterwards")
        await overview.sees("afterwards")
        assert (await client.cluster.status()).term > before.term
        await overview.sees("healthy")
        await overview.page.locator(".chart").first.wait_for()
        await act(queues, "Pause", "Paused queue before", row="before")
