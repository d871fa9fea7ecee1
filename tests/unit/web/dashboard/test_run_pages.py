"""The pages of runs, tasks and workflows, and their actions."""

from __future__ import annotations

import asyncio
import json

import pytest

from coord.client import BusyError, JournalState, TaskSpec, TaskState, WorkflowState
from coord.pb.workflow_pb2 import Commit
from coord.web.dashboard.pages import bulk, runs
from coord.web.dashboard.story import tree
from tests.support.dashboard import Dashboard, Page, dashboard
from tests.support.showcase import HOSTILE, hostile_data, showcase

STEPS = ["search_orders", "read_policy", "ask_model"]
LEASE = {"lease_ttl_ms": 600_000}
TWO_NODES = {
    "name": "order",
    "nodes": {
        "pay": {"queue": "q", "max_attempts": 1},
        "ship": {"queue": "q", "after": ["pay"]},
    },
}


def ids_in(page: Page) -> list[str]:
    return [row.all("a")[0].text for row in page.all("tbody tr")]


def stats_of(page: Page) -> dict[str, str]:
    return {one.texts(".label")[0]: one.texts("strong")[0] for one in page.all(".stat")}


async def claim(d: Dashboard, queue: str = "q"):
    return (await d.cluster.client.tasks.claim([queue], worker="w1", **LEASE))[0]


async def test_runs_are_filtered_and_paged_by_the_url(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runs, "PAGE_ROWS", 2)
    async with dashboard() as d:
        assert "coord task submit" in (await d.get("runs")).text
        tasks = d.cluster.client.tasks
        specs = [TaskSpec("q", type="ab"[n % 2], labels={"n": f"{n},x"}) for n in range(5)]
        ids = [one.task_id for one in await tasks.submit_many(specs)]
        await tasks.fail(await claim(d), "Card expired", retryable=False)
        await claim(d)

        first = await d.get("runs", type="a", since="1h")
        assert ids_in(first) == [ids[4], ids[2]]
        assert ids_in(await d.get(first.link("Next page"))) == [ids[0]]
        assert ids_in(await d.get("runs", state="running")) == [ids[1]]
        assert ids_in(await d.get("runs", label="n=3,x")) == [ids[3]]
        dead = await d.get("runs", error="card", state="dead")
        assert ids_in(dead) == ids_in(await d.get(dead.link("Task history"))) == [ids[0]]
        assert "does not exist" in (await d.get("runs", queue="other")).text
        for bad in ("state=x", "since=1y", "label=x", "kind=x", "before=x", "history=1&before=-1"):
            await d.get(f"/runs?{bad}", status=400)


@pytest.mark.slow
async def test_workflows_are_filtered_and_paged(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runs, "PAGE_ROWS", 1)
    async with dashboard() as d:
        for n in range(3):
            await d.cluster.client.workflows.start(
                TWO_NODES, workflow_id=f"t{n}", attributes={"n": n}
            )
        await d.cluster.client.tasks.fail(await claim(d), "Card expired")
        await d.cluster.settle()
        newest = await d.get("runs", kind="workflows")
        assert ids_in(newest) + ids_in(await d.get(newest.link("Next page"))) == ["t2", "t1"]
        assert ids_in(await d.get("runs", kind="workflows", label="n=1")) == ["t1"]
        assert ids_in(await d.get("runs", kind="workflows", error="EXPIRED")) == ["t0"]
        assert ids_in(await d.get("runs", kind="workflows", history=1)) == ["t0"]
        assert (await d.get("find", id=" t1 ")).texts("h1") == ["order"]


async def test_a_bulk_action_changes_only_what_it_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bulk, "STEP_RUNS", 2)
    monkeypatch.setattr("coord.client.bulk.bulk._BATCH", 2)
    async with dashboard() as d:
        tasks = d.cluster.client.tasks
        await tasks.submit_many([TaskSpec("q", type=kind) for kind in "aaab"])
        count = await d.get((await d.get("runs", type="a")).link("Cancel matching…"))
        assert await tasks.list(states=[TaskState.CANCELLED]) == []
        await tasks.submit("q", type="a")

        step = await d.press(count, "Cancel 3 tasks")
        assert step["progress"] == [2, 3]
        done = await d.act(step["again"])
        assert (done["message"], done["again"]) == ("Cancelled 3 of 3 tasks.", "")
        assert [str(one.state) for one in await tasks.list()] == ["cancelled"] * 3 + ["ready"] * 2
        assert "3 tasks to retry" in (await d.get("bulk", action="retry")).text
        assert (await d.get("bulk", action="retry", type="b")).forms == []
        await d.act("bulk/run", action="cancel", status=400)
        await d.get("bulk", action="delete", status=400)


async def test_a_task_separates_waiting_from_running_also_after_it_is_purged() -> None:
    async with dashboard() as d:
        client, advance = d.cluster.client, d.cluster.advance
        payload = b'{"price": 1.10}'
        task_id = (await client.tasks.submit("q", payload, retention_ms=1_000)).task_id
        await advance(60)
        first = await claim(d)
        await advance(10)
        await client.tasks.fail(first, "timed out\nin line 3")
        await advance(50)
        second = await claim(d)
        await advance(20)
        await client.journal.record(second, "draft", b'"Dear Sam"')
        await client.tasks.complete(second, b"\xff\x00", charges={"tokens": 1_200})

        for is_purged in (False, True):
            page = await d.get("task", id=task_id)
            assert ("from the history" in page.text) is is_purged
            stats = stats_of(page)
            assert (stats["Waiting"], stats["Running"]) == ("1 min 50 s", "30 s")
            assert stats["Charged: tokens"] == "1,200"
            assert page.texts(".timeline tbody td.num")[1:] == ["20 s"]
            assert page.texts("summary.error") == ["timed out"]
            assert '{ "price" : 1.10 }' in page.texts("pre")
            assert '"Dear Sam"' in (await d.get(page.link("draft"))).texts("pre")
            assert (await d.http.get(page.link("Download"))).content == b"\xff\x00"
            await advance(5)
        await d.get("task", id="t999", status=404)


async def test_the_actions_of_a_task(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tree, "STEPS_PER_PAGE", 2)
    async with dashboard() as d:
        client = d.cluster.client
        task_id = (await client.tasks.submit("q", b"old")).task_id
        held = await claim(d)
        for key in "abc":
            await client.journal.record(held, key)
        page = await d.get("task", id=task_id)
        assert page.texts(".timeline a") == ["a", "b"]
        assert (await d.get(page.link("Next page"))).texts(".timeline a") == ["c"]

        forked = await d.press(await d.get(page.link("b")), "Fork after this step", input="new")
        fork_id = forked["goto"].rpartition("=")[2]
        assert [one.key for one in await client.journal.read(fork_id)] == ["a", "b"]
        assert (await client.tasks.get(fork_id)).payload == b"new"

        refused = await d.press(page, "Send signal", name="go", value="yes", status=400)
        assert "not valid JSON" in refused["message"]
        await d.press(page, "Send signal", name="go", value='"yes"')
        signal = (await client.journal.read(task_id))[-1]
        assert (signal.state, signal.outcome) == (JournalState.SIGNAL, b'"yes"')

        await d.press(page, "Cancel task", reason="duplicate")
        assert "duplicate" in (await client.tasks.get(task_id)).last_error
        await d.press(await d.get("task", id=task_id), "Retry")
        assert (await client.tasks.get(task_id)).state is TaskState.READY


@pytest.mark.slow
async def test_the_actions_of_a_workflow() -> None:
    async with dashboard() as d:
        client = d.cluster.client
        await client.workflows.start(TWO_NODES, workflow_id="a/b", retention_ms=60_000)

        async def press(label: str, **fields: str) -> WorkflowState:
            await d.press(await d.get("workflow", id="a/b", node="pay"), label, **fields)
            return (await client.workflows.get("a/b")).state

        assert await press("Pause") is WorkflowState.PAUSED
        assert await press("Resume") is WorkflowState.RUNNING
        for retry in ("Retry node", "Retry workflow"):
            await client.tasks.fail(await claim(d), "card expired")
            assert "card expired" in (await d.get("workflow", id="a/b")).texts(".chain .root")[0]
            assert await press(retry) is WorkflowState.RUNNING
        await client.tasks.complete(await claim(d), b"1")
        await press("Fork", node="ship", new_id="copy")
        assert (await client.workflows.get("copy")).forked_at == "ship"
        await press("Cancel workflow")

        await d.cluster.advance(minutes=2)
        page = await d.get("workflow", id="a/b", tab="history")
        assert (page.texts(".heading .badge"), page.forms) == (["cancelled"], [])
        assert page.texts(".graph title") == ["pay: done", "ship: cancelled"]
        assert "paused" in page.texts("tbody .badge")
        bars = (await d.get("workflow", id="a/b")).all(".timeline rect")
        assert [bar.attrs["class"] for bar in bars] == ["bad", "bad", "ok", "idle"]
        await d.get("workflow", id="copy", tab="x", status=400)


async def test_a_task_without_history_claims_no_timings() -> None:
    async with dashboard() as d:
        client = d.cluster.client
        await client.history.configure(enabled=False)
        task_id = (await client.tasks.submit("q", b"secret")).task_id
        await client.tasks.complete(await claim(d), b"done")
        page = await d.get("task", id=task_id)
        assert (stats_of(page)["Waiting"], stats_of(page)["Running"]) == ("–", "–")
        assert "The input was discarded" in page.text
        await d.get("task/value", id=task_id, part="input", status=404)
        assert "not being recorded" in (await d.get("runs", history=1)).text


async def test_a_damaged_history_does_not_hide_a_task(monkeypatch: pytest.MonkeyPatch) -> None:
    async def damaged(*_: object, **__: object) -> None:
        raise BusyError("cannot read the history", "BUSY", retryable=True)

    monkeypatch.setattr("coord.client.history.history.History._pages", damaged)
    monkeypatch.setattr("coord.web.dashboard.story.records.read_window", damaged)
    async with dashboard() as d:
        task_id = (await d.cluster.client.tasks.submit("q", b"the input")).task_id
        assert "the input" in (await d.get("task", id=task_id)).texts("pre")
        assert "cannot read" in (await d.get("task", id="t999", status=429)).text.lower()


async def test_a_failed_handler_is_retried_as_a_task() -> None:
    definition = {"name": "w", "nodes": {"a": {"queue": "q"}}, "on_exit": {"queue": "q"}}
    async with dashboard() as d:
        tasks = d.cluster.client.tasks
        await d.cluster.client.workflows.start(definition)
        await tasks.complete(await claim(d))
        await tasks.fail(handler := await claim(d), "bug", retryable=False)
        await d.press(await d.get("task", id=handler.task_id), "Retry")
        assert (await tasks.get(handler.task_id)).state is TaskState.READY


async def test_a_page_recovers_when_the_leader_returns() -> None:
    async with dashboard(timeout_ms=500) as d:
        outage = asyncio.create_task(d.cluster.lose_leader(5))
        await d.cluster.settle()
        page = await d.get("runs", status=503)
        assert page.all("main")[0].attrs["data-refresh-ms"] == "2000"
        await outage
        await d.get("runs")


@pytest.mark.slow
async def test_a_map_is_one_box_however_many_items_it_has() -> None:
    nodes = {
        "plan": {"queue": "q"},
        "read": {"queue": "q", "map": {"over": "plan"}, "after": ["plan"]},
    }
    async with dashboard() as d:
        client = d.cluster.client
        guards = {"max_tasks": 20_000}
        await client.workflows.start(
            {"name": "m", "nodes": nodes, "guards": guards}, workflow_id="m"
        )
        commit = Commit(items=[{"payload": b"1"}] * 10_000)
        await client.tasks.complete(await claim(d), commit=commit)
        await client.tasks.complete(await claim(d))
        page = await d.get("workflow", id="m", node="read")
        assert page.texts(".graph text") == ["plan", "done", "read", "1 of 10,000"]
        assert len(page.response.content) < 30_000


@pytest.mark.slow
async def test_hostile_text_stays_text_and_names_survive_forms() -> None:
    async with dashboard() as d, hostile_data() as bad:
        client = bad.client
        running = await client.tasks.get(bad.running_task)
        await client.journal.record(running, HOSTILE, HOSTILE.encode())
        await client.tasks.signal(bad.running_task, HOSTILE, HOSTILE)
        nodes = {"a": {"wait": {"signals": [HOSTILE]}}}
        await client.workflows.start({"name": "w", "nodes": nodes}, workflow_id="w")
        await client.tasks.submit("mail", type="\u202egnp.exe")
        filters = {"queue": HOSTILE, "type": HOSTILE, "error": HOSTILE}
        pages = [
            await d.get("runs"),
            await d.get("runs", history=1, **filters),
            await d.get("runs", kind="workflows"),
            await d.get("bulk", action="retry", **filters),
            await d.get("task", id=bad.dead_task),
            await d.get("task", id=bad.running_task, step=1),
            await d.get("workflow", id=HOSTILE, node=bad.node),
            await d.get("workflow", id=HOSTILE, tab="history"),
            await d.get("workflow", id=HOSTILE, tab="data"),
            await d.get("workflow", id=f"{HOSTILE}?", status=404),
            waiting := await d.get("workflow", id="w", tab="nodes"),
            blocked := await d.get("task", id=bad.blocked_task),
        ]
        for page in pages:
            assert "<img src=x" in page.text
            assert not any("injected" in one.attrs for one in page.walk())
        assert "\\u202egnp.exe" in pages[0].text
        await d.press(blocked, "Resume limit")
        assert (await client.limits.get_key(HOSTILE, HOSTILE)).paused_ms == 0
        await d.press(waiting.all(".chain")[0], "Send signal")
        assert (await client.workflows.get("w")).finished


@pytest.mark.slow
async def test_a_reader_sees_everything_and_changes_nothing() -> None:
    async with dashboard(["worker", "submitter"]) as d, showcase() as show:
        urls = [
            *(f"/task?id={one}" for one in (show.dead_task, show.suspended_task, show.paused_task)),
            f"/task?id={show.blocked_task}",
            f"/workflow?id={show.running_workflow}&node=publish",
            f"/workflow?id={show.failed_workflow}&node=pay_refund",
            "/bulk?action=cancel",
        ]
        await d.log_in_as("operator", user="olga")
        actions = {form.attrs["action"] for url in urls for form in (await d.get(url)).forms}
        assert len(actions) > 15
        await d.log_in_as("reader")
        before = await show.client.tasks.list(limit=1_000)
        for url in urls:
            assert (await d.get(url)).forms == []
        for action in actions:
            fields = {"name": "x", "node": "outline"}
            if "/priority" in action:
                fields["priority"] = "1"
            await d.act(
                action, status=403, **{k: v for k, v in fields.items() if f"{k}=" not in action}
            )
        assert [t.state for t in await show.client.tasks.list(limit=1_000)] == [
            t.state for t in before
        ]

        output = await d.http.get("/task/output", params={"id": show.finished_task})
        texts = [json.loads(line[6:]) for line in output.text.splitlines() if line[:7] == 'data: "']
        assert texts == ["Found 2 orders of acme.\n", "Drafting a reply...\n"]
        page = await d.get("task", id=show.finished_task)
        assert [name.split()[0] for name in page.texts(".timeline a")] == STEPS


async def test_the_input_of_a_fork_has_the_line_breaks_that_were_typed() -> None:
    async with dashboard() as d:
        tasks = d.cluster.client.tasks
        await d.act("task/fork", id=(await tasks.submit("q")).task_id, input="a\r\nb")
        assert (await tasks.list())[1].payload == b"a\nb"


async def test_a_name_that_is_not_utf8_is_refused_instead_of_replaced() -> None:
    async with dashboard() as d:
        await d.cluster.client.kv.put("\ufffd", b"another key")
        await d.get("/key?name=%FF", status=400)
        await d.act("/queue/pause?queue=%FF", status=400)
        form = await d.http.post("/queue/pause", content=f"csrf={d.csrf}&queue=%FF")
        assert form.status_code == 400
        assert await d.cluster.client.queues.list() == []
