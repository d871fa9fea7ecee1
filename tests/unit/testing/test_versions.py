"""`Agent(version=...)` and `client.deployments`: which version runs what."""

from __future__ import annotations

from collections import Counter

import pytest

from agentnode import Agent, Context, PermanentError
from coord.client import (
    Client,
    CoordError,
    InvalidArgumentError,
    NotFoundError,
    PermissionDeniedError,
    TaskSpec,
)
from coord.core.scheduling.versions import IDLE_VERSIONS_KEPT
from coord.testing import LocalCluster
from tests.support.deployments import check_state, checked_cluster, release

ONE, TWO, PLAIN = release("1"), release("2"), release("")


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        yield running


async def work(cluster, *releases):
    workers = [cluster.work(one.agent) for one in releases]
    await cluster.settle()
    return workers


async def listed(cluster, field):
    return {one.version: getattr(one, field) for one in await cluster.client.deployments.list()}


async def finished(*handles):
    for handle in handles:
        await handle.signal("go")
    return [await handle.result(timeout_ms=60_000) for handle in handles]


async def stamps(app, count):
    handles = await app.stamp.map([[]] * count)
    return Counter([(await handle.result())[0] for handle in handles])


@pytest.mark.slow
async def test_a_run_keeps_its_version_through_waits_retries_nodes_and_children(cluster):
    await work(cluster, TWO, PLAIN, ONE)
    old = await ONE.flow.start(), await ONE.parent.submit()
    new = await TWO.flow.start(), await TWO.parent.submit()
    await cluster.advance(1)
    await cluster.client.deployments.set("2")
    check_state(cluster)
    assert await listed(cluster, "workflows") == await listed(cluster, "tasks") == {"1": 1, "2": 1}
    assert (await old[0].info()).version == "1"
    assert await finished(*old, *new) == [["1"] * 3, ["1"] * 4, ["2"] * 3, ["2"] * 4]
    assert await listed(cluster, "has_work") == {"1": False, "2": False}


async def test_the_first_worker_pins_a_run_whose_submitter_has_no_version(cluster):
    runs = await PLAIN.flow.start(), await PLAIN.parent.submit()
    (first,) = await work(cluster, ONE)
    await first.stop()
    await work(cluster, TWO, PLAIN, ONE)
    assert await finished(*runs) == [["1"] * 3, ["1"] * 4]


async def test_parallel_nodes_follow_the_version_that_took_the_first_one(cluster):
    @Agent().workflow()
    def wide():
        return PLAIN.stamp.node([]).after(*[PLAIN.stamp.node([str(n)]) for n in range(6)])

    handle = await wide.start()
    cluster.work(ONE.agent, slots=1)
    cluster.work(TWO.agent, slots=1)
    await handle.result()
    results = {task.result[-4:] for task in await cluster.client.tasks.list("default")}
    assert len(results) == 1


@pytest.mark.slow
async def test_shares_decide_for_every_submitter_and_one_call_rolls_back(cluster):
    deployments = cluster.client.deployments
    await work(cluster, ONE, TWO)
    await deployments.set("2", 20)
    assert await listed(cluster, "share") == {"1": 80, "2": 20}
    assert await stamps(TWO, 10) == await stamps(PLAIN, 10) == {"1": 8, "2": 2}
    flows = [await app.flow.start() for app in (ONE, PLAIN) for _ in range(5)]
    check_state(cluster)
    assert Counter(map(tuple, await finished(*flows))) == {("1",) * 3: 8, ("2",) * 3: 2}
    await deployments.set("2")
    assert await stamps(ONE, 2) == {"2": 2}
    await deployments.set("1")
    assert await stamps(TWO, 2) == {"1": 2}
    await deployments.unset("1")
    assert await stamps(TWO, 2) == {"2": 2}


async def test_runs_of_a_version_without_workers_wait_until_they_are_moved(cluster):
    bad, _ = await work(cluster, TWO, ONE)
    flow, parent = await TWO.flow.start(), await TWO.parent.submit()
    await cluster.advance(1)
    await bad.stop()
    await flow.signal("go")
    await parent.signal("go")
    await cluster.advance(hours=1)
    explained = await cluster.client.tasks.explain(parent.task_id)
    assert "VERSION" in explained.reasons
    assert "pinned to version '2', which has no workers" in explained.summary
    nodes = (await cluster.client.workflows.explain(flow.workflow_id)).nodes
    assert "coord deployment move" in nodes[0].reason
    assert await listed(cluster, "workers") == {"1": 1, "2": 0}
    await cluster.client.deployments.move("2", "1")
    assert [await flow.result(), await parent.result()] == [["2", "1", "1"], ["2", "1", "1", "1"]]


async def test_one_run_moves_with_its_descendants(cluster):
    @TWO.agent.workflow()
    def outer():
        return TWO.flow.node()

    await work(cluster, ONE)
    moved, other, task = await outer.start(), await outer.start(), await TWO.stamp.submit([])
    move = cluster.client.deployments.move
    with pytest.raises(InvalidArgumentError, match="is pinned to version '2', not to '1'"):
        await move("1", "2", workflow_id=moved.workflow_id)
    await move("2", "1", workflow_id=moved.workflow_id)
    await cluster.client.workflows.signal(f"{moved.workflow_id}/flow", "go")
    assert await moved.result() == ["1"] * 3
    await move("2", "", task_id=task.task_id)
    assert await task.result() == ["1"]
    assert (await other.info()).version == "2"
    assert await listed(cluster, "tasks") == {"1": 0, "2": 1}


async def test_a_large_move_takes_several_entries_and_keeps_the_order(cluster):
    await cluster.client.tasks.submit_many([ONE.stamp.spec([])], version="1")
    tasks = await cluster.client.tasks.submit_many([TWO.stamp.spec([])] * 400, version="2")
    await cluster.client.deployments.move("2", "1")
    assert await listed(cluster, "tasks") == {"1": 401, "2": 0}
    assert (await cluster.client.tasks.explain(tasks[-1].task_id)).ahead == 400


async def test_failed_runs_are_retried_on_the_version_to_which_they_were_moved(cluster):
    broken = Agent(version="3")

    @broken.task()
    async def stamp(seen: list[str]) -> list[str]:
        raise PermanentError("a bug")

    cluster.work(broken)
    await work(cluster, ONE)
    task = await stamp.submit([])
    flow = await broken.workflow(name="two")(lambda: stamp.node(stamp.node([]))).start()
    await cluster.advance(1)
    await cluster.client.deployments.move("3", "1")
    await cluster.client.tasks.retry(task.task_id)
    await flow.redrive()
    check_state(cluster)
    assert [await task.result(), await flow.result()] == [["1"], ["1", "1"]]


async def test_applications_on_one_queue_do_not_affect_each_other(cluster):
    billing, plain = Agent(version="b7"), Agent()
    bill = billing.task(name="bill")(lambda: "b7")
    mail = plain.task(name="mail")(lambda: "none")
    shop = Agent(version="s1")

    @shop.task()
    async def order(ctx: Context) -> list[str]:
        return [await ctx.call(bill), await ctx.call(mail)]

    @shop.workflow()
    def checkout():
        return order.node().after(bill.node(), mail.node())

    for agent in billing, plain, shop:
        cluster.work(agent)
    await cluster.settle()
    await cluster.client.deployments.set("b7")
    await cluster.client.deployments.set("s1")
    assert await listed(cluster, "share") == {"b7": 100, "s1": 100}
    assert await (await checkout.start()).result(timeout_ms=60_000) == ["b7", "none"]


async def test_a_gang_has_one_version(cluster):
    await work(cluster, ONE, TWO)
    await cluster.client.deployments.set("2", 50)
    gang = await cluster.client.tasks.submit_gang([PLAIN.stamp.spec([])] * 4)
    assert len({(await PLAIN.stamp.handle(one.task_id).result())[0] for one in gang}) == 1


async def test_an_idempotency_key_holds_across_versions(cluster):
    first = await ONE.stamp.options(idempotency_key="k").submit([])
    again = await TWO.stamp.options(idempotency_key="k").submit([])
    assert (again.task_id, again.existed) == (first.task_id, True)


async def test_mistakes_are_refused(cluster):
    deployments = cluster.client.deployments
    await work(cluster, ONE)
    for call in deployments.set("9"), deployments.move("1", "9"), deployments.move("9", "1"):
        with pytest.raises(NotFoundError, match="unknown version '9'"):
            await call
    with pytest.raises(InvalidArgumentError, match="no other version"):
        await deployments.set("1", 50)
    with pytest.raises(InvalidArgumentError, match="share"):
        await deployments.set("1", 101)
    with pytest.raises(InvalidArgumentError, match="must list the task types"):
        await cluster.client.workers.offer(version="1")
    with pytest.raises(TypeError, match="version must be a string"):
        Agent(version=2)


async def test_old_idle_versions_are_evicted(cluster):
    await ONE.stamp.submit([])
    for number in range(IDLE_VERSIONS_KEPT + 3):
        await cluster.client.workers.offer(types=["stamp"], version=f"v{number}")
    names = [*await listed(cluster, "share")]
    assert names == ["1", *[f"v{number}" for number in range(1, IDLE_VERSIONS_KEPT + 3)]]


async def test_versions_cannot_multiply_the_kinds_of_a_queue_without_bound():
    async with LocalCluster() as cluster:
        tasks = [TaskSpec("q", b"", type=f"t{number}") for number in range(1_000)]
        for version in "12":
            await cluster.client.tasks.submit_many(tasks, version=version)
        with pytest.raises(CoordError, match="2000 kinds of unfinished tasks with versions"):
            await cluster.client.tasks.submit_many(tasks[:1], version="3")


async def test_a_version_covers_only_queues_that_its_declarer_may_use():
    async with checked_cluster(roles=["reader"]) as cluster:
        auth = cluster.client.auth
        await auth.put_role("own", ["work queue:own"])
        await auth.put_user("ann", ["own"])
        token = (await auth.create_token("ann")).text
        async with Client(token=token, queues=["own", "default"]) as ann:
            await ann.workers.offer(types=["stamp"], version="1")
            assert await listed(cluster, "queues") == {"1": ("own",)}
            with pytest.raises(PermissionDeniedError):
                await ann.deployments.set("1")
