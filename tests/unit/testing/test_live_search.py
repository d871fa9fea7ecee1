"""The lists of live runs take the filters of bulk actions."""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from typing import Any

import pytest

from agentnode import Agent, Context
from coord.client import (
    BulkAction,
    NotFoundError,
    TaskFilter,
    TaskSpec,
    TaskState,
    WorkflowFilter,
    WorkflowState,
)
from coord.client.transport.errors import UnimplementedError
from coord.core.search import steps
from coord.core.search.filters import Filter
from coord.node.rpc.services.context import Backend
from coord.node.rpc.services.tasks import search
from coord.testing import LocalCluster
from coord.web.dashboard.label_syntax import labels_text, parse_labels
from tests.support.dashboard import Page, dashboard
from tests.support.pages import Page as Guide
from tests.support.pages import Shell
from tests.support.parking import parked_run, worker
from tests.support.web import call, post

BOB = {"tenant": "CN=bob, O=corp"}
ANN = {"tenant": "acme"}
FLOW = {"name": "order", "nodes": {"pay": {"queue": "pay", "max_attempts": 1}}}

agent = Agent()


@agent.task()
async def ask(ctx: Context) -> None:
    await ctx.approve("send", "a letter")


def ids_of(found: Any) -> list[str]:
    return [one.task_id for one in found]


def ids_in(page: Page) -> list[str]:
    return [row.all("a")[0].text for row in page.all("tbody tr")]


async def listed(cluster: LocalCluster, command: str) -> list[str]:
    printed = await Shell(cluster.client.endpoints).run(f"coord {command} -o json")
    (rows,) = json.loads(printed).values()
    return [one.get("task_id") or one["id"] for one in rows]


async def test_a_list_has_what_a_bulk_action_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(steps, "SEARCHED_ROWS", 2)
    monkeypatch.setattr(search, "MAX_STEPS", 1)
    async with dashboard() as d:
        client = d.cluster.client
        specs = [TaskSpec("q", type="ab"[n % 2], labels=ANN if n % 5 else BOB) for n in range(6)]
        ids = ids_of(await client.tasks.submit_many(specs))
        await d.cluster.advance(60)
        ids += ids_of(await client.tasks.submit_many([TaskSpec("other")] * 3))
        between = (await client.tasks.get(ids[6])).submitted_unix_ms
        (held,) = await client.tasks.claim(["q"])
        await client.tasks.fail(held, "Card EXPIRED")
        for where, expected in (
            (TaskFilter(labels=BOB), [ids[0], ids[5]]),
            (TaskFilter(queue="q", type="b", labels=ANN), [ids[1], ids[3]]),
            (TaskFilter(error="card expired"), ids[:1]),
            (TaskFilter(labels=BOB, states=[TaskState.READY]), [ids[5]]),
            (TaskFilter(since_unix_ms=between), ids[6:]),
            (TaskFilter(until_unix_ms=between), ids[:6]),
            (TaskFilter(ids=[*ids[4:7], "t999"]), ids[4:7]),
            (TaskFilter(ids=[]), []),
        ):
            assert ids_of(await client.tasks.list(where=where)) == expected, where
            assert ids_of(await client.tasks.list(where=where, roots=True, limit=1)) == expected[:1]
            assert [*(await client.bulk.count(BulkAction.CANCEL, where)).sample] == expected
        command = "task list --label 'tenant=CN=bob, O=corp' --error card --type a"
        assert await listed(d.cluster, command) == ids[:1]
        found = await call(d.http, "Tasks/List", {"labels": BOB, "limit": 1})
        assert ([one["task_id"] for one in found["tasks"]], found["more"]) == (ids[:1], True)
        assert ids_in(await d.get("runs", label=labels_text(BOB))) == [ids[5], ids[0]]
        both = {"type": "a", "search": {"type": "b"}}
        assert (await post(d.http, "Tasks/List", both)).status_code == 400
        with pytest.raises(ValueError, match="queue is given twice"):
            await client.tasks.list("q", where=TaskFilter(queue="other"))


async def test_the_waiting_runs_of_one_tenant() -> None:
    async with LocalCluster() as cluster:
        cluster.work(agent)
        tasks = cluster.client.tasks
        ann, bob = [(await ask.options(labels=one).submit()).task_id for one in (ANN, BOB)]
        await cluster.settle()
        await tasks.submit("emails", labels=ANN)
        guide = Guide("guides/history.md").block("coord task parked")
        printed = await Shell(cluster.client.endpoints).run(guide)
        waiting = printed.splitlines()[1]
        assert (waiting.split()[0], waiting.split()[-1]) == (ann, "send")
        assert f"{bob} " not in printed
        assert await listed(cluster, "task approvals --label 'tenant=CN=bob, O=corp'") == [bob]
        assert await tasks.approvals(where=TaskFilter(queue="emails")) == []
        with pytest.raises(NotFoundError):
            await tasks.approvals(where=TaskFilter(queue="mistyped"))


async def test_parked_tasks_are_found_by_label_and_reason() -> None:
    async with dashboard() as d, worker() as client:
        _, bob = await parked_run(client, labels=ANN), await parked_run(client, labels=BOB)
        command = "task parked --label 'tenant=CN=bob, O=corp' --error"
        assert await listed(d.cluster, f"{command} 'HAS OTHER'") == [bob]
        assert await listed(d.cluster, f"{command} expired") == []
        page = await d.get("parked", label=labels_text(BOB), error="has other")
        assert ids_in(page) == [bob]
        assert (await d.get(page.link("Resolve matching…"))).texts("dd a") == [bob]


async def test_workflows_take_the_filter_too() -> None:
    async with LocalCluster() as cluster:
        client = cluster.client
        for name in "abcd":
            await client.workflows.start(FLOW, workflow_id=name, attributes=BOB)
            await cluster.advance(1)
        await client.tasks.fail((await client.tasks.claim(["pay"]))[0], "Card expired")
        await client.workflows.pause("c")
        await cluster.settle()
        between = (await client.workflows.get("c")).started_unix_ms
        for where, expected in (
            (WorkflowFilter(states=[WorkflowState.FAILED, WorkflowState.PAUSED]), "ca"),
            (WorkflowFilter(since_unix_ms=between), "dc"),
            (WorkflowFilter(until_unix_ms=between, ids=["d", "b", "x"]), "b"),
        ):
            found = await client.workflows.list(where=where)
            assert "".join(one.workflow_id for one in found) == expected
        command = "workflow list --where 'tenant=CN=bob, O=corp' --error EXPIRED"
        assert await listed(cluster, command) == ["a"]


async def test_a_node_that_ignores_a_filter_causes_an_error(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    show = Backend.show

    def as_released(self: Backend, response: Any) -> bytes:
        if hasattr(response, "filtered"):
            response.filtered = False
        return show(self, response)

    monkeypatch.setattr(Backend, "show", as_released)
    async with dashboard() as d:
        tasks, workflows = d.cluster.client.tasks, d.cluster.client.workflows
        for method, where in (
            (tasks.list, TaskFilter(labels=BOB)),
            (tasks.search, TaskFilter(until_unix_ms=1)),
            (tasks.approvals, TaskFilter(labels=BOB)),
            (workflows.list, WorkflowFilter(error="x")),
        ):
            with pytest.raises(UnimplementedError, match="finish upgrading the nodes, or omit"):
                await method(where=where)
            await method()
        assert (await post(d.http, "Tasks/List", {"labels": BOB})).status_code == 501
        # Every release applies these.
        await tasks.search(where=TaskFilter(labels=BOB, type="a", error="x", since_unix_ms=1))
        await tasks.approvals(type="a")
        await workflows.list(where=WorkflowFilter(states=[WorkflowState.FAILED], attributes=BOB))


async def test_a_search_tests_few_tasks_in_each_turn_of_the_loop(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    tested, turn, matches = Counter[int](), 0, Filter.matches_task

    def counted(self: Filter, task: Any) -> bool:
        tested[turn] += 1
        return matches(self, task)

    async def most_in_one_turn(listing: Any, total: int) -> int:
        nonlocal turn
        tested.clear()
        running = asyncio.ensure_future(listing)
        while not running.done():
            turn += 1
            await asyncio.sleep(0)
        await running
        assert tested.total() == total
        return max(tested.values())

    monkeypatch.setattr(Filter, "matches_task", counted)
    async with LocalCluster() as cluster:
        tasks, where = cluster.client.tasks, TaskFilter(labels=BOB)
        for _ in range(2):
            await tasks.submit_many([TaskSpec("q")] * 800)
        assert await most_in_one_turn(tasks.list(where=where), 1_600) <= 500
        assert await most_in_one_turn(tasks.list(where=where, roots=True), 1_600) <= 500
        assert await most_in_one_turn(tasks.search(where=where), 1_600) <= 500
        for held in await tasks.claim(["q"], max_tasks=40):
            await tasks.fail(held, "x" * 16_000, retryable=False)
        long_errors = TaskFilter(states=[TaskState.DEAD], error="y")
        assert await most_in_one_turn(tasks.list(where=long_errors), 40) <= 13


@pytest.mark.parametrize(
    "text", ["CN=bob, O=corp", " padded ", '"quoted"', "a\\b", "a,", "", "7", "true", "Zoë\u2028"]
)
def test_the_dashboard_can_write_any_label(text: str) -> None:
    labels = {"first": text, text or "name": "x", "last": text}
    assert parse_labels(labels_text(labels)) == (labels, labels)


async def test_a_mistyped_label_is_shown_in_its_form() -> None:
    async with dashboard() as d:
        tasks = d.cluster.client.tasks
        task_id = (await tasks.submit("q", labels=BOB)).task_id
        await tasks.cancel(task_id)
        for name in ("runs", "parked", "cost", "bulk", "resolve"):
            page = await d.get(name, label="tenant", queue="q", action="cancel", status=400)
            assert "name=value" in page.texts(".form-error")[0]
            typed = {one.attrs["name"]: one.attrs["value"] for one in page.all(".filters input")}
            assert (typed["label"], typed["queue"]) == ("tenant", "q")
        assert (await d.get("runs", label="n=" + "x" * 2_000, status=400)).all(".form-error")

        unclear = await d.get("runs", history=1, label="tenant=CN=bob, O=corp", status=400)
        remedy = unclear.texts(".form-error")[0].partition("as in ")[2].removesuffix(".")
        assert ids_in(await d.get("runs", history=1, label=remedy)) == [task_id]
