"""Schedules as programs use them, on virtual time."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from zoneinfo import ZoneInfo

import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Context, hours, minutes
from coord.client import (
    Client,
    Credentials,
    FailedPreconditionError,
    InvalidArgumentError,
    NotFoundError,
    PermissionDeniedError,
    ResourceExhaustedError,
    TaskSpec,
    WorkflowState,
)
from coord.client.schedules import types
from coord.core.invariants import check_state
from coord.core.tasks import labels
from coord.node.metrics.cluster import CLUSTER
from coord.testing import LocalCluster
from coord.testing.cluster import START
from tests.support.observers import Ledger

TASK = TaskSpec("q")


@pytest.fixture
async def cluster():
    async with LocalCluster() as running:
        yield running
        check_state(running._server.state_machine.state)


async def due_minutes(client: Client, queue: str = "q") -> list[float]:
    tasks = await client.tasks.list(queue, limit=1_000)
    return [(types.due_time_in(one.spec.labels) - START) / timedelta(minutes=1) for one in tasks]


def nightly(seen: list, cron: str = "30 2 * * *", text: str = "v1") -> Agent:
    agent = Agent()

    @agent.schedule(cron, tz=ZoneInfo("Europe/Berlin"), args=[text], name="report")
    async def report(ctx: Context, text: str) -> None:
        seen.append((ctx.schedule, f"{ctx.due_time:%d %H:%M %Z}", text))

    return agent


def test_clients_know_the_labels_of_the_core():
    assert (types.SCHEDULE_LABEL, types.DUE_LABEL) == (labels.SCHEDULE_LABEL, labels.DUE_LABEL)


async def test_many_workers_declare_one_schedule_which_fires_once_a_night():
    seen = []
    async with LocalCluster(start=datetime(2030, 10, 25, 12, tzinfo=UTC)) as cluster:
        cluster.work(nightly(seen), workers=3)
        await cluster.advance(days=1, hours=12, minutes=29, seconds=59)
        await cluster.lose_leader(2)  # across the due time
        await cluster.advance(minutes=40)
        await cluster.lose_leader()  # in the second pass of the repeated hour
        await cluster.advance(days=1, hours=2)
    assert seen == [("report", f"{day} UTC", "v1") for day in ("26 00:30", "27 00:30", "28 01:30")]


async def test_a_redeploy_keeps_the_pause_and_the_counters(cluster):
    seen, schedules = [], cluster.client.schedules
    async with cluster.work(nightly(seen)):
        await cluster.advance(days=1)
    await schedules.pause("report", "bad data")
    async with cluster.work(nightly(seen, "0 4 * * *", "v2")):
        await cluster.advance(days=1)
        found = await schedules.get("report")
        assert (found.cron, found.explanation, found.started) == (
            "0 4 * * *",
            "paused: bad data",
            1,
        )
        await schedules.resume("report")
        await cluster.advance(days=1)
    assert seen == [("report", "01 01:30 UTC", "v1"), ("report", "03 03:00 UTC", "v2")]
    await cluster.advance(days=1)  # no code declares it any more
    assert (await schedules.get("report")).started == 3


@pytest.mark.slow
@pytest.mark.parametrize(
    ("overlap", "expected"),
    [
        ("allow", [(10, 10), (20, 20), (30, 30), (40, 40)]),
        ("skip", [(10, 10), (30, 30)]),
        ("queue", [(10, 10), (20, 24), (30, 38)]),
        ("cancel", [(10, 10), (20, 20), (30, 30), (40, 40)]),
    ],
)
async def test_overlapping_workflows_and_their_due_times(cluster, overlap, expected):
    agent, seen = Agent(), Ledger()

    async def note(due):
        seen.append(tuple((one - START) // timedelta(minutes=1) for one in (due, cluster.now)))

    @agent.task()
    async def slow(ctx: Context) -> None:
        await ctx.step(note, ctx.due_time)
        await ctx.sleep(minutes(14))

    @agent.workflow()
    def inner():
        return slow.node()

    @agent.schedule(every_ms=timedelta(minutes=10), overlap=overlap, name="outer")
    @agent.workflow()
    def outer():
        return inner.node()

    cluster.work(agent)
    await cluster.advance(minutes=41)
    assert seen == expected
    cancelled = await cluster.client.workflows.list("outer", WorkflowState.CANCELLED)
    assert len(cancelled) == (3 if overlap == "cancel" else 0)
    found = await cluster.client.schedules.get("outer")
    assert (found.workflow, found.skipped) == ("outer", 2 if overlap == "skip" else 0)
    if overlap == "queue":
        assert found.explanation == f"the run that was due 60 s ago waits for {found.last_run_id}"
    if overlap == "skip":
        assert found.explanation == f"due times are skipped until {found.last_run_id} has finished"


@pytest.mark.parametrize("overlap", ["queue", "cancel"])
async def test_the_next_run_waits_for_the_exit_handler(cluster, overlap):
    agent, seen = Agent(), []

    @agent.task()
    async def tear_down(ctx: Context) -> None:
        await ctx.sleep(90_000)
        seen.append("tear down")

    @agent.task()
    async def set_up() -> None:
        seen.append("set up")

    @agent.schedule(every_ms=minutes(1), overlap=overlap, name="pipeline")
    @agent.workflow(on_exit=tear_down)
    def pipeline():
        return set_up.node()

    cluster.work(agent)
    await cluster.advance(seconds=155)
    assert seen == ["set up", "tear down", "set up"]


async def test_the_cache_keeps_the_results_of_due_times_apart(cluster):
    agent, seen = Agent(), []

    @agent.schedule(every_ms=minutes(1), paused=True, name="report")
    @agent.task(cache_ms=hours(1))
    async def report(ctx: Context) -> None:
        seen.append(ctx.due_time.minute)

    cluster.work(agent)
    await cluster.settle()
    for _ in range(2):
        await cluster.client.schedules.backfill("report", START - timedelta(minutes=2), START)
        await cluster.settle()
    assert sorted(seen) == [58, 59]


async def test_jitter_spreads_the_starts_and_keeps_the_due_times(cluster):
    await cluster.client.schedules.put("s", every_ms=minutes(1), jitter_ms=30_000, task=TASK)
    await cluster.advance(minutes=10, seconds=30)
    assert await due_minutes(cluster.client) == list(range(1, 11))
    delays = {task.submitted_unix_ms % 60_000 for task in await cluster.client.tasks.list("q")}
    assert len(delays) == 10
    assert max(delays) <= 30_000


async def test_trigger_and_backfill_respect_the_overlap_policy(cluster):
    client, schedules = cluster.client, cluster.client.schedules
    await schedules.put("s", "@hourly", task=TASK, overlap="skip", paused=True)
    first = await schedules.trigger("s")
    with pytest.raises(FailedPreconditionError, match=f"run {first} of schedule 's' has not fin"):
        await schedules.trigger("s")
    assert await schedules.trigger("s", force=True) != first
    assert await schedules.backfill("s", START - timedelta(hours=3), START) == 3
    with pytest.raises(FailedPreconditionError, match="has a backfill in progress"):
        await schedules.backfill("s", 1_000, 2_000)
    for expected in ([0, 0, -180], [0, 0, -180, -120]):
        await client.tasks.cancel((await schedules.get("s")).last_run_id)
        await cluster.settle()
        assert await due_minutes(client) == expected
    await schedules.cancel_backfill("s")
    await client.queues.delete("q", force=True)
    await cluster.advance(hours=2)
    assert (await schedules.get("s")).started == 4


async def test_a_full_queue_delays_runs_until_the_window_has_passed(cluster):
    client = cluster.client
    await client.queues.configure("q", quota_tasks=1)
    await client.schedules.put("s", every_ms=minutes(10), catch_up_ms=minutes(15), task=TASK)
    with capture_logs() as logs:
        await cluster.advance(minutes=42)
    found = await client.schedules.get("s")
    assert (found.state, found.started, found.missed) == ("blocked", 1, 1)
    assert found.explanation.startswith("a run cannot start: queue 'q'")
    node = SimpleNamespace(state=cluster._server.state_machine.state)
    assert {one.name: one.read(node) for one in CLUSTER if "_schedule" in one.name} == {
        "coord_schedules": 1,
        "coord_schedules_paused": 0,
        "coord_schedules_blocked": 1,
        "coord_schedule_runs_total": {("started",): 1, ("skipped",): 0, ("missed",): 1},
    }
    assert [one["schedule"] for one in logs if one["event"] == "schedule_missed"] == ["s"]
    await client.queues.configure("q", quota_tasks=10)
    await cluster.advance(minutes=1)
    assert await due_minutes(client) == [10, 30, 40]
    assert (await client.schedules.get("s")).last_error == ""


async def test_a_full_cluster_delays_runs_and_still_accepts_redeploys(cluster):
    client = cluster.client
    await client.schedules.put("s", every_ms=minutes(1), task=TASK)
    await client.cluster.set_quota(1 << 20)
    await client.kv.put("large", bytes(1 << 20))
    await cluster.advance(minutes=2)
    assert "so new data is rejected" in (await client.schedules.get("s")).explanation
    assert await client.schedules.put("s", every_ms=minutes(1), task=TASK) == "unchanged"
    await client.cluster.set_quota(0)
    await cluster.advance(seconds=59)
    await cluster.advance(seconds=5)
    assert await due_minutes(client) == [1, 2, 3]


@pytest.mark.slow
async def test_a_namespace_has_its_own_schedules_within_its_quota(cluster):
    await cluster.client.cluster.set_namespace_quota("team", limit_bytes=1_800)
    async with Client(namespace="team") as team:
        await team.schedules.put("a", "@hourly", task=TASK)
        with pytest.raises(ResourceExhaustedError, match="namespace 'team'"):
            await team.schedules.put("b", "@hourly", task=TASK)
        await cluster.advance(hours=1)
        assert await due_minutes(team) == [60]
    assert await cluster.client.schedules.list() == []


async def test_a_schedule_starts_only_what_its_author_may():
    async with LocalCluster(roles=["worker"]) as cluster:
        admin = cluster.client
        await admin.auth.put_role("team", ["read,write schedule:team-*", "submit queue:q"])
        await admin.auth.put_user("ada", ["team"])
        token = await admin.auth.create_token("ada")
        await admin.schedules.put("team-pay", "@yearly", task=TaskSpec("payments"), paused=True)
        async with Client(credentials=Credentials(token.text)) as ada:
            for denied in (
                ada.schedules.put("other", "@daily", task=TASK),
                ada.schedules.put("team-s", "@daily", task=TaskSpec("payments")),
                ada.schedules.trigger("team-pay"),
                ada.schedules.resume("team-pay"),
                ada.schedules.backfill("team-pay", 1),
                ada.schedules.list(),
            ):
                with pytest.raises(PermissionDeniedError):
                    await denied
            for _ in range(2):
                await ada.schedules.put("team-s", "@hourly", task=TASK)
            assert [one.name for one in await ada.schedules.list("team-")] == ["team-pay", "team-s"]
        audited = (await admin.auth.audit()).records
        assert [one.outcome for one in audited if one.subject == "team-s"].count("done") == 1
        await admin.auth.revoke_token(token.id)
        await cluster.advance(hours=1)
        await admin.auth.put_role("team", ["read queue"])
        await cluster.advance(hours=1)
        assert "'ada' may not submit" in (await admin.schedules.get("team-s")).explanation
        await admin.auth.delete_user("ada")
        await admin.auth.put_user("ada", ["submitter"])  # another person
        await cluster.advance(minutes=1)
        assert "was deleted or disabled" in (await admin.schedules.get("team-s")).explanation
        assert await admin.schedules.put("team-s", "@hourly", task=TASK) == "updated"
        await cluster.settle()
        assert await due_minutes(admin) == [60, 120]


async def test_a_worker_without_the_right_reports_it_and_runs_what_a_deploy_job_stored():
    seen = []
    agent = nightly(seen)
    async with LocalCluster(roles=["worker"]) as cluster:
        with capture_logs() as logs:
            cluster.work(agent)
            await cluster.settle()
        assert "schedule was not stored" in [one["event"] for one in logs]
        assert await agent.put_schedules() == {"report": "created"}
        await cluster.advance(days=1)
    assert len(seen) == 1


async def test_idle_schedules_write_nothing_also_after_a_leader_change(cluster):
    for number in range(20):
        await cluster.client.schedules.put(f"s{number:02}", "0 0 1 7 *", task=TASK)
    await cluster.settle()
    state = cluster._server.state_machine.state
    revision = state.revision
    await cluster.lose_leader()
    await cluster.advance(days=2)
    assert state.revision == revision
    page = await cluster.client.schedules.list("s1", after="s12", limit=2)
    assert [one.name for one in page] == ["s13", "s14"]


async def test_bad_requests_change_nothing(cluster):
    schedules = cluster.client.schedules
    await schedules.put("s", every_ms=100, task=TASK, paused=True)
    before = await schedules.list()
    with pytest.raises(InvalidArgumentError, match="at position 3") as caught:
        await schedules.put("s", "0 25 * * *", task=TASK)
    assert (caught.value.metadata["field"], caught.value.metadata["position"]) == ("cron", "3")
    for settings, words in (
        ({"cron": "@daily", "tz": "Mars/Base"}, "unknown time zone"),
        ({"cron": "0 0 31 4 *"}, "never fires"),
        ({}, "either a cron expression or an interval"),
        ({"every_ms": 10}, "every_ms is 10"),
        ({"every_ms": 100, "tz": "UTC"}, "an interval has no time zone"),
        ({"every_ms": 100, "catch_up_ms": 0}, "catch_up_ms is 0"),
        ({"every_ms": 100, "task": None}, "either a task or a workflow"),
        ({"every_ms": 100, "task": TaskSpec("q", idempotency_key="k")}, "applies to a single task"),
        ({"every_ms": 100, "task": TaskSpec("q", bytes(70_000))}, "at most 65536"),
    ):
        with pytest.raises(InvalidArgumentError, match=words):
            await schedules.put("s", **{"task": TASK, **settings})
    with pytest.raises(NotFoundError, match="misspelt"):
        await schedules.put("s", "@daily", workflow="misspelt")
    with pytest.raises(NotFoundError, match="schedule 'none' does not exist"):
        await schedules.pause("none")
    with pytest.raises(InvalidArgumentError, match="more than 100,000 due times"):
        await schedules.backfill("s", START - timedelta(days=1))
    with pytest.raises(InvalidArgumentError, match="must start in the past"):
        await schedules.backfill("s", START + timedelta(days=1))
    with pytest.raises(ValueError, match="needs a time zone"):
        await schedules.backfill("s", START.replace(tzinfo=None))
    assert await schedules.list() == before


def test_mistakes_in_a_declaration_are_reported_at_import():
    agent = Agent()

    def job(count: int) -> None: ...

    keyed = agent.task(name="keyed")(job).options(idempotency_key="k")
    for declare, words in (
        (lambda: agent.schedule("61 * * * *"), "at position 1"),
        (lambda: agent.schedule(job), "write @agent.schedule"),
        (agent.schedule, "either a cron expression or every_ms"),
        (lambda: agent.schedule(every=hours(1)), "did you mean 'every_ms'"),
        (lambda: agent.schedule(every_ms=60), "at least 100"),
        (lambda: agent.schedule(every_ms=timedelta(days=400)), "at most 366 days"),
        (lambda: agent.schedule("@daily", name="s", args=[1])(keyed), "apply to a single task"),
        (lambda: agent.task()(keyed), "put @agent.schedule above"),
        (lambda: agent.workflow()(keyed), "put @agent.schedule above"),
        (lambda: agent.schedule("@daily", overlap="drop"), "overlap must be"),
        (lambda: agent.schedule("@daily", name="job")(job), "schedule 'job'.*missing.*'count'"),
    ):
        with pytest.raises((TypeError, ValueError), match=words):
            declare()
    twice = agent.schedule("@daily", name="twice", args=[1])(agent.task(name="twice")(job))
    agent.schedule("@weekly", name="weekly", args=[7])(twice)
    with pytest.raises(ValueError, match="two schedules are named 'twice'"):
        agent.schedule("@hourly", name="twice", args=[1])(twice)
