"""Pages that stay open while the cluster changes, and forms that are submitted twice."""

from __future__ import annotations

from typing import Any

import pytest

from agentnode import QueueEvent
from coord.client import NodeState, TaskSpec
from coord.client.tasks.tasks import Tasks
from coord.web.dashboard import reading
from tests.support.dashboard import Dashboard, dashboard

REFUND = {"name": "refund", "nodes": {"review": {"approve": {"question": "Refund it?"}}}}


async def reuse_id(d: Dashboard, workflow_id: str) -> None:
    """Cancel a refund, and start a larger one with its ID once it has been purged."""
    await d.cluster.client.workflows.cancel(workflow_id)
    await d.cluster.advance(seconds=5)
    await d.cluster.client.workflows.start(REFUND, input=b"5000", workflow_id=workflow_id)


async def test_an_approval_applies_only_to_the_request_that_was_read() -> None:
    async with dashboard() as d:
        workflows = d.cluster.client.workflows
        await workflows.start(REFUND, input=b"5", workflow_id="w", retention_ms=1_000)
        page = await d.get("approval", workflow="w", node="review")
        await reuse_id(d, "w")
        refused = await d.press(page, "Approve", decision="approve", status=409)
        assert "Reload" in refused["message"]
        assert (await workflows.get("w")).node("review").state is NodeState.OPEN


async def test_the_link_of_a_notification_shows_only_its_own_request() -> None:
    async with dashboard() as d:
        workflows = d.cluster.client.workflows
        await workflows.start(REFUND, input=b"5", workflow_id="w", retention_ms=1_000)
        (first,) = await workflows.approvals()
        named = {"workflow_id": "w", "name": "review", "request_id": first.request_id}
        link = QueueEvent(id="e", kind="approval.pending", **named).url("")
        assert link == f"/approval?workflow=w&node=review&request={first.request_id}"
        await d.get("approval", workflow="w", node="review", request=first.request_id)
        await reuse_id(d, "w")
        await d.get("approval", workflow="w", node="review", request=first.request_id, status=404)


async def test_a_task_that_was_retried_meanwhile_is_not_skipped() -> None:
    async with dashboard() as d:
        client = d.cluster.client
        nodes = {"pay": {"queue": "q", "on_exhausted": "ask", "max_attempts": 1}}
        await client.workflows.start({"name": "pay", "nodes": nodes}, workflow_id="w")
        await client.tasks.fail((await client.tasks.claim(["q"]))[0], "card expired")
        page = await d.get("approval", workflow="w", node="pay")
        await client.workflows.retry("w", "pay")
        await d.press(page, "Skip", status=404)
        await client.tasks.fail((await client.tasks.claim(["q"]))[0], "charged, but no receipt")
        await d.press(page, "Retry", status=409)
        assert (await client.workflows.get("w")).node("pay").asks


async def test_a_link_from_the_history_does_not_pass_a_later_workflow_off_as_its_own() -> None:
    async with dashboard() as d:
        await d.cluster.client.workflows.start(REFUND, workflow_id="w", retention_ms=1_000)
        await reuse_id(d, "w")
        old = (await d.get("runs", kind="workflows", history=1)).link("w")
        assert "later workflow" in " ".join((await d.get(old)).texts(".notice"))
        await d.cluster.client.workflows.cancel("w")
        newest = (await d.get("runs", kind="workflows", history=1)).link("w")
        assert "later workflow" not in (await d.get(newest)).text


async def test_raising_a_limit_does_not_undo_a_larger_raise() -> None:
    async with dashboard() as d:
        client = d.cluster.client
        await client.limits.set("gpu", slots=1)
        _, blocked = await client.tasks.submit_many([TaskSpec("q", limits={"gpu": 1})] * 2)
        await client.tasks.claim(["q"])
        page = await d.get("task", id=blocked.task_id)
        await client.limits.set("gpu", slots=100)
        await d.press(page, "Raise slots", status=409)
        assert (await client.limits.get("gpu")).slots == 100


async def test_a_form_that_is_submitted_again_acts_once(monkeypatch: pytest.MonkeyPatch) -> None:
    async with dashboard() as d:
        client = d.cluster.client
        task_id = (await client.tasks.submit("q")).task_id
        long_id = "w" * 256
        for run_id in ("w", long_id):
            await client.workflows.start(REFUND, workflow_id=run_id)
        forks = [("task", task_id), ("workflow", "w"), ("workflow", long_id)]
        for kind, run_id in forks:
            made = [
                (await d.act(f"{kind}/fork", id=run_id, node="review", once=once))["goto"]
                for once in "aab"
            ]
            assert made[0] == made[1] != made[2]

        sent, signal = [], Tasks.signal

        async def spy(*args: Any, signal_id: str) -> bool:
            sent.append(signal_id)
            return await signal(*args, signal_id=signal_id)

        monkeypatch.setattr(Tasks, "signal", spy)
        for kind, run_id in forks[:2]:
            for value in "112":
                await d.act(f"{kind}/signal", id=run_id, name="go", value=value, once="a")
        events = await client.workflows.history("w")
        assert sum("signal" in one.kind.lower() for one in events) == 2
        assert sent[0] == sent[1] != sent[2]


async def test_a_list_that_has_shrunk_shows_its_last_page(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reading, "PAGE_ROWS", 1)
    async with dashboard() as d:
        for name in "ab":
            await d.cluster.client.limits.set(name, slots=1)
        second = (await d.get("limits")).link("Next page")
        await d.cluster.client.limits.delete("b")
        assert (await d.get(second)).texts("tbody a") == ["a"]


async def test_the_output_starts_over_when_a_dead_task_has_run_again() -> None:
    async with dashboard() as d:
        tasks, keys = d.cluster.client.tasks, set()
        task_id = (await tasks.submit("q", max_attempts=1)).task_id
        for _ in range(2):
            await tasks.fail((await tasks.claim(["q"]))[0], "no")
            boxes = (await d.get("task", id=task_id)).all("pre")
            keys |= {one.attrs["data-key"] for one in boxes if "data-stream" in one.attrs}
            await d.cluster.advance(seconds=1)
            await tasks.retry(task_id)
        assert len(keys) == 2  # live.js keeps a box, with its text, for as long as its key stays
