"""Events that cannot be published, notifiers that fail, access rules and erasure."""

import json

import pytest

from agentnode import Agent, Context, PermanentError, QueueEvent, approve
from coord.client import (
    Budget,
    Client,
    InvalidArgumentError,
    PermissionDeniedError,
    TaskState,
)
from tests.support.dashboard import dashboard
from tests.support.deployments import checked_cluster
from tests.support.doctor import findings_of
from tests.support.pages import Shell
from tests.support.queue_events import published, story
from tests.unit.testing.test_erase import erase, rows_with


async def kill(client, queue="q", **options):
    """Submit a task, fail it for good, and return its ID."""
    await client.tasks.submit(queue, b"", **options)
    (task,) = await client.tasks.claim([queue])
    await client.tasks.fail(task, "broken", retryable=False)
    assert (await client.tasks.get(task.task_id)).state is TaskState.DEAD
    return task.task_id


async def drops(client, queue="q"):
    found = await client.queues.get(queue)
    return found.events_dropped_total, found.events_drop_reason


async def test_a_full_topic_drops_events_visibly_and_a_deleted_one_returns():
    async with checked_cluster() as cluster:
        client, shell = cluster.client, Shell(cluster.client.endpoints)
        await shell.run("coord queue set q --events-topic events")
        await client.topics.create("events", max_messages=1, reject_when_full=True)
        first, _ = await kill(client), await kill(client)
        assert [one.task_id for one in await published(client)] == [first]
        assert "1; the last one because the topic" in await shell.run("coord queue get q")
        shown = json.loads(await shell.run("coord queue get q -o json"))
        assert (shown["events_topic"], shown["events_dropped_total"]) == ("events", 1)
        assert "queue q has dropped 1 event" in str(await findings_of(shell.endpoints))
        await client.topics.delete("events")
        third = await kill(client)
        assert [one.task_id for one in await published(client)] == [third]
        assert await drops(client) == (1, "full")


async def test_the_dashboard_shows_the_topic_and_what_was_dropped():
    async with dashboard() as d:
        client = d.cluster.client
        await client.queues.configure("q", events_topic="<events>")
        await client.topics.create("<events>", max_bytes=1)
        await kill(client)
        page = await d.get("queue", name="q")
        assert "1 dropped (last reason: full)" in page.text
        await d.get(page.link("<events>"))


async def test_events_stay_in_their_namespace_and_within_its_quota():
    async with checked_cluster() as cluster, Client(namespace="acme") as acme:
        await acme.queues.configure("q", events_topic="events")
        for timeout_ms in 10_000, 20_000:
            await acme.tasks.submit("q", b"", total_timeout_ms=timeout_ms)
        await cluster.advance(15)
        await cluster.client.cluster.set_namespace_quota("acme", limit_bytes=1)
        await cluster.advance(10)
        assert [one.namespace for one in await published(acme)] == ["acme"]
        assert await drops(acme) == (1, "full")
        assert await published(cluster.client) == []


@pytest.mark.slow
@pytest.mark.parametrize("through", ["itself", "child", "workflow", "approval"])
@pytest.mark.parametrize("queue", ["q", "notifiers"])
async def test_a_failing_notifier_causes_no_loop(queue, through):
    app, handled = Agent(queue=queue, events_topic="events"), []

    @app.task(queue="q")
    async def send() -> None:
        raise PermanentError("down")

    @app.workflow()
    def escalate():
        return send.node().when(approve("escalate").approved)

    @app.subscribe("events", subscription="notify")
    async def notify(ctx: Context, event: QueueEvent) -> None:
        if event.id not in handled:
            handled.append(event.id)
        assert len(handled) < 10
        if through == "itself":
            raise PermanentError("down")
        if through == "approval":
            await ctx.approve("forward", 1)
        else:
            child = send.options(idempotency_key=ctx.task_id)
            await (child.submit() if through == "child" else escalate.start(id=ctx.task_id))

    async with checked_cluster() as cluster:
        cluster.work(app)
        await send.submit()
        await cluster.advance(minutes=1)
        assert len(handled) == len(await published(cluster.client)) == 2
        publisher = queue if through in ("itself", "approval") else "q"
        assert await drops(cluster.client, publisher) == (1, "loop")


async def test_events_need_the_rights_of_the_user_who_set_the_topic():
    async with checked_cluster(roles=["worker"]) as cluster:
        admin, rules = cluster.client, ["manage queue:q", "read queue:q", "submit topic:events"]
        await admin.auth.put_role("owner", rules)
        await admin.auth.put_user("ann", ["owner"])
        async with Client(token=(await admin.auth.create_token("ann")).text) as ann:
            for missing in rules:
                await admin.auth.put_role("owner", [one for one in rules if one != missing])
                with pytest.raises(PermissionDeniedError):
                    await ann.queues.configure("q", events_topic="events")
            await admin.auth.put_role("owner", rules)
            await ann.queues.configure("q", events_topic="events")
        await kill(admin)

        app = Agent(queue="q")

        @app.task()
        async def pack() -> None: ...

        @app.workflow()
        def hidden():
            return pack.node().when(approve("ship").approved)

        await hidden.start()
        assert await drops(admin) == (1, "denied")
        await admin.auth.put_role("owner", rules[:2])
        await kill(admin)
        await admin.auth.delete_user("ann")
        await kill(admin)
        assert await drops(admin) == (3, "denied")
        await admin.queues.configure("q", events_topic="events")
        await kill(admin)
        assert await story(cluster) == ["run.dead"] * 2
        assert await drops(admin) == (0, "")


@pytest.mark.parametrize("topic", ["mailbox/a", "a\nb", "x" * 257])
async def test_an_invalid_topic_is_refused(cluster, topic):
    with pytest.raises(InvalidArgumentError, match="events_topic"):
        await cluster.client.queues.configure("q", events_topic=topic)
    with pytest.raises(ValueError, match="cannot be an events_topic"):
        Agent(events_topic=topic)


@pytest.mark.slow
@pytest.mark.parametrize("minutes", [0, 30])
async def test_erasure_reaches_events_their_dead_letters_and_their_notifiers(minutes):
    app = Agent(events_topic="events")

    @app.task()
    async def pack() -> None: ...

    @app.workflow()
    def order():
        return pack.node().when(approve("ship").approved)

    @app.subscribe("events", subscription="notify")
    async def notify(ctx: Context, event: QueueEvent) -> str:
        return await ctx.step(str.upper, event.workflow_id + event.key)

    async with checked_cluster() as cluster:
        client = cluster.client
        await client.limits.set("usd", budget=Budget(1), by="user")
        await client.topics.subscribe("events", "strict")
        cluster.work(app)
        await cluster.advance(1)
        for user in "annika", "bobby":
            await order.start(id=f"order-{user}", attributes={"user": user})
            await pack.options(labels={"user": user}, limits={"usd": 1}).submit()
        await cluster.advance(1)
        for delivery in await client.topics.fetch("events", "strict", 10):
            await client.topics.reject(delivery)
        await cluster.advance(1, minutes=minutes)
        his = rows_with(cluster, "bobby")

        counts = (await erase(cluster))["counts"]
        assert (counts["events"], counts["dead_events"]) == (3, 2)
        assert {row[0] for row in rows_with(cluster, "annika")} == {"limit_keys"}
        assert rows_with(cluster, "bobby") == his
        assert sorted(await story(cluster)) == [
            "approval.pending ship",
            "budget.exhausted usd",
            *["erased"] * 3,
        ]
        notifiers = (await client.history.list(type="notify")).runs
        inputs = [(await client.history.get(one.id)).input for one in notifiers]
        assert sum(b"bobby" in one for one in inputs) == 2
        assert not any(b"annika" in one for one in inputs)
