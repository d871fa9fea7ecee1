"""Explain chains lead to the root cause, and its button removes it."""

from __future__ import annotations

from coord.client import Budget, Client, Parent, Rate, TaskSpec
from coord.web.dashboard import explain
from tests.support.dashboard import Dashboard, Element, dashboard


async def chain(d: Dashboard, page: str, run_id: str, **query: str) -> Element:
    return (await d.get(page, id=run_id, **query)).all(".chain")[0]


def worker(queue: str) -> Client:
    return Client(name="w1", kind="worker", queues=[queue], slots=9)


async def child_of(client: Client, queue: str, spec: TaskSpec) -> str:
    """Claim a task, and suspend it until a new child finishes."""
    (held,) = await client.tasks.claim([queue])
    parent = Parent(held.task_id, held.fencing_token, called=True)
    (child,) = await client.tasks.submit_many([spec], parent=parent)
    await client.tasks.suspend(held, "child", [f"$task:{child.task_id}"], keep_concurrency=True)
    return child.task_id


async def test_a_chain_leads_from_a_node_through_a_child_to_a_spent_budget() -> None:
    nodes = {"draft": {"queue": "q"}, "send": {"queue": "q", "after": ["draft"]}}
    async with dashboard() as d, worker("q") as client:
        await client.limits.set("tokens", budget=Budget(100, 60_000), by="user")
        await client.workflows.start({"name": "w", "nodes": nodes}, workflow_id="w")
        child = await child_of(client, "q", TaskSpec("q", limits={"tokens": 150}))
        (draft,) = (await client.workflows.get("w")).node("draft").task_ids

        found = await chain(d, "workflow", "w", node="send")
        subjects = ["Node send", "Node draft", f"Task {draft}", f"Task {child}", "Limit tokens"]
        assert found.texts("strong") == subjects
        assert (await d.get("workflow", id="w")).texts(".graph title")[0] == "draft: waiting"
        assert found.texts(".root strong") == ["Limit tokens"]
        await d.press(found, "Raise budget")
        limit = await client.limits.get("tokens")
        assert (limit.budget, limit.by) == (Budget(200, 60_000), "user")
        assert [one.task_id for one in await client.tasks.claim(["q"])] == [child]
        assert (await chain(d, "workflow", "w")).texts(".verdict") == ["In progress"]


async def test_each_blocker_of_a_task_has_its_remedy() -> None:
    async with dashboard() as d, worker("q") as client:
        await client.limits.set("api", slots=1, rate=Rate(1, 3_600_000))
        for _ in range(2):
            task_id = (await client.tasks.submit("q", limits={"api": 1})).task_id
        await client.tasks.claim(["q"])
        await client.queues.pause("q")
        await client.workers.offer()
        await client.workers.drain(client.session_id)
        await client.limits.pause("api")
        for label in ("Resume queue", "Undrain w1", "Resume limit", "Raise slots"):
            assert await client.tasks.claim(["q"]) == []
            await d.press(await chain(d, "task", task_id), label)
        await d.press(await chain(d, "task", task_id), "Raise rate", rate="3600000")
        assert (await client.limits.get("api")).rate.count == 3_600_000

        lonely = (await client.tasks.submit("gpu jobs")).task_id
        command = (await chain(d, "task", lonely)).texts(".command")
        assert command == ["agentnode run MODULE --queues 'gpu jobs'"]


async def test_a_blocked_key_leads_to_the_dead_task_that_holds_it() -> None:
    options = {"concurrency_key": "it's t1", "concurrency_strategy": "ordered_blocking"}
    async with dashboard() as d, worker("q") as client:
        first, second = [(await client.tasks.submit("q", **options)).task_id for _ in range(2)]
        await client.tasks.fail((await client.tasks.claim(["q"]))[0], "bug", retryable=False)
        found = await chain(d, "task", second)
        assert found.texts("strong") == [
            f"Task {second}",
            "Concurrency key it's t1",
            f"Task {first}",
        ]
        await d.press(found, "Cancel task")
        assert [one.task_id for one in await client.tasks.claim(["q"])] == [second]


async def test_a_chain_ends_at_a_deadlock_and_has_a_bounded_length() -> None:
    ordered = {"concurrency_key": "k", "concurrency_strategy": "ordered"}
    async with dashboard() as d, worker("q") as client:
        parent = (await client.tasks.submit("q", **ordered)).task_id
        await child_of(client, "q", TaskSpec("q", **ordered))
        assert "wait for each other" in (await chain(d, "task", parent)).texts(".root")[0]

        top = (await client.tasks.submit("deep")).task_id
        for _ in range(explain.MAX_RUNS + 2):
            await child_of(client, "deep", TaskSpec("deep"))
        links = (await chain(d, "task", top)).texts("li")
        assert len(links) == explain.MAX_RUNS + 1
        assert "follow the chain further" in links[-1]


async def test_a_queued_workflow_leads_to_the_approval_of_the_one_ahead() -> None:
    definition = {"name": "w", "concurrency_key": "k", "nodes": {"ok": {"approve": {}}}}
    async with dashboard() as d:
        for run_id in ("größe", "second"):
            await d.cluster.client.workflows.start(definition, workflow_id=run_id)
        found = await chain(d, "workflow", "second")
        assert found.texts("strong") == ["Workflow second", "Workflow größe", "Node ok"]
        assert found.all(".button")[0].attrs["href"] == "/approval?workflow=gr%C3%B6%C3%9Fe&node=ok"


async def test_a_paused_run_is_resumed_from_its_page_or_its_childs() -> None:
    async with dashboard() as d, worker("q") as client:
        run = (await client.tasks.submit("q")).task_id
        child = await child_of(client, "q", TaskSpec("q"))
        for shown in (run, child):
            await d.press(await d.get("task", id=run), "Pause task")
            assert await client.tasks.claim(["q"]) == []
            await d.press(await d.get("task", id=shown), "Resume task")
        assert [one.task_id for one in await client.tasks.claim(["q"], wait_ms=1_000)] == [child]


async def test_a_dead_run_is_cleaned_up_and_shows_the_cleanup_that_failed() -> None:
    async with dashboard() as d, worker("q") as client:
        run = (await client.tasks.submit("q")).task_id
        (held,) = await client.tasks.claim(["q"])
        parent = Parent(run, held.fencing_token, cleanup=True)
        (cleanup,) = await client.tasks.submit_many([TaskSpec("q")], parent=parent)
        await client.tasks.fail(held, "bug", retryable=False)
        await d.press(await d.get("task", id=run), "Cancel and clean up")
        (held,) = await client.tasks.claim(["q"], wait_ms=1_000)
        assert "Retry" not in (await d.get("task", id=run)).texts("button")
        await client.tasks.fail(held, "no such machine", retryable=False)
        assert f"{cleanup.task_id} dead" in (await d.get("task", id=run)).texts("dd")
        found = await chain(d, "task", run)
        assert "no such machine" in found.text
        await d.press(found, "Retry")
        assert [one.task_id for one in await client.tasks.claim(["q"])] == [cleanup.task_id]
