"""What workers declare follows the current version, and a deploy loses no scheduled run."""

from __future__ import annotations

from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from agentnode import Agent, Context, hours, minutes
from coord.client import Rate, TaskSpec
from coord.core.tasks.spec import StoredOptions
from tests.support.deployments import check_state, checked_cluster
from tests.support.old_rules import found_at


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        yield running


def release(number: int, *schedules: str) -> SimpleNamespace:
    """Return an application in which every declaration reveals its version."""
    agent, seen = Agent(version=str(number)), []

    @agent.task(rate=Rate(100 * number, 1_000))
    async def report(declarer: int) -> int:
        return declarer

    @agent.workflow()
    def flow():
        return report.node(number)

    @agent.mailbox("desk", priority=number)
    async def desk(ctx: Context) -> None:
        await ctx.reply(await ctx.receive_message(), ctx.priority)

    @agent.subscribe("orders", priority=number, subscription="ship")
    async def ship(ctx: Context, order: int) -> None:
        seen.append(ctx.priority)

    for name in schedules:
        if name == "flow":
            agent.schedule("@daily", name=name)(flow)
        else:
            agent.schedule("@hourly", name=name, args=[number])(report)
    return SimpleNamespace(agent=agent, report=report, seen=seen)


async def start(cluster, app):
    workers = cluster.work(app.agent)
    await cluster.advance(1)
    return workers


async def active(cluster) -> dict[str, int]:
    found = await cluster.client.schedules.list()
    return {one.name: int(one.task.payload) for one in found if one.task and not one.paused}


@pytest.mark.slow
async def test_every_declaration_follows_promotion_and_rollback(cluster) -> None:
    client = cluster.client
    old, new = release(1, "both", "old", "flow"), release(2, "both", "new", "flow")

    async def expect(number: int, own: str) -> None:
        assert await active(cluster) == {"both": number, own: number}
        assert (await client.limits.get("default/report")).rate.count == 100 * number
        assert int((await client.mailboxes.request("desk", 0)).value) == number
        by_name = await client.workflows.start("flow")
        del old.seen[:], new.seen[:]
        for order in range(3):
            await client.topics.publish("orders", order)
            await cluster.advance(3)
        assert old.seen + new.seen == [number] * 3
        assert int((await client.workflows.get(by_name.workflow_id)).result) == number
        check_state(cluster)

    workers = await start(cluster, old)
    await client.deployments.set("1")
    await start(cluster, new)
    await expect(1, "old")
    await client.deployments.set("2", 50)
    await expect(1, "old")
    await client.deployments.set("2")
    await workers.stop()
    await start(cluster, old)
    await expect(2, "new")
    await client.deployments.set("1")
    await expect(1, "old")


async def test_without_shares_the_newest_version_with_workers_is_current(cluster) -> None:
    await start(cluster, release(1, "s"))
    newer = await start(cluster, release(2, "s"))
    await start(cluster, release(1, "s"))
    assert await active(cluster) == {"s": 2}
    await newer.stop()
    await cluster.advance(1)
    assert await active(cluster) == {"s": 1}


async def test_a_deployment_job_declares_ahead_and_evicted_versions_are_purged(cluster) -> None:
    assert await release(1, "s").agent.put_schedules() == {"s": "created"}
    await cluster.client.deployments.set("1")
    for number in range(2, 15):
        assert await release(number, "s").agent.put_schedules() == {"s": "deferred"}
    await cluster.client.deployments.set("14")
    assert await active(cluster) == {"s": 14}


async def test_a_rollback_keeps_the_pause_of_an_operator(cluster) -> None:
    await start(cluster, release(1, "s", "held", "later"))
    await cluster.client.deployments.set("1")
    await cluster.client.schedules.pause("held")
    await start(cluster, release(2))
    await cluster.client.deployments.set("2")
    assert await active(cluster) == {}
    await cluster.client.schedules.pause("later")
    await cluster.client.deployments.set("1")
    assert await active(cluster) == {"s": 1}


async def store_by_hand(cluster, name: str, number: int) -> str:
    app = release(number)
    await app.report.define_limits(cluster.client)
    return await cluster.client.schedules.put(name, "@hourly", task=app.report.spec(number))


@pytest.mark.parametrize(("number", "outcome"), [(1, "unchanged"), (7, "updated")])
async def test_a_promotion_does_not_pause_what_was_stored_by_hand(cluster, number, outcome) -> None:
    client = cluster.client
    await start(cluster, release(1, "manual", "dropped"))
    await client.deployments.set("1")
    await start(cluster, release(2))
    assert await store_by_hand(cluster, "manual", number) == outcome
    check_state(cluster)
    await client.deployments.set("2")
    await cluster.advance(hours=3)
    assert await active(cluster) == {"manual": number}
    assert (await client.schedules.get("manual")).started == 3


async def test_a_rollback_does_not_pause_what_was_stored_by_hand(cluster) -> None:
    await start(cluster, release(1))
    await start(cluster, release(2, "manual", "dropped"))
    await cluster.client.deployments.set("2")
    await store_by_hand(cluster, "manual", 2)
    await cluster.client.deployments.set("1")
    assert await active(cluster) == {"manual": 2}


async def test_a_declaration_takes_over_a_schedule_only_by_changing_it(cluster) -> None:
    await store_by_hand(cluster, "same", 1)
    await store_by_hand(cluster, "replaced", 7)
    await start(cluster, release(1, "same", "replaced"))
    await cluster.client.deployments.set("1")
    await start(cluster, release(2))
    await cluster.client.deployments.set("2")
    assert await active(cluster) == {"same": 1}


async def test_a_promotion_does_not_pause_what_another_application_declares(cluster) -> None:
    other = Agent(queue="other", version="other-1")

    @other.schedule("@hourly", name="moved", args=[9])
    async def summarize(declarer: int) -> None:
        pass

    await start(cluster, release(1, "moved"))
    await cluster.client.deployments.set("1")
    await start(cluster, release(2))
    await start(cluster, SimpleNamespace(agent=other))
    await cluster.client.deployments.set("2")
    assert await active(cluster) == {"moved": 9}


async def test_workers_that_may_not_declare_pause_nothing() -> None:
    async with checked_cluster(roles=["worker"]) as cluster:
        await release(1, "s").agent.put_schedules()
        await cluster.client.deployments.set("1")
        await start(cluster, release(2, "s"))
        await cluster.client.deployments.set("2")
        assert await active(cluster) == {"s": 1}


async def test_another_spelling_changes_nothing(cluster) -> None:
    async def put(cron="", tz="", task=None, **options) -> str:
        task = task or TaskSpec("q")
        return await cluster.client.schedules.put("s", cron, tz=tz, task=task, **options)

    for first, *others in (
        [("0 9 * * 1-5", "Asia/Kolkata"), ("00  09 * * mon-fri", "Asia/Calcutta")],
        [("0 0 * * 7", "US/Eastern"), ("@weekly", "America/New_York")],
        [("0 0 1-31 * 7", "US/Eastern"), ("@daily", "US/Eastern")],
        [("0 * * * *", "Europe/Berlin")],
        [("0 0-23 * * *", "Europe/Berlin")],  # it differs in the repeated hour
        [("0 * * * *", ""), ("@hourly", "UTC"), ("0 0-23 * * *", "Etc/UTC")],
    ):
        assert await put(*first) != "unchanged"
        assert [await put(*one) for one in others] == ["unchanged"] * len(others)
    spelled_out = TaskSpec("q", max_attempts=StoredOptions().max_attempts)
    assert await put(every_ms=hours(1), catch_up_ms=hours(1), task=spelled_out) == "updated"
    same_policy = TaskSpec("q", backoff_max_ms=StoredOptions().backoff_max_ms)
    assert await put(every_ms=hours(1), task=same_policy) == "unchanged"


async def test_a_new_timing_keeps_overdue_times_and_a_backfill(cluster) -> None:
    agent, runs, schedules = Agent(), [], cluster.client.schedules

    @agent.task()
    async def note(ctx: Context) -> None:
        runs.append(f"{ctx.due_time:%H:%M}")

    await schedules.put("s", "@hourly", task=note.spec(), overlap="queue")
    await cluster.advance(minutes=190)
    await schedules.backfill("s", *[datetime(2029, 1, 1, hour, tzinfo=UTC) for hour in (20, 22)])
    for timing in {"cron": "15 * * * *"}, {"every_ms": minutes(45)}:
        await schedules.put("s", task=note.spec(), overlap="queue", **timing)
        await cluster.advance(minutes=20)
    check_state(cluster)
    cluster.work(agent)
    await cluster.advance(minutes=1)
    assert runs == ["01:00", "02:00", "03:00", "03:15", "03:45", "20:00", "21:00"]


async def test_a_restart_during_a_drain_keeps_what_an_operator_has_changed(cluster) -> None:
    client, old, new = cluster.client, release(1, "both", "removed"), release(2, "both")
    for app in old, new:

        @app.agent.task(rate=Rate(50))
        async def call() -> None: ...

        workers = await start(cluster, app)
    await client.schedules.delete("removed")
    await client.limits.set("default/call", rate=Rate(3))
    await workers.stop()
    await start(cluster, new)
    rates = [(await client.limits.get(f"default/{one}")).rate.count for one in ("call", "report")]
    assert (await active(cluster), rates) == ({"both": 2}, [3, 200])


async def test_a_rollback_to_a_version_that_started_before_the_upgrade(monkeypatch) -> None:
    found_at(monkeypatch, 8)
    async with checked_cluster() as cluster:
        client, old = cluster.client, release(1, "s")
        workers = await start(cluster, old)
        await client.deployments.set("1")
        assert await active(cluster) == {"s": 1}
        await workers.stop()
        await client.cluster.raise_level()
        await start(cluster, old)
        await start(cluster, release(2, "s"))
        await client.deployments.set("2")
        await client.deployments.set("1")
        assert (await client.limits.get("default/report")).rate.count == 100
        assert await active(cluster) == {"s": 1}
