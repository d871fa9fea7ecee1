"""Doctor and the alerts' metrics announce predictable outages, and their advice resolves them."""

from __future__ import annotations

import asyncio
import datetime as dt
import re
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs

from coord.client import Client, UnauthenticatedError
from coord.core.auth.queries import guarded
from coord.core.backups.state import backups_of
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.schedules.state import schedule_tables
from coord.node.config import load_config
from coord.node.metrics import backups, exporter, tokens
from coord.node.node import Hardware, Node
from coord.node.provision.authorities import Trust
from coord.security.credentials import Credentials, save_credentials
from coord.security.identity import Holder, Identity
from coord.security.private_files import replace_file
from tests.support.backups import Nodes
from tests.support.doctor import findings_of, has, report_of
from tests.support.metrics import scrape
from tests.support.pages import Page, Shell
from tests.support.ports import free_port, free_ports
from tests.support.secured import ADMIN
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow]

DAY_MS = 86_400_000
RUNBOOK = Page("operations/alerts.md")
TOKEN_EXPIRY = "coord_token_expiry_timestamp_seconds"


@pytest.fixture(autouse=True)
def environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(exporter, "_MAX_REST_S", 0)
    monkeypatch.chdir(tmp_path)


class Secured:
    """A node with TLS in the current directory, whose clock is `ahead_ms` ahead."""

    client: Client

    def __init__(self, trust: Trust) -> None:
        self.ahead_ms = 0
        self.port, listen, peer = free_ports(3)
        self.address = f"127.0.0.1:{listen}"
        self.shell = Shell([self.address])
        signed = trust.issue(Identity("c", Holder.NODE, "n1"), (), 90)
        files = {"ca.crt": trust.roots, "node.crt": signed.certificate, "node.key": signed.key}
        for name, content in files.items():
            replace_file(Path.cwd() / name, content)
        save_credentials(Path.cwd() / "admin", Credentials(token=ADMIN.text, roots=trust.roots))
        settings = {
            "cluster_id": "c",
            "node_id": "n1",
            "in_memory": True,
            "listen": self.address,
            "peer_listen": f"127.0.0.1:{peer}",
            "http_listen": f"127.0.0.1:{self.port}",
            "tls_dir": str(Path.cwd()),
            "admin_token_hash": ADMIN.secret_hash.hex(),
            "shutdown_grace_ms": 0,
        }
        clock = Hardware(wall_ns=lambda: time.time_ns() + self.ahead_ms * 10**6)
        self.node = Node(load_config(settings), clock)

    async def warnings(self, check: str) -> list[dict[str, Any]]:
        found = [
            one for one in (await report_of(self.address))["findings"] if one["check"] == check
        ]
        assert {one["status"] for one in found} in ({"ok"}, {"warning"}), found
        return [one for one in found if one["status"] == "warning"]

    async def days_until(self, metric: str, **labels: str) -> list[int]:
        values = (await scrape(self.port)).values(metric, **labels)
        return [round((one - time.time()) / 86_400) for one in values]

    async def issue(self, user: str, *, days: int, ago: int = 0) -> None:
        self.ahead_ms = -ago * DAY_MS
        await self.client.auth.put_user(user, ["reader"])
        await self.client.auth.create_token(user, ttl_ms=days * DAY_MS)
        self.ahead_ms = 0


@asynccontextmanager
async def secured(trust: Trust | None = None) -> AsyncIterator[Secured]:
    one = Secured(trust or Trust.create("c"))
    await one.node.start()
    try:
        backend = one.node.server.backend
        await eventually(lambda: backend.state.level == HIGHEST_LEVEL and guarded(backend.state))
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("COORD_CREDENTIALS", "admin")
            async with Client(one.address, credentials="admin") as one.client:
                yield one
    finally:
        await one.node.stop()


def commands_in(advice: str) -> list[str]:
    return re.findall(r"`(coord [^`]+)`", advice)


async def test_the_last_token_of_a_user_is_announced_until_it_is_replaced() -> None:
    async with secured() as node:
        await node.issue("short-lived", days=6, ago=5)
        for user in ("disabled", "deleted", "permanent", "replaced"):
            await node.issue(user, days=30, ago=29)
        await node.client.auth.put_user("disabled", disabled=True)
        await node.client.auth.delete_user("deleted")
        await node.issue("permanent", days=0)
        await node.issue("replaced", days=2)
        assert (await node.days_until(TOKEN_EXPIRY), await node.warnings("tokens")) == ([], [])

        await node.issue("reports", days=30, ago=29)
        await node.issue("shop", days=7, ago=5)
        await node.issue("shop", days=1)  # newer, but it expires earlier
        await node.client.auth.put_user("shop", password="a long password")
        await node.client.auth.login("shop", "a long password", ttl_ms=3 * DAY_MS)
        reports, shop = await node.warnings("tokens")
        assert "of user reports expires in" in reports["message"]
        assert await node.days_until(TOKEN_EXPIRY) == [1]
        assert "shop" not in (await scrape(node.port)).text

        await node.shell.run(RUNBOOK.block("token create"))
        assert await node.days_until(TOKEN_EXPIRY) == [2]
        await node.shell.run(commands_in(shop["advice"])[0])
        assert (await node.days_until(TOKEN_EXPIRY), await node.warnings("tokens")) == ([7], [])

        found = await findings_of(node.address, credentials="new.credentials")
        assert has(found, "skipped tokens : token expiry not checked: permission denied"), found


async def test_a_scrape_reads_a_bounded_number_of_tokens(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tokens, "ROWS_PER_SCRAPE", 4)
    async with secured() as node:
        await node.issue("b", days=10)
        await node.issue("c", days=20)
        assert [await node.days_until(TOKEN_EXPIRY) for _ in range(3)] == [[], [10], [10]]


async def test_an_expired_token_counts_as_failures_until_its_file_is_replaced() -> None:
    async with secured() as node:

        async def failures() -> float:
            found = await scrape(node.port)
            method, reason = "coord.v1.Tasks/Submit", "UNAUTHENTICATED"
            return sum(found.values("coord_requests_total", method=method, reason=reason))

        await node.client.auth.put_user("reports", ["submitter"])
        await node.shell.run("coord token create --user reports --ttl 30d --out in-use")
        async with Client(node.address, credentials="in-use") as program:
            await program.tasks.submit("q")
            node.ahead_ms = 31 * DAY_MS
            await node.client.kv.put("time", "passes")
            with capture_logs() as log:
                for count in (1, 2):
                    with pytest.raises(UnauthenticatedError):
                        await program.tasks.submit("q")
                    assert await failures() == count
            event = next(one for one in log if one["event"] == "call.unauthenticated")
            assert "127.0.0.1" in event["connection"]
            assert "expired" in event["why"]

            await node.shell.run(RUNBOOK.block("token create"))
            await asyncio.to_thread(Path("new.credentials").replace, "in-use")
            await program.tasks.submit("q")
            before = await failures()
            await program.tasks.submit("q")
            assert await failures() == before


@pytest.mark.parametrize(("is_complete", "days"), [(True, 90), (False, 7)])
async def test_the_old_ca_counts_only_while_the_node_needs_it(is_complete: bool, days: int) -> None:
    old = Trust.create("c")
    new = old.successor("c", dt.timedelta(days=7))
    async with secured(new if is_complete else Trust(new.authority, old.roots, new.link)) as node:
        metric = "coord_certificate_expiry_timestamp_seconds"
        assert await node.days_until(metric, certificate="node") == [days]
        if is_complete:
            assert await node.days_until(metric, certificate="ca") > [90]
            assert await node.warnings("certificates") == []


async def test_a_schedule_that_is_stuck_in_the_future_runs_again_after_the_remedy() -> None:
    async with secured() as node:
        rows, name = schedule_tables(node.node.server.backend.state).schedules, ("", "tick")
        settings = " --every 1min --queue q"
        await node.shell.run("coord schedule put tick" + settings)
        await node.client.schedules.trigger("tick", force=True)  # its run stays open
        assert await node.warnings("schedules") == []
        node.ahead_ms = 40 * DAY_MS
        await node.client.kv.put("time", "jumps")
        await eventually(lambda: rows[name].next_ms > time.time() * 1000 + 39 * DAY_MS)
        node.ahead_ms = 0

        (found,) = await node.warnings("schedules")
        assert found["message"].startswith("schedule tick is stuck in the future")
        await node.shell.run("\n".join(commands_in(found["advice"])) + settings)
        assert await node.warnings("schedules") == []
        node.ahead_ms = 60_000
        await node.client.kv.put("time", "passes")
        await eventually(lambda: rows[name].started)


async def test_a_leader_without_backup_settings_exports_the_interval_of_the_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backups, "ASK_AGAIN_S", 0.05)
    # Once the cluster has recorded that its backups are on, such a leader hands over by itself.
    monkeypatch.setattr("coord.node.backup_history.BACKUP_POLICY_LEVEL", 1 << 16)
    ahead_ns, port = 0, free_port()
    clock = Hardware(wall_ns=lambda: time.time_ns() + ahead_ns)
    nodes = Nodes(tmp_path, 2, clock, transfer_timeout_ms=2_000, shutdown_grace_ms=0)
    updates = [
        {"backup_destination": str(tmp_path / "backups"), "backup_interval_ms": 3_600_000},
        {"http_listen": f"127.0.0.1:{port}"},
    ]
    nodes.configs = [c.model_copy(update=u) for c, u in zip(nodes.configs, updates, strict=True)]
    shell, interval = Shell(nodes.endpoints), "coord_backup_interval_seconds"
    try:
        await nodes.start()
        await shell.run("coord leader transfer n2")
        async with asyncio.timeout(30):
            while (await scrape(port)).values(interval) != [3_600]:
                pass  # each scrape yields to the nodes
        assert "n2 has no backup_destination" in await shell.run("coord status")

        ahead_ns, backend = 3 * 3_600 * 10**9, nodes.running[0].server.backend
        await shell.run(RUNBOOK.block("leader transfer"))
        await eventually(lambda: backups_of(backend.state).created_unix_ms > time.time() * 1000)
        assert (await scrape(port)).values(interval) == [], "on a follower, it would look overdue"
    finally:
        await nodes.stop()
