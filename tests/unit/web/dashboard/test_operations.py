"""The pages for operators, without a browser: overview, queues, limits, workers, locks, audit."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coord.client import (
    BackupStatus,
    Breaker,
    Budget,
    Client,
    OrderPolicy,
    Rate,
    TaskSpec,
)
from coord.client.auth import Auth
from coord.client.cluster import Cluster
from coord.web.dashboard import reading
from coord.web.dashboard.charts import Series, chart, short
from coord.web.dashboard.pages import audit
from tests.support.dashboard import Page, dashboard
from tests.support.showcase import HOSTILE, hostile_data


def cells(page: Page, first: str) -> list[str]:
    """The cells of the row whose first cell starts with this text."""
    rows = [row.texts("td") for row in page.all("tbody tr")]
    return next(row for row in rows if row[0].startswith(first))


async def test_the_overview_charts_work_over_time() -> None:
    async with dashboard() as d:
        assert "No tasks yet" in (await d.get("/")).text
        tasks = d.cluster.client.tasks
        await tasks.submit_many([TaskSpec("mail")] * 30)
        await tasks.complete_many([(t, b"") for t in await tasks.claim(["mail"], max_tasks=10)])
        await d.cluster.advance(11)
        page = await d.get("/")
        throughput, backlog = [one.attrs["aria-label"] for one in page.all(".chart svg")]
        assert "Completed: 0 now, 2 at most. Submitted: 0 now, 6 at most." in throughput
        assert "Ready: 20 now, 20 at most." in backlog
        assert cells(page, "n1")[1] == "leader"
        assert cells(page, "mail")[1:] == ["backlog", "20", "0", "11 s"]
        assert "Kill the leader" not in page.text


def test_a_short_series_fills_only_its_part_of_the_window() -> None:
    drawn = chart([Series("Ready", "wait", [0, 3])], 5_000, 20_000, whole=True)
    assert drawn.ticks == ["4", "2", "0"]
    assert drawn.lines[0].points == "300.0,160.0 375.0,160.0 525.0,40.0 600.0,40.0"
    assert [short(one) for one in (0.033, 999.6, 1_250_000)] == ["0.03", "1k", "1.25M"]


async def test_the_overview_adds_up_the_queues_that_it_does_not_list() -> None:
    async with dashboard() as d:
        tasks = d.cluster.client.tasks
        await tasks.submit("q0500")
        await d.cluster.advance(30)
        await tasks.submit_many([TaskSpec(f"q{n:04}") for n in range(1_200) if n != 500])
        busy = ["q0001", "q0002", "q0003", "q1100", "q1101"]
        await tasks.submit_many([TaskSpec(one) for n, one in enumerate(busy) for _ in range(n + 1)])
        await tasks.submit("q0700", delay_ms=60_000)
        await tasks.claim(["q0800"])
        page = await d.get("/")
        assert [one for one in page.texts("td") if one.startswith("q")] == busy[::-1]
        for shown in ("Running 1 ", "Ready 1,214 oldest: 30", "Waiting 1 "):
            assert shown in page.text


async def test_the_overview_shows_alarms_and_lag_without_a_leader(monkeypatch) -> None:
    async with dashboard() as d:
        status = await d.cluster.client.cluster.status()
        node = replace(status.members[0], role="follower", commit_index=50, applied_index=50)
        members = (
            replace(node, alarms=("DISK_FULL",)),
            replace(node, id="n2", commit_index=8, applied_index=8, certificate_expires_unix_ms=1),
            replace(node, id="n3", reachable=False, role="", note=HOSTILE),
        )
        backup = BackupStatus(error=HOSTILE)

        async def broken(self: Cluster) -> object:
            return replace(status, leader="", members=members, backup=backup, on_hold=True)

        monkeypatch.setattr(Cluster, "status", broken)
        page = await d.get("/")
        expected = ["no leader", "DISK_FULL", "has expired", HOSTILE, HOSTILE, "was restored"]
        for text, notice in zip(expected, page.texts(".notice"), strict=True):
            assert text in notice
        assert (cells(page, "n2")[6], cells(page, "n3")[1]) == ("42", "unreachable")


async def test_a_queue_is_paused_explained_and_changed(monkeypatch) -> None:
    monkeypatch.setattr(reading, "PAGE_ROWS", 1)
    async with dashboard() as d:
        client = d.cluster.client
        await client.tasks.submit_many([TaskSpec("mail"), TaskSpec("mail"), TaskSpec("other")])
        await client.queues.configure("mail", ageing_ms=1_500, quota_bytes=1_000_001)
        await d.cluster.advance(90)
        page = await d.get("queues")
        assert cells(page, "mail")[1:5] == ["no workers", "2", "1 min 30 s", "0"]
        assert cells(await d.get(page.link("Next page")), "other")
        assert cells(await d.get("queues", search="OTH"), "other")
        await d.press(page, "Pause")
        page = await d.get(page.link("mail"))
        assert "paused" in page.all(".chain")[0].text
        await d.press(page, "Resume")
        form = {"policy": 1, "order": 2, "quota_tasks": 7}
        refused = await d.press(page, "Change", status=400, **form, ageing="soon")
        assert "Ageing: enter a duration" in refused["message"]
        await d.press(page, "Change", **form)
        found = await client.queues.get("mail")
        assert (found.paused, found.quota_tasks, found.order) == (False, 7, OrderPolicy.DEADLINE)
        assert (found.ageing_ms, found.quota_bytes) == (1_500, 1_000_001)
        assert "has changed" in (await d.press(page, "Change", status=409, **form))["message"]


async def test_changing_a_limit_keeps_its_other_settings() -> None:
    async with dashboard() as d:
        limits = d.cluster.client.limits
        breaker, rate = Breaker(125, 7, 1_500, 90_000), Rate(90, 60_000, 3)
        await limits.set("api", slots=2, rate=rate, breaker=breaker, by="user")
        before, page = await limits.get("api"), await d.get("limit", name="api")
        await d.press(page, "Change", slots=4)
        assert await limits.get("api") == replace(before, slots=4)
        await d.press(page, "Change", status=409)
        page = await d.get("limits")
        await d.press(page, "New limit", status=400, name="api")
        await d.press(page, "New limit", status=400, name="new", failures="half")
        await d.press(page, "New limit", name="tokens", budget=500, budget_period="1d")
        assert (await limits.get("tokens")).budget == Budget(500, 86_400_000)
        await d.press(page, "Pause", duration="1.5m")
        page = await d.get("limits")
        assert cells(page, "api")[1:3] == ["paused for 1 min 30 s", "4 for each user"]
        assert cells(page, "tokens")[4] == "0 / 500 per day"
        await d.press(page, "Resume")
        await d.act("limit/pause", name="api", key="")
        assert not (await limits.get("api")).paused_ms
        page = await d.get("limit", name="api")
        assert cells(page, "Tasks without the label")[1] == "paused"
        await d.press(page, "Resume")
        assert not (await limits.get_key("api", "")).paused_ms


async def test_a_kept_release_links_to_the_tasks_that_need_it() -> None:
    release = "0123456789abcdef"
    options = {"kind": "worker", "labels": {"coord/release": release}}
    async with dashboard() as d, Client(**options) as worker:
        task = await worker.tasks.submit("q", b"", type="t")
        [claim] = await worker.tasks.claim(["q"])
        await worker.tasks.suspend(claim, "wait", ["go"])
        await worker.deployments.retire(release)
        page = await d.get("workers")
        assert cells(page, release) == [f"{release} retired", "–", "–", "0", "1"]
        page = await d.get("release", name=release)
        assert cells(page, task.task_id)[1:] == ["t", "q", "suspended"]
        assert release in (await d.get(page.link(task.task_id))).text


async def test_a_worker_shows_what_it_holds_and_why_it_is_idle() -> None:
    async with dashboard() as d, Client(name="w1", kind="worker", queues=["q"], slots=2) as worker:
        await worker.workers.offer(types=["t"], version="2.1")
        specs = [TaskSpec("q", type="t"), TaskSpec("q", type="t", resources={"gpu": 1})]
        held, _ = await worker.tasks.submit_many(specs)
        await worker.tasks.claim(["q"])
        page = await d.get("workers")
        name, state, slots, holds, why, _ = cells(page, "w1")
        assert (name, state, slots, holds) == ("w1 version 2.1 q", "working", "1 / 2", held.task_id)
        assert "gpu" in why
        await d.press(page, "Drain")
        page = await d.get(page.link("w1"))
        assert "It is draining" in page.text
        assert cells(page, held.task_id)[1:4] == ["t", "q", "1"]
        await d.press(page, "Resume")
        assert not (await worker.workers.list())[0].draining
        await d.get("worker", id=999, status=404)


async def test_releasing_a_lock_spares_the_next_holder() -> None:
    async with dashboard() as d:
        locks = d.cluster.client.locks
        await locks.acquire("deploy", holder="first")
        page = await d.get("locks", prefix="dep")
        assert cells(page, "deploy")[1] == "first"
        await d.press(page, "Release")
        assert "This lock is free" in (await d.get("lock", name="deploy")).text
        await locks.acquire("deploy", holder="second")
        await d.press(page, "Release", status=409)
        assert (await locks.get("deploy")).holder == "second"


async def test_the_audit_log_is_verified_and_paged(monkeypatch) -> None:
    monkeypatch.setattr(audit, "_LISTED", 3)
    monkeypatch.setattr(audit, "_SCANNED", 4)
    async with dashboard(roles=["worker"]) as d:
        await d.log_in_as("admin@*")
        for number in range(5):
            await d.cluster.client.queues.pause(f"q{number}")
        last = (await d.cluster.client.auth.audit()).last_number
        page, numbers = await d.get("audit"), []
        assert f"Records {last - 3} to {last} form an unbroken" in page.text
        whole = page.link("Verify and search the whole log")
        while True:
            numbers += [int(row.texts("td")[0]) for row in page.all("tbody tr")]
            if "Next page" not in page.text:
                break
            page = await d.get(page.link("Next page"))
        assert numbers == list(range(last, 0, -1))
        assert len((await d.get("audit", search="Q3")).all("tbody tr")) == 1
        assert f"Records 1 to {last} form an unbroken" in (await d.get(whole)).text
        genuine = Auth.audit
        for change, broken in ((lambda one: [replace(one, user="eve")], 2), (lambda _: [], 3)):

            async def tampered(self: Auth, change=change, **options: int) -> object:
                found = await genuine(self, **options)
                kept = [change(one) if one.number == 2 else [one] for one in found.records]
                return replace(found, records=tuple(one for some in kept for one in some))

            monkeypatch.setattr(Auth, "audit", tampered)
            assert f"chain is broken at record {broken}." in (await d.get(whole)).text


async def test_a_user_with_narrow_rights_can_search_for_their_names() -> None:
    async with dashboard(roles=["worker"]) as d:
        client, things = d.cluster.client, ("queue", "limit", "lock", "key")
        await client.auth.put_role("team", [f"read {thing}:team*" for thing in things])
        await client.tasks.submit("team")
        await client.limits.set("team", slots=1)
        await client.locks.acquire("team")
        await client.kv.put("team", "value")
        await d.log_in_as("team")
        assert "you may not read all queues" in (await d.get("/")).text
        for thing in things:
            assert "You may not" in (await d.get(f"{thing}s")).text
            assert cells(await d.get(f"{thing}s", search="team", prefix="team"), "team")


@pytest.mark.slow
async def test_hostile_text_stays_text_and_a_reader_cannot_act() -> None:
    """Finds the pages by following links, and submits every form as a reader."""
    async with dashboard(roles=["worker"]) as d, hostile_data() as bad:
        await d.log_in_as("admin@*")
        urls = ["/", "/approvals", "/queues", "/limits", "/workers", "/locks", "/keys", "/audit"]
        details = ("/approval?", "/queue?", "/limit?", "/worker?", "/lock?", "/key?")
        actions = set()
        for url in urls:
            page = await d.get(url)
            assert HOSTILE in page.text, url
            assert not any("injected" in one.attrs for one in page.walk()), url
            actions |= {one.attrs["action"] for one in page.forms}
            links = {str(one.attrs["href"]) for one in page.all("a")} - set(urls)
            urls += sorted(u for u in links if u.startswith(details) and "view=" not in u)
        assert all(any(url.startswith(one) for url in urls) for one in details)
        await d.log_in_as("reader", user="rita")
        await d.get("audit", status=403)
        for url in urls[:7]:
            assert not (await d.get(url)).forms
        fields = {"decision": "approve", "policy": 1, "order": 2, "name": "new", "slots": 1}
        actions.add("/cluster/transfer?node=n1")
        for action in sorted(actions):
            given = {k: v for k, v in fields.items() if f"{k}=" not in action}
            await d.act(action, status=403, **given)
        assert len({action.partition("?")[0] for action in actions}) >= 11
        assert (await bad.client.locks.get(HOSTILE)).holder == HOSTILE
