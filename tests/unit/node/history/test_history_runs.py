"""What the history records and how it is searched, through the client of an in-memory cluster."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from datetime import timedelta

import pytest

from agentnode import Agent, Context, Node, Results, WorkflowEnd
from coord.client import (
    Client,
    InvalidArgumentError,
    NotFoundError,
    PermissionDeniedError,
    TaskState,
    WorkflowFailedError,
)
from coord.client.journal_types import is_discarded
from coord.node.history import capture, search
from coord.testing import LocalCluster
from tests.support import parking
from tests.support.history import finish, ids
from tests.support.observers import fail_until

agent = Agent(queue="q")


@agent.task(max_attempts=3)
async def flaky(ctx: Context, text: str) -> str:
    async def think() -> str:
        ctx.charge("tokens", 10)
        return text * 1_000

    answer = await ctx.step(think)
    ctx.charge("tokens", 1)
    await ctx.sleep(60_000)
    await ctx.step(fail_until, 3)
    return answer[:4]


@agent.task(max_attempts=1)
async def split(text: str) -> list[str]:
    if not text:
        raise ValueError("nothing to split")
    return text.split()


@agent.task()
async def shout(word: str) -> str:
    return word.upper()


@agent.task()
async def join(text: str, words: Results[str]) -> str:
    return "-".join(await words.all())[:10]


@agent.task()
async def clean_up(end: WorkflowEnd) -> None:
    pass


@agent.task()
async def parent(ctx: Context) -> str:
    return await ctx.call(shout, "child")


@agent.workflow(on_exit=clean_up)
def inner(text: str) -> Node[str]:
    return join.node(text, shout.map(split.node(text).items))


@agent.workflow()
def outer(text: str) -> Node[str]:
    return inner.node(text)


@agent.workflow()
def listing(text: str):
    return shout.map(split.node(text).items)


@pytest.fixture
async def cluster() -> AsyncIterator[LocalCluster]:
    async with LocalCluster() as running:
        yield running


async def test_a_purged_task_has_its_input_attempts_steps_and_charges(cluster) -> None:
    cluster.work(agent)
    handle = await flaky.submit("ab")
    await cluster.advance(30)
    history = cluster.client.history
    assert [one.outcome for one in await history.attempts(handle.task_id)] == ["suspended"]
    assert await handle.result() == "abab"
    await cluster.advance(hours=2)
    with pytest.raises(NotFoundError):
        await cluster.client.tasks.get(handle.task_id)

    found = await history.get(handle.task_id)
    assert (found.run.state, found.run.type, found.run.attempt) == ("completed", "flaky", 3)
    assert (b"ab" in found.input, found.result) == (True, b'"abab"')
    ends = [(one.number, one.outcome, one.error.partition("\n")[0]) for one in found.attempts]
    assert ends == [
        (1, "suspended", ""),
        (1, "failed", "RuntimeError: failure 1"),
        (2, "failed", "RuntimeError: failure 2"),
        (3, "completed", ""),
    ]
    first, second = found.attempts[:2]
    assert 60_000 <= second.started_unix_ms - first.ended_unix_ms < 61_000
    assert [one.charges for one in found.attempts] == [
        {"tokens": n} if n else {} for n in (11, 0, 1, 1)
    ]
    assert found.charges == {"tokens": 13}
    assert json.loads(found.steps[0].outcome) == "ab" * 1_000
    assert await ids(cluster.client, error="FAILURE 1", states=["completed"]) == [handle.task_id]
    bare = await history.get(handle.task_id, omit_values=True)
    assert (bare.input, bare.steps[0].outcome, bare.steps[0].outcome_bytes) == (b"", b"", 2_002)


async def test_every_end_of_a_lease_is_an_attempt_and_a_retried_task_is_listed_once(
    cluster,
) -> None:
    client = cluster.client
    task_id = (await client.tasks.submit("q", b"in")).task_id

    async def claim():
        return (await client.tasks.claim(["q"], lease_ttl_ms=1_000, wait_ms=9_000))[0]

    await client.tasks.release(await claim(), reason="draining")
    await claim()
    await client.tasks.fail(await claim(), "boom", retryable=False, charges={"usd": 2})
    assert await ids(client, states=[TaskState.DEAD]) == [task_id]
    await client.tasks.retry(task_id)
    await claim()
    assert (await client.history.attempts(task_id))[-1].outcome == "running"
    await client.tasks.cancel(task_id, reason="enough")

    found = await client.history.get(task_id)
    assert [(one.outcome, one.error) for one in found.attempts] == [
        ("released", "draining"),
        ("lost", "no heartbeat for 1000 ms"),
        ("failed", "boom"),
        ("cancelled", "enough"),
    ]
    assert (found.charges, found.run.state) == ({"usd": 2}, "cancelled")
    assert (await ids(client), await ids(client, states=["dead"])) == ([task_id], [])
    assert await ids(client, error="boom") == [task_id]


async def test_each_filter_and_paging(cluster, monkeypatch) -> None:
    client = cluster.client
    a = await finish(client, "a", type="x", labels={"user": "ada", "tier": "1"})
    b = await finish(client, "a", type="y", labels={"user": "bob"}, error="Größe: ReadTimeout")
    await cluster.advance(hours=1)
    middle_ms = int(cluster.now.timestamp() * 1_000)
    c = await finish(client, "b", type="x", labels={"user": "ada"}, error="timeout read\nline 2")
    for filters, expected in [
        ({}, [a, b, c]),
        ({"queue": "a"}, [a, b]),
        ({"queue": "a", "type": "x"}, [a]),
        ({"kind": "workflow"}, []),
        ({"states": ["dead", "failed"]}, [b, c]),
        ({"states": ["failed"], "kind": "task"}, []),
        ({"labels": {"user": "ada"}}, [a, c]),
        ({"labels": {"user": "bob", "tier": "1"}}, []),
        ({"error": "timeout"}, [b, c]),
        ({"error": "GRÖSSE: read"}, [b]),
        ({"error": "d\nl"}, [c]),
        ({"error": "2"}, [c]),
        ({"since_unix_ms": middle_ms}, [c]),
        ({"until_unix_ms": middle_ms}, [a, b]),
        ({"since_unix_ms": 2**64 - 1, "before": 2**64 - 1}, []),
    ]:
        assert await ids(client, **filters) == expected, filters
    page = await client.history.list(limit=2)
    assert (await ids(client, before=page.next_before), page.gaps, page.enabled) == ([a], (), True)
    assert not (await client.history.list(limit=3)).next_before

    monkeypatch.setattr(search, "MAX_EXAMINED", 1)
    for _ in range(6):
        await finish(client, error="ine 2 line")  # a candidate, because it has the same trigrams
    assert await ids(client, error="line 2", limit=1) == [c]


async def test_search_text_stays_text(cluster) -> None:
    client = cluster.client
    texts = ["'; DROP TABLE records; --", '" OR e', "100%", "a_c", "x*", "NOT (", "\\", "😀"]
    await finish(client, error="abc 1000 xy")
    for text in texts:
        task_id = await finish(client, text, type=text, labels={text: text}, error=f"<{text}>\0")
        for filters in ({"error": text}, {"queue": text}, {"type": text}, {"labels": {text: text}}):
            assert await ids(client, **filters) == [task_id], filters
    assert len(await ids(client, error=">\0")) == len(texts)


@pytest.mark.parametrize(
    "filters",
    [
        {"states": ["running"]},
        {"kind": "job"},
        {"kind": "workflow", "queue": "q"},
        {"error": "x" * 1_025},
        {"parent_task_id": "7"},
    ],
)
async def test_an_invalid_filter_is_rejected(cluster, filters) -> None:
    with pytest.raises(InvalidArgumentError):
        await cluster.client.history.list(**filters)


@pytest.mark.slow
async def test_a_purged_workflow_and_its_tasks_read_as_they_did_live(cluster) -> None:
    client, text = cluster.client, "a b " + "c" * 2_000
    cluster.work(agent)
    await (await outer.start(text, id="w")).result()
    await cluster.advance(1)
    child_id = (await client.workflows.get("w")).nodes[0].workflow_id
    live, events = await client.workflows.get(child_id), await client.workflows.history(child_id)
    tasks = [await client.tasks.get(one.task_id) for one in await client.tasks.list()]
    await cluster.advance(days=2)
    assert not await client.workflows.list()

    found = await client.history.get(child_id)
    assert (found.workflow, found.events, found.run.workflow_id) == (live, tuple(events), "w")
    assert found.workflow.cleaned_up
    for task in tasks:
        run = await client.history.get(task.task_id)
        assert (run.result, run.run.node) == (task.result, task.node)
        assert run.input == task.input or task.node == "on_exit"
    assert await ids(client, kind="workflow", type="inner") == [child_id]
    assert len(await ids(client, workflow_id="w")) == len(tasks) + 2

    other = await finish(client, "other")
    assert await client.history.erase("w")
    assert await ids(client) == [other]


async def test_failed_workflows_lists_of_results_and_children(cluster) -> None:
    client = cluster.client
    cluster.work(agent)
    with pytest.raises(WorkflowFailedError):
        await (await listing.start("", id="t999")).result()
    await client.workflows.wait((await listing.start("a b", id="list")).workflow_id)
    handle = await parent.submit()
    await handle.result()
    assert await ids(client, kind="workflow", error="nothing to split") == ["t999"]
    assert (await client.history.get("t999")).run.state == "failed"
    assert json.loads((await client.history.get("list")).result) == ["A", "B"]
    (child,) = (await client.history.list(parent_task_id=handle.task_id)).runs
    assert (child.type, child.parent_task_id) == ("shout", handle.task_id)


@pytest.mark.slow
async def test_opting_out_erasing_and_expiry(cluster) -> None:
    client, history = cluster.client, cluster.client.history
    kept, erased = await finish(client, "kept"), await finish(client, "kept")
    await finish(client, "deleted")
    await client.tasks.submit("deleted", b"unfinished")
    await history.set_queue("q", enabled=False)
    async with cluster.work(agent):
        await (await inner.start("a")).result()
    assert not (await history.list(queue="q")).enabled
    assert (await history.status()).excluded_queues == ("q",)

    assert (await history.erase(erased), await history.erase(erased)) == (True, False)
    await client.queues.delete("deleted", force=True)
    later = await finish(client, "deleted")
    await history.configure(enabled=False)
    with pytest.raises(NotFoundError, match="the history is disabled"):
        await history.get(await finish(client, "kept"))
    assert await ids(client) == [kept, later]

    await cluster.advance(days=6.9)
    assert await ids(client) == [kept, later]
    await history.configure(retention_ms=timedelta(days=6))
    status = await history.status()
    assert (await ids(client), status.gaps) == ([], ())


async def test_the_attempts_of_an_expired_task_are_hidden_with_it(cluster) -> None:
    client = cluster.client
    await client.history.configure(retention_ms=160_000)
    expired = await finish(client, error="private")
    await cluster.advance(8)
    kept = await finish(client)  # which keeps their segment on disk
    await cluster.advance(155)
    assert (await ids(client), await client.history.attempts(expired)) == ([kept], [])


async def test_deleting_a_queue_erases_the_workflows_that_used_it(cluster) -> None:
    client = cluster.client
    other = Agent(queue="other")

    @other.task()
    async def echo(text: str) -> str:
        return text

    @other.workflow()
    def elsewhere(text: str) -> Node[str]:
        return echo.node(text)

    async with cluster.work(other):
        await (await elsewhere.start("a", id="kept")).result()
    async with cluster.work(agent):
        await (await outer.start("a", id="nested")).result()
        await cluster.advance(1)
    assert len(await ids(client, kind="workflow")) == 3
    await client.queues.delete("q")
    assert await ids(client, kind="workflow") == ["kept"]


async def test_an_opt_out_covers_parents_and_outlasts_the_deletion_of_the_queue(cluster) -> None:
    client = cluster.client
    await client.history.set_queue("q", enabled=False)
    async with cluster.work(agent):
        await (await outer.start("private")).result()
    await listing.start("private", id="w")
    await client.queues.delete("q", force=True)
    await cluster.advance(1)
    assert (await client.workflows.get("w")).state.finished
    assert await ids(client) == []


@pytest.mark.slow
async def test_a_large_value_is_replaced_by_a_note_and_a_long_journal_is_paged(cluster) -> None:
    local = Agent(queue="long")

    @local.task()
    async def long(ctx: Context, text: str) -> None:
        for letter in "abcd":
            await ctx.step(lambda letter=letter: letter * 900_000, key=letter)

    cluster.work(local)
    handle = await long.submit("x" * 1_100_000)
    await handle.result()
    found = await cluster.client.history.get(handle.task_id)
    assert found.input == b'"(too large to show)"'
    assert [json.loads(step.outcome) for step in found.steps] == [one * 900_000 for one in "abcd"]


async def test_a_pause_in_the_recording_is_a_gap(cluster) -> None:
    history = cluster.client.history
    await history.configure(enabled=False)
    await cluster.advance(60)
    await history.configure(enabled=True)
    await history.configure(retention_ms=timedelta(days=1))
    (gap,) = (await history.list()).gaps
    assert (gap.reason, (gap.to_unix_ms - gap.from_unix_ms) // 1_000) == ("disabled", 60)


async def test_a_full_queue_or_a_fault_becomes_a_gap(cluster, monkeypatch) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(capture, "MAX_QUEUED_BYTES", 0)
        await finish(cluster.client)
    with monkeypatch.context() as patch:
        patch.setattr(capture, "run_terms", None)
        await finish(cluster.client)
    recorded = await finish(cluster.client)
    page = await cluster.client.history.list()
    assert [run.id for run in page.runs] == [recorded]
    assert {gap.reason for gap in page.gaps} == {"overload", "write_failed"}


async def test_access_rules_and_namespaces() -> None:
    async with LocalCluster(roles=["worker"]) as cluster:
        admin = cluster.client
        mine, theirs = await finish(admin, "mine"), await finish(admin, "theirs")
        await admin.auth.put_role("own", ["read,manage queue:mine"])
        await admin.auth.put_user("ada", ["own"])
        token = (await admin.auth.create_token("ada")).text
        async with Client(token=token) as ada, Client(namespace="other") as other:
            assert await ids(ada, queue="mine") == [mine]
            for denied in (
                ada.history.list(),
                ada.history.list(queue="theirs"),
                ada.history.list(kind="workflow"),
                ada.history.get(theirs),
                ada.history.attempts(theirs),
                ada.history.erase(theirs),
                ada.history.configure(enabled=False),
            ):
                with pytest.raises(PermissionDeniedError):
                    await denied
            await ada.history._erase(None, task_id=theirs, queue="mine")
            assert await ada.history.erase(mine)
            assert (await ids(other), await other.history.erase(theirs)) == ([], False)
        assert await ids(admin) == [theirs]


async def test_entries_that_a_rerun_has_discarded_stay_marked(cluster) -> None:
    client = cluster.client
    task_id = await parking.parked_run(client)
    await client.tasks.resolve(task_id, rerun=True)
    await client.tasks.complete(await parking.claim(client))
    steps = (await client.history.get(task_id)).steps
    assert [one.number for one in steps if is_discarded(one)] == [1, 3, 4]
