"""Events in a secured cluster, across deploys and outages, and from less obvious causes."""

import pytest

from agentnode import Agent, Context, PermanentError, QueueEvent, Retry, approve, hours
from agentnode.errors import WorkerRefusedError
from coord.client import Budget, Client, PermissionDeniedError
from tests.support.deployments import checked_cluster
from tests.support.queue_events import published, story
from tests.unit.testing.test_queue_events_limits import drops


def application(topic="events", **options):
    app = Agent(events_topic=topic, **options)

    @app.task()
    async def pay(ctx: Context) -> None:
        await ctx.approve("pay", 1)

    return app, pay


async def topic_of(cluster, queue="default"):
    return (await cluster.client.queues.get(queue)).events_topic


async def user(cluster, name, role):
    await cluster.client.auth.put_user(name, [role])
    return Client(token=(await cluster.client.auth.create_token(name)).text)


async def start(cluster, app):
    async with cluster.work(app):
        await cluster.advance(1)


async def test_the_worker_role_suffices_and_only_a_change_is_audited():
    app, pay = application()
    async with checked_cluster(roles=["worker"]) as cluster:
        await start(cluster, app)
        cluster.work(app, workers=2)
        await pay.submit()
        assert await story(cluster) == ["approval.pending pay"]
        records = (await cluster.client.auth.audit()).records
        assert [one.outcome for one in records if "SetQueue" in one.action] == ["done"]


async def test_a_worker_may_change_nothing_else():
    async with checked_cluster(roles=["worker"]) as cluster:
        async with await user(cluster, "sub", "submitter") as submitter:
            with pytest.raises(PermissionDeniedError):
                await submitter.queues.configure("q", events_topic="events")
        async with await user(cluster, "w", "worker") as worker:
            await worker.queues.configure("q", events_topic="events")
            for settings in {}, {"events_topic": ""}, {"events_topic": "events", "quota_tasks": 1}:
                with pytest.raises(PermissionDeniedError):
                    await worker.queues.configure("q", **settings)


async def test_a_worker_starts_only_if_it_agrees_with_the_operators_topic():
    async def deploy(topic):
        async with checked_cluster(roles=["worker"]) as cluster:
            await cluster.client.queues.configure("default", events_topic="events")
            await start(cluster, application(topic)[0])

    await deploy("events")
    with pytest.raises(WorkerRefusedError, match="coord queue set default --events-topic new"):
        await deploy("new")


async def test_events_survive_the_retirement_of_a_workers_user():
    async with checked_cluster(roles=["worker"]) as cluster:
        admin = cluster.client

        async def set_as(name):
            async with await user(cluster, name, "worker") as worker:
                await worker.queues.configure("q", events_topic="events")

        async def die():
            await admin.tasks.submit("q", b"", delay_ms=500, total_timeout_ms=100)
            await cluster.advance(1)

        await set_as("earlier")
        cluster.work(application(queue="q")[0])
        await cluster.advance(1)
        await admin.auth.delete_user("earlier")
        await die()
        assert await drops(admin) == (0, "")
        await set_as("later")
        await admin.auth.delete_user("later")
        await die()
        await cluster.advance(31)
        await die()
        assert await story(cluster) == ["run.dead"] * 2
        assert await drops(admin) == (1, "denied")


async def test_the_topic_returns_after_a_straggler_and_after_the_queue_is_deleted():
    async with checked_cluster() as cluster:
        cluster.work(application("new")[0])
        await cluster.advance(1)
        await start(cluster, application("old")[0])
        await cluster.advance(31)
        assert await topic_of(cluster) == "new"
        await cluster.client.queues.delete("default", force=True)
        await cluster.advance(31)
        assert await topic_of(cluster) == "new"


def neighbor(topic, **options):
    app = Agent(events_topic=topic, **options)

    @app.task()
    async def ship() -> None: ...

    return app


@pytest.mark.parametrize("is_simultaneous", [False, True])
@pytest.mark.parametrize("version", ["", "1"])
async def test_another_application_cannot_replace_the_topic(is_simultaneous, version):
    topics = []

    async def deploy():
        async with checked_cluster(roles=["worker"]) as cluster:
            cluster.work(application("approvals")[0])
            if not is_simultaneous:
                await cluster.advance(1)
            try:
                cluster.work(neighbor("shipping", version=version))
                await cluster.advance(5)
            finally:
                topics.append(await topic_of(cluster))

    with pytest.raises(WorkerRefusedError, match="another application"):
        await deploy()
    assert is_simultaneous or topics == ["approvals"]


async def test_an_operator_renames_the_topic_of_a_shared_queue():
    async with checked_cluster() as cluster:
        cluster.work(application("old")[0])
        cluster.work(neighbor("old"))
        await cluster.advance(1)
        await cluster.client.queues.configure("default", events_topic="new")
        await cluster.advance(31)
        assert await topic_of(cluster) == "new"
        await start(cluster, application("new")[0])


async def test_the_old_workers_of_a_rolling_deploy_leave_the_new_topic():
    async with checked_cluster(roles=["worker"]) as cluster:
        cluster.work(application("old")[0])
        await cluster.advance(10)
        async with cluster.work(application("new")[0]):
            for _ in range(4):
                await cluster.advance(12)
                assert await topic_of(cluster) == "new"
        await cluster.advance(31)  # it was rolled back
        assert await topic_of(cluster) == "old"


@pytest.mark.parametrize("before", ["", "events"])
async def test_a_rolling_deploy_may_rename_every_task_type(before):
    async with checked_cluster(roles=["worker"]) as cluster:
        cluster.work(application(before)[0])
        await cluster.advance(1)
        cluster.work(neighbor("events"), workers=2)
        await cluster.advance(31)
        assert await topic_of(cluster) == "events"


async def test_the_topic_follows_a_promotion_and_a_rollback():
    async with checked_cluster() as cluster:
        cluster.work(application("old", version="1")[0])
        await cluster.advance(1)
        await cluster.client.deployments.set("1")
        cluster.work(application("new", version="2")[0])
        await cluster.advance(1)
        assert await topic_of(cluster) == "old"
        for version, topic in ("2", "new"), ("1", "old"):
            await cluster.client.deployments.set(version)
            await cluster.advance(31)
            assert await topic_of(cluster) == topic


async def test_a_late_subscriber_hears_once_of_a_lost_worker_and_a_deadline():
    app, heard = Agent(), []

    @app.task()
    async def pack() -> None: ...

    @app.workflow(deadline=hours(1))
    def order():
        return pack.node().when(approve("ship").approved)

    @app.subscribe("events", subscription="notify")
    async def notify(event: QueueEvent) -> None:
        heard.append((event.kind, event.task_id or event.workflow_id))

    async with checked_cluster() as cluster:
        client = cluster.client
        await client.queues.configure("default", events_topic="events")
        await client.tasks.submit("default", b"", max_lost_leases=1)
        (lost,) = await client.tasks.claim(["default"], lease_ttl_ms=5_000)
        await order.start(id="o")
        await cluster.advance(hours=2)
        await client.workflows.redrive("o")
        await cluster.advance(days=6)
        cluster.work(app)
        await cluster.advance(5)
    assert [kind for kind, run in heard if run == lost.task_id] == ["run.dead"]
    expected = ["approval.pending", "approval.decided", "run.dead"]
    assert [kind for kind, run in heard if run == "o"] == expected * 2


async def test_a_task_that_pauses_its_queue_is_published_once_for_each_pause():
    app = Agent(events_topic="events")

    @app.task(retry=Retry(2, on_exhausted="pause"))
    async def fail() -> None:
        raise OSError("down")

    async with checked_cluster() as cluster:
        cluster.work(app)
        await fail.submit()
        for count in 1, 2:
            await cluster.advance(minutes=1)
            assert await story(cluster) == ["run.parked"] * count
            await cluster.client.queues.resume("default")


@pytest.mark.parametrize("by", ["", "tenant"])
async def test_a_block_that_needs_more_than_is_left_publishes_the_budget(by):
    app = Agent(events_topic="events")

    @app.task(labels={"tenant": "ann"})
    async def spend(ctx: Context) -> None:
        for cost in 30, 80:
            async with ctx.limit("usd", cost):
                pass

    async with checked_cluster() as cluster:
        await cluster.client.limits.set("usd", budget=Budget(100), by=by)
        cluster.work(app)
        await spend.submit()
        await cluster.advance(minutes=2)
        assert await story(cluster) == ["budget.exhausted usd"]


@pytest.mark.slow
@pytest.mark.parametrize("through", ["agent", "child", "workflow", "topic"])
async def test_a_failing_receiver_of_a_notifiers_message_causes_no_loop(through):
    app, handled = Agent(events_topic="events"), set()

    @app.task()
    async def fail() -> None:
        raise PermanentError("down")

    @app.workflow()
    def escalate():
        return approve("escalate", timeout=1_000)

    @app.mailbox("triage")
    async def triage(ctx: Context) -> None:
        await ctx.receive_message(returns=str)
        if through == "agent":
            raise PermanentError("down")
        child = fail.options(idempotency_key=ctx.task_id)
        await (child.submit() if through == "child" else escalate.start(id=ctx.task_id))

    @app.subscribe("alerts", subscription="page")
    async def page(message: str) -> None:
        raise PermanentError("down")

    @app.subscribe("events", subscription="notify")
    async def notify(ctx: Context, event: QueueEvent) -> None:
        if event.kind == "run.dead" and len(handled) < 10:
            handled.add(event.id)
            if through == "topic":
                await ctx.publish("alerts", event.id)
            else:
                await ctx.send("triage", event.id)

    async with checked_cluster() as cluster:
        cluster.work(app)
        await fail.submit()
        await cluster.advance(minutes=1)
        assert len(handled) == 2
        assert (await drops(cluster.client, "default"))[1] == "loop"
        before = len(await published(cluster.client))
        await cluster.client.mailboxes.send("triage", "from a person")
        await cluster.advance(5)
        assert through == "topic" or len(await published(cluster.client)) > before
