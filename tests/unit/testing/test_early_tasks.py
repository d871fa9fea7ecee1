"""Tasks that are submitted by name before a worker has declared their type."""

import asyncio
import json
from dataclasses import replace

import pytest

from agentnode import Agent, Concurrency, Context, Rate, Retry, key
from coord.client import Parent, PayloadForm, TaskSpec, TaskState
from coord.core.base.values import key_of
from coord.storage.values.errors import ValueUnavailableError
from coord.workflow.files import read_text
from tests.support.deployments import check_state, checked_cluster
from tests.support.waiting import eventually


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        yield running


def application(version="", **options):
    """Return an agent with the task `work`, and the calls that it has started."""
    agent, calls = Agent(queue="q", version=version), []

    @agent.task(aliases=["old"], **options)
    async def work(ctx: Context, account: str = "ann", note: str = "") -> str:
        calls.append((account, note))
        await asyncio.sleep(1)
        if note == "fail":
            raise TimeoutError
        return account

    return agent, calls


async def submit(cluster, account="ann", note="", name="work", **options):
    payload = json.dumps({"account": account, "note": note}).encode()
    return (await cluster.client.tasks.submit("q", payload, type=name, **options)).task_id


async def get(cluster, task_id):
    return await cluster.client.tasks.get(task_id)


async def serve(cluster, agent, seconds=30):
    cluster.work(agent, slots=50)
    await cluster.advance(seconds)


@pytest.mark.parametrize("name", ["work", "old"])
async def test_one_attempt_means_one_call(cluster, name):
    agent, calls = application(retry=Retry(1))
    task_id = await submit(cluster, note="fail", name=name)
    await serve(cluster, agent)
    assert (len(calls), (await get(cluster, task_id)).state) == (1, TaskState.DEAD)


@pytest.mark.slow
@pytest.mark.parametrize(
    "own",
    [
        {},
        {"max_attempts": 3, "backoff_initial_ms": 1_000, "backoff_max_ms": 60_000},
        {"priority": 1, "labels": {"who": "me"}, "concurrency_key": "k", "fairness_key": "f"},
        {"delay_ms": 500, "cache_ms": 5, "requires": ["zone!=y"], "total_timeout_ms": 99_000},
        {"payload_form": PayloadForm.NAMED},
    ],
    ids=str,
)
async def test_it_gets_what_a_later_submit_gets(cluster, own):
    agent, _ = application(
        retry=Retry(7, backoff_initial_ms=20, backoff_max_ms=30),
        concurrency=Concurrency(key("account"), limit=2),
        fairness=key("account"),
        affinity=key("account"),
        labels={"who": key("account"), "team": "a"},
        priority=4,
        rate=Rate(100),
        requires=["zone!=x"],
        attempt_timeout_ms=9_000,
        total_timeout_ms=80_000,
        delay_ms=2_000,
    )
    await cluster.client.queues.pause("q")
    early = await submit(cluster, **own)
    await serve(cluster, agent, 0.1)
    first, second = await get(cluster, early), await get(cluster, await submit(cluster, **own))
    assert (first.spec, first.state) == (second.spec, second.state)
    assert first.spec.priority == own.get("priority", 0 if "payload_form" in own else 4)


@pytest.mark.slow
async def test_a_thousand_tasks_keep_the_order_of_their_keys(cluster):
    ordered = Concurrency(key("account"), strategy="ordered")
    agent, calls = application(concurrency=ordered, priority=5)
    given = [(f"a{number % 50}", f"{number:04}") for number in range(1_000)]
    specs = [TaskSpec("q", json.dumps(one).encode(), type="work") for one in given]
    await cluster.client.tasks.submit_many(specs)
    cluster.work(agent, slots=200)
    declared = cluster._server.state_machine.state.task_tables.declared
    await eventually(lambda: declared.catalogs.size)
    check_state(cluster)
    await submit(cluster, "a49", "last")
    await cluster.advance(0.9)
    assert sorted(calls) == sorted(given[:50])
    await cluster.advance(30)
    assert sorted(calls, key=lambda one: one[0]) == sorted([*given, ("a49", "last")])


@pytest.mark.parametrize(
    ("options", "notes"),
    [
        ({"concurrency": Concurrency(key("account"), strategy="replace")}, "c"),
        ({"concurrency": Concurrency(key("account"), strategy="cancel_oldest")}, "c"),
        ({"concurrency": Concurrency(key("account"), strategy="cancel_newest")}, "a"),
        ({"concurrency": Concurrency(key("account")), "debounce_ms": 5_000}, "c"),
    ],
)
async def test_strategies_and_debounce_apply(cluster, options, notes):
    agent, calls = application(**options)
    for note in "abc":
        await submit(cluster, note=note)
    await serve(cluster, agent)
    assert "".join(note for _, note in calls) == notes


async def test_equal_tasks_share_a_cached_result(cluster):
    agent, calls = application(cache_ms=60_000)
    ids = [await submit(cluster) for _ in range(3)]
    await serve(cluster, agent)
    assert [(await get(cluster, one)).state for one in ids] == [TaskState.COMPLETED] * 3
    assert len(calls) == 1


@pytest.mark.parametrize("option", ["total_timeout_ms", "schedule_to_start_timeout_ms"])
async def test_timeouts_count_the_wait_for_the_first_worker(cluster, option):
    agent, calls = application(**{option: 10_000})
    stale = await submit(cluster, "stale")
    await cluster.advance(11)
    await submit(cluster, "fresh")
    await serve(cluster, agent)
    assert calls == [("fresh", "")]
    assert "10000 ms" in (await get(cluster, stale)).last_error


@pytest.mark.parametrize("note", ["", "x" * 2_000], ids=["in memory", "on disk"])
async def test_a_task_whose_key_is_invalid_stops(cluster, note):
    agent, calls = application(concurrency=Concurrency(key("account")), retry=Retry(1))
    task_id = await submit(cluster, 1.5, note)
    await serve(cluster, agent)
    task = await get(cluster, task_id)
    assert (calls, task.state) == ([], TaskState.DEAD)
    assert "before its type was declared" in task.last_error
    await cluster.client.tasks.retry(task_id)
    await cluster.advance(5)
    assert (await get(cluster, task_id)).spec.max_attempts == 1
    assert calls == []


async def test_payloads_on_disk_get_their_keys_and_keep_their_order(cluster):
    agent, calls = application(concurrency=Concurrency(key("account"), strategy="ordered"))
    sizes = [1, 2_000, 1, 700_000, 2_000, 2_000]
    ids = [await submit(cluster, "ann", str(at) * size) for at, size in enumerate(sizes)]
    await serve(cluster, agent)
    assert "".join(note[0] for _, note in calls) == "012345"
    keys = {(await get(cluster, one)).spec.concurrency_key for one in ids}
    assert [one.endswith("ann") for one in keys] == [True]


@pytest.mark.parametrize("fate", ["lost", "back", "cancelled"])
async def test_a_payload_that_the_leader_cannot_read(cluster, monkeypatch, fate):
    agent, calls = application(labels={"who": key("account")})
    ids = [await submit(cluster, name, "x" * 2_000) for name in ("ann", "bob", "cy")]
    values = cluster._server.state_machine.values
    missing, request = key_of((await get(cluster, ids[1])).payload), values.request

    def without_bob(keys, done):
        if missing in keys:
            done(ValueUnavailableError(missing, lost=fate == "lost"))
        else:
            request(keys, done)

    monkeypatch.setattr(values, "request", without_bob)
    await serve(cluster, agent, 8)
    check_state(cluster)
    if fate == "lost":
        assert "cannot be read from its arguments" in (await get(cluster, ids[1])).last_error
    elif fate == "back":
        assert calls == []
        monkeypatch.undo()
    else:
        await cluster.client.tasks.cancel(ids[1])
    await cluster.advance(8)
    assert sorted(name for name, _ in calls) == ["ann", *["bob"] * (fate == "back"), "cy"]


async def test_a_task_stops_until_its_limit_exists(cluster):
    agent, calls = application(limits={"bank": 1})
    task_id = await submit(cluster)
    await serve(cluster, agent)
    assert "missing limit" in (await get(cluster, task_id)).last_error
    await cluster.client.limits.set("bank", slots=1)
    await cluster.client.tasks.retry(task_id)
    await cluster.advance(5)
    assert (len(calls), (await get(cluster, task_id)).spec.limits) == (1, {"bank": 1})


async def test_a_task_that_was_cancelled_at_the_declaration_gets_them_when_retried(cluster):
    agent, calls = application(retry=Retry(1))
    task_id = await submit(cluster, note="fail")
    await cluster.client.tasks.cancel(task_id)
    await serve(cluster, agent)
    await cluster.client.tasks.retry(task_id)
    await cluster.advance(30)
    assert len(calls) == 1


async def test_a_pinned_task_gets_the_options_of_its_version(cluster):
    await serve(cluster, application("1", retry=Retry(5))[0], 1)
    agent, calls = application("2", retry=Retry(1))
    await submit(cluster, note="fail", requires=["coord/version=2"])
    await serve(cluster, agent)
    assert len(calls) == 1


async def test_schedules_and_gangs(cluster):
    agent, calls = application(retry=Retry(1))
    spec = TaskSpec("q", b'["ann", "fail"]', type="work")
    await cluster.client.schedules.put("s", every_ms=3_600_000, task=spec)
    await cluster.advance(3_601)
    await cluster.client.tasks.submit_gang([replace(spec, payload=b'["bob", "fail"]')] * 2)
    await serve(cluster, agent)
    assert sorted(account for account, _ in calls) == ["ann", "bob", "bob"]


async def test_declared_labels_replace_inherited_ones(cluster):
    agent, _ = application(labels={"tenant": key("account")}, fairness=key("account"))
    tasks = cluster.client.tasks
    await tasks.submit("other", b"", labels={"tenant": "old", "run": "7"}, fairness_key="old")
    (held,) = await tasks.claim(["other"])
    spec = TaskSpec("q", b'["new"]', type="work")
    (child,) = await tasks.submit_many([spec], parent=Parent(held.task_id, held.fencing_token))
    await serve(cluster, agent, 0.5)
    spec = (await get(cluster, child.task_id)).spec
    assert (spec.labels, spec.fairness_key) == ({"tenant": "new", "run": "7"}, "new")


FLOW = """
name: flow
nodes:
  one: {queue: q, type: work, input: {account: {input: owner}}}
  each: {queue: q, type: work, map: {over: {value: [cy, di]}}}
"""


@pytest.mark.slow
@pytest.mark.parametrize("is_paused", [False, True])
@pytest.mark.parametrize("padding", ["", "x" * 2_000], ids=["in memory", "on disk"])
async def test_the_nodes_of_a_workflow_file(cluster, is_paused, padding):
    agent, _ = application(fairness=key("account"), retry=Retry(1))
    flows = cluster.client.workflows
    await flows.start(read_text(FLOW), {"owner": "bob", "text": padding}, workflow_id="w")
    if is_paused:
        await flows.pause("w")
    await serve(cluster, agent)
    if is_paused:
        await flows.resume("w")
        await cluster.advance(30)
    tasks = await cluster.client.tasks.list("q")
    found = sorted((one.spec.fairness_key, one.spec.max_attempts, one.state) for one in tasks)
    assert found == [(name, 1, TaskState.COMPLETED) for name in ("bob", "cy", "di")]
