"""The task option `debounce=`."""

import asyncio
import json
from datetime import timedelta

import pytest

from agentnode import Agent, Concurrency, Context, Debounce, Node, TaskFailedError, gather, key
from coord.client import (
    Client,
    CoordError,
    Credentials,
    DeadlineError,
    InvalidArgumentError,
    TaskState,
)
from coord.testing import LocalCluster
from tests.support.blobs import checked_state
from tests.support.observers import Ledger
from tests.support.web import call, events_in, web_client

RULE = Debounce(key("doc"), quiet_ms=timedelta(seconds=10), max_wait_ms=30_000)


@pytest.fixture
async def cluster():
    async with LocalCluster() as running:
        yield running
        assert not any(queue.keyed.bursts for queue in checked_state(running).queues.values())


def program(cluster, busy_s=0, version=""):
    agent, runs, began = Agent(version=version), Ledger(), cluster.now

    @agent.task(debounce=RULE)
    async def index(ctx: Context, doc: str | None, edit: int) -> int:
        await ctx.step(
            lambda: runs.append((edit, round((cluster.now - began).total_seconds()))), key="n"
        )
        ctx.emit(edit)
        if busy_s:
            await ctx.sleep(busy_s * 1_000)
        return edit

    return agent, index, runs


@pytest.mark.parametrize("by_name", [False, True])
async def test_steady_submits_run_at_the_maximum_wait(cluster, by_name):
    agent, index, runs = program(cluster)
    cluster.work(agent)
    await cluster.advance(0.1)
    for edit in range(7):
        if by_name:
            payload = json.dumps({"doc": "a", "edit": edit}).encode()
            await cluster.client.tasks.submit("default", payload, type="index")
        else:
            await index.submit("a", edit)
        await cluster.advance(7)
    await cluster.advance(60)
    assert runs == [(4, 30), (6, 52)]


async def test_a_repeated_submit_does_not_win_over_a_newer_one(cluster):
    agent, index, runs = program(cluster)
    cluster.work(agent)
    first, last, again = [
        await index.options(idempotency_key=str(n)).submit("a", n) for n in (1, 2, 1)
    ]
    assert again.task_id == first.task_id
    assert (await first.info()).merged_into == last.task_id
    assert await last.result() == 2
    await cluster.client.tasks.retry(first.task_id)
    assert await first.result() == 1
    assert runs == [(2, 10), (1, 10)]


async def test_every_caller_gets_the_result_of_its_burst(cluster):
    agent, index, runs = program(cluster)
    cluster.work(agent)
    first, other = await index.submit("a", 0), await index.submit("b", 0)

    async def streamed(after=None):
        return [event async for event in first.stream(after=after)]

    early = asyncio.gather(
        first.result(),
        gather(index.handle(first.task_id), other),
        cluster.client.tasks.result(first.task_id, 60_000),
        streamed(),
    )
    await cluster.advance(1)
    later = [await index.submit("a", edit) for edit in range(1, 21)]
    await index.submit("b", 7)
    assert await first.status() is TaskState.SCHEDULED
    with pytest.raises(DeadlineError):
        await first.result(timeout_ms=1_000)
    *results, (chunk, end) = await early
    assert results == [20, [20, 7], b"20"]
    assert (chunk.value, end.state) == (20, TaskState.COMPLETED)
    assert await streamed(chunk) == [end]
    assert await gather(*later) == [20] * 20
    assert len(runs) == 2


async def test_a_caller_shares_a_cancellation_but_no_result_of_another_tenant(cluster):
    agent, index, _ = program(cluster)
    cluster.work(agent)
    first, last = [await index.submit("a", edit) for edit in (1, 2)]
    await last.cancel("not needed")
    with pytest.raises(TaskFailedError, match="not needed"):
        await first.result()
    eager = index.options(concurrency_strategy="replace")
    ann, *bobs = [
        await eager.options(fairness_key=user).submit("a", edit)
        for edit, user in enumerate(["ann", "bob", "bob"])
    ]
    with pytest.raises(TaskFailedError, match="superseded"):
        await ann.result()
    assert await gather(*bobs) == [2, 2]


async def test_a_handler_gets_the_result_of_a_task_that_is_not_its_child():
    async with LocalCluster(roles=["worker", "submitter"]) as cluster:
        agent, index, _ = program(cluster)

        @agent.task()
        async def save(edit: int) -> int:
            await asyncio.sleep(edit)
            handle = await index.options(idempotency_key=f"edit {edit}").submit("a", edit)
            return await handle.result()

        cluster.work(agent, slots=3)
        assert await gather(*await save.map([1, 2])) == [2, 2]


async def test_a_suspended_run_is_not_superseded_and_little_piles_up_behind_it(cluster):
    agent, index, runs = program(cluster, busy_s=200)
    cluster.work(agent)
    for edit in range(8):
        await index.submit("a", edit)
        await cluster.advance(20)
    await cluster.advance(600)
    assert runs == [(0, 10), (1, 210), (7, 410)]


async def test_keys_tenants_types_and_namespaces_have_their_own_bursts(cluster):
    agent, index, runs = program(cluster)

    @agent.task(debounce=RULE)
    async def notify(doc: str) -> str:
        return doc

    cluster.work(agent)
    other = await notify.submit("a")
    await index.submit("a", 1)
    await index.submit("b", 2)
    await index.options(fairness_key="acme").submit("a", 3)
    await index.submit(None, 4)
    await cluster.advance(0.1)
    await cluster.client.tasks.submit("default", b'{"doc": null, "edit": 5}', type="index")
    async with Client(namespace="other") as client, agent.connect(client):
        await (await index.submit("a", 9)).cancel()
    await cluster.advance(20)
    assert await other.result() == "a"
    assert sorted(runs) == [(1, 10), (2, 10), (3, 10), (4, 0), (5, 0)]


async def test_each_user_has_its_own_bursts():
    async with LocalCluster(roles=["worker"]) as cluster:
        (agent, index, _), auth, ids = program(cluster), cluster.client.auth, []
        await auth.put_role("narrow", ["submit queue:default"])
        for user in "ann", "bob":
            await auth.put_user(user, ["narrow"])
        for edit, user in enumerate(["ann", "bob", "ann", "bob"]):
            credentials = Credentials((await auth.create_token(user)).text)
            async with (
                Client(cluster.client.endpoints, credentials=credentials) as client,
                agent.connect(client),
            ):
                ids.append((await index.submit("a", edit)).task_id)
                assert await (await index.submit("b", edit)).cancel() is TaskState.CANCELLED
        checked_state(cluster)
        cluster.work(agent)
        assert await gather(*map(index.handle, ids)) == [2, 3, 2, 3]


async def test_cancelling_a_replaced_task_needs_no_right_to_read():
    async with LocalCluster(roles=["worker"]) as cluster:
        (agent, index, _), auth = program(cluster), cluster.client.auth
        await auth.put_role("narrow", ["submit queue:default"])
        await auth.put_user("ann", ["narrow"])
        token = (await auth.create_token("ann")).text
        async with Client(token=token) as client, agent.connect(client):
            first, *_, replaced, last = [await index.submit("a", edit) for edit in range(20)]
            with pytest.raises(CoordError, match=f"cancel task {last.task_id} instead"):
                await client.tasks.cancel(replaced.task_id)
            assert [await first.cancel(), await first.cancel()] == [TaskState.CANCELLED] * 2
        assert {one.state for one in await cluster.client.tasks.list()} == {TaskState.CANCELLED}


@pytest.mark.parametrize("arguments", [{"doc": "", "edit": 1}, {"edit": 1}])
async def test_an_empty_key_is_refused(cluster, arguments):
    agent = Agent()

    @agent.task(debounce=RULE)
    async def index(edit: int, doc: str = "") -> int:
        return edit

    cluster.work(agent)
    await cluster.advance(0.1)
    with pytest.raises(TypeError, match="cannot be a debounce key"):
        await index.submit(**arguments)
    with pytest.raises(InvalidArgumentError, match="not a debounce key"):
        await cluster.client.tasks.submit("default", json.dumps(arguments).encode(), type="index")
    assert await (await index.options(debounce_ms=0).submit(**arguments)).result() == 1


async def test_a_handle_controls_its_successor_and_no_signal_is_lost(cluster):
    agent = Agent()

    @agent.task(debounce=RULE)
    async def review(ctx: Context, doc: str, edit: int) -> list[int]:
        return [await ctx.approve("ok", edit), await ctx.wait("go")]

    cluster.work(agent)
    first, _ = [await review.submit("a", edit) for edit in (1, 2)]
    await first.signal("go", 7)
    assert await first.set_priority(1) is TaskState.SCHEDULED
    third, fourth = [await review.submit("a", edit) for edit in (3, 4)]
    await third.cancel()
    assert await fourth.status() is TaskState.CANCELLED
    await first.wait_for_approval("ok", timeout_ms=60_000)
    await first.decide("ok")
    assert await first.result(timeout_ms=60_000) == [2, 7]
    with pytest.raises(CoordError) as late:
        await first.signal("go", 8)
    assert late.value.reason == "TASK_FINISHED"


async def test_http_callers_get_the_result_and_output_of_their_burst(cluster):
    agent, index, _ = program(cluster)
    cluster.work(agent)
    ids = [(await index.submit("a", edit)).task_id for edit in (1, 2)]
    async with web_client(cluster.client.endpoints) as http:
        early = asyncio.gather(
            call(http, "Tasks/Wait", {"task_ids": [*ids, "t999"], "wait_ms": 60_000}),
            http.get(f"/events/tasks/{ids[0]}"),
        )
        for wait_ms in 0, 2_000:
            body = {"task_ids": ids[:1], "wait_ms": wait_ms}
            assert not (await call(http, "Tasks/Wait", body))["all_done"]
        last = await index.submit("a", 3)
        waited, streamed = await early
    found = [(one["task_id"], one["merged_into"], one["result"]) for one in waited["tasks"]]
    assert found == [(one, last.task_id, 3) for one in ids]
    assert waited["unknown_task_ids"] == ["t999"]
    assert events_in(streamed.text)[0][2] == {"value": 3}


async def test_only_submits_form_bursts(cluster):
    agent, index, runs = program(cluster)

    async def edit(number: int) -> None:
        await index.submit("b", number)

    @agent.task()
    async def parent(ctx: Context) -> list[int]:
        results = await asyncio.gather(ctx.call(index, "a", 1), ctx.call(index, "a", 2))
        await ctx.step(edit, 5)
        await ctx.step(edit, 6)
        return results

    @agent.workflow()
    def flow(doc: str) -> Node[int]:
        return index.node(doc, 3)

    cluster.work(agent)
    flows = [await flow.start("a") for _ in range(2)]
    assert await (await parent.submit()).result() == [1, 2]
    assert [await one.result() for one in flows] == [3, 3]
    await cluster.advance(20)
    assert sorted(runs) == [(1, 0), (2, 0), (3, 0), (3, 0), (6, 10)]


async def test_a_burst_spans_a_deploy_and_can_cancel_the_running_task(cluster):
    (old, index, before), (new, newer, after) = [program(cluster, 99, one) for one in "12"]
    cluster.work(old)
    cluster.work(new)
    await index.submit("a", 1)
    running = await newer.submit("a", 2)
    await cluster.advance(20)
    eager = newer.options(concurrency=Concurrency(key("doc"), strategy="cancel_oldest"))
    await eager.submit("a", 3)
    assert await (await eager.submit("a", 4)).result() == 4
    assert await running.status() is TaskState.CANCELLED
    assert sorted(before + after) == [(2, 10), (4, 30)]


async def test_a_subscriber_debounces_by_the_key_of_its_messages(cluster):
    agent, seen = Agent(), []

    @agent.subscribe("edits", debounce_ms=5_000, subscription="index")
    async def index(edit: int) -> None:
        seen.append(edit)

    cluster.work(agent)
    for edit, doc in enumerate(["a", "a", "", ""]):
        await cluster.client.topics.publish("edits", edit, key=doc)
    await cluster.advance(20)
    assert sorted(seen) == [1, 2, 3]


async def test_contradictory_options_are_refused(cluster):
    agent, index, _ = program(cluster)
    for options in {"concurrency": 5}, {"concurrency": 5, "debounce": RULE}:
        with pytest.raises(TypeError, match="also the concurrency key"):
            index.options(**options)
    with pytest.raises(TypeError, match="receive_batch"):
        agent.mailbox("m", debounce=RULE)
    with pytest.raises(ValueError, match="at least 1 ms"):
        Debounce(key("doc"), quiet_ms=0)
    for options in {"delay_ms": 1}, {"concurrency_strategy": "cancel_newest"}:
        with pytest.raises(InvalidArgumentError, match="debounce_ms"):
            await index.options(**options).submit("a", 1)
    with pytest.raises(InvalidArgumentError, match="needs a concurrency_key"):
        await cluster.client.tasks.submit("q", debounce_ms=1)
    assert await (await index.options(debounce_ms=0).submit("a", 1)).status() is TaskState.READY


@pytest.mark.long
async def test_a_thousand_bursts(cluster):
    agent, index, runs = program(cluster)
    cluster.work(agent, slots=100)
    handles = []
    for edit in range(5):
        handles += await index.map([str(doc) for doc in range(1_000)], edit)
        await cluster.lose_leader(1)
    assert await gather(*handles[:2_000]) == [4] * 2_000
    assert [edit for edit, _ in runs] == [4] * 1_000
