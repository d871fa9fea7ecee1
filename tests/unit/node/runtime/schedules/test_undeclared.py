"""A schedule is paused when its application no longer declares it, and only then."""

from __future__ import annotations

import asyncio
import sys

import pytest

from agentnode import Agent, minutes
from coord.cli.cluster.doctor_checks import CHECKS, Evidence
from coord.client.owned.unowned import unowned_data
from tests.support.deployments import check_state, checked_cluster
from tests.support.old_rules import found_at

pytestmark = pytest.mark.usefixtures("named_program")


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        yield running


def application(*schedules: str, tasks=("charge", "mail"), every=10, **options) -> Agent:
    """Return an agent whose first task has these schedules. `mail` has a queue of its own."""
    agent = Agent(**options)
    for name in tasks:

        async def handler() -> None: ...

        task = agent.task(name=name, **({"queue": "mail"} if name == "mail" else {}))(handler)
        for schedule in schedules if name == tasks[0] else ():
            agent.schedule(every_ms=minutes(every), name=schedule)(task)
    return agent


async def start(cluster, agent, **options):
    workers = cluster.work(agent, **options)
    await cluster.advance(1)
    return workers


async def deploy(cluster, old, agent, **options):
    """Replace workers, as a rolling deploy does."""
    new = await start(cluster, agent, **options)
    await old.stop()
    await cluster.advance(1)
    return new


async def active(cluster) -> list[str]:
    check_state(cluster)
    return [one.name for one in await cluster.client.schedules.list() if not one.paused]


@pytest.mark.parametrize("versions", [("", ""), ("1", "2")])
async def test_a_removal_pauses_after_the_last_old_worker_until_a_rollback(cluster, versions):
    old = await start(cluster, application("billing", "kept", version=versions[0]))
    new = await start(cluster, application("kept", version=versions[1]))
    await cluster.advance(minutes=15)
    assert await active(cluster) == ["billing", "kept"]
    await old.stop()
    await cluster.advance(minutes=30)
    assert await active(cluster) == ["kept"]
    await deploy(cluster, new, application("billing", "kept", version=versions[0]))
    assert await active(cluster) == ["billing", "kept"]
    assert (await cluster.client.schedules.get("billing")).started == 1
    await cluster.advance(minutes=10)
    assert (await cluster.client.schedules.get("billing")).started == 2


async def test_only_connected_workers_cause_a_pause_and_doctor_reports_it(cluster):
    await (await start(cluster, application("billing"))).stop()
    await cluster.advance(minutes=15)
    assert await active(cluster) == ["billing"]
    await (await start(cluster, application(tasks=("mail", "other")))).stop()
    assert await active(cluster) == []
    client = cluster.client
    evidence = Evidence(await client.cluster.status(), 0, schedules=await client.schedules.list())
    finding = next(iter(CHECKS["undeclared"](evidence)))
    assert finding.message == "schedule 'billing' is paused, because it is no longer declared"
    assert await unowned_data(cluster.client) == []


async def test_a_rollback_ends_no_pause_of_an_operator(cluster):
    schedules, names = cluster.client.schedules, ("after", "before", "untouched")
    workers = await start(cluster, application(*names))
    await schedules.pause("before")
    workers = await deploy(cluster, workers, application())
    await schedules.pause("after")
    await deploy(cluster, workers, application(*names))
    assert await active(cluster) == ["untouched"]


async def test_what_an_operator_has_stored_or_resumed_continues(cluster):
    schedules = cluster.client.schedules
    workers = await start(cluster, application("held", "replaced", "resumed"))
    task = (await schedules.get("held")).task
    for name in "manual", "replaced":
        await schedules.put(name, every_ms=minutes(10), task=task)
    await schedules.pause("held")
    workers = await deploy(cluster, workers, application())
    assert await active(cluster) == ["manual", "replaced"]
    await schedules.resume("held")
    await schedules.resume("resumed")
    await deploy(cluster, workers, application(tasks=("charge", "mail", "other")))
    assert await active(cluster) == ["held", "manual", "replaced", "resumed"]


async def test_workers_of_any_queue_of_the_application_count(cluster):
    old = await start(cluster, application("billing"), queues=["mail"])
    new = await start(cluster, application(), queues=["default"])
    assert await active(cluster) == ["billing"]
    await new.stop()
    await deploy(cluster, old, application(), queues=["mail"])
    assert await active(cluster) == []


@pytest.mark.parametrize("other", [{"tasks": ("ship", "pack")}, {"queue": "staging"}])
async def test_another_application_pauses_nothing(cluster, other):
    await deploy(cluster, await start(cluster, application("billing")), application(**other))
    assert await active(cluster) == ["billing"]


async def test_a_schedule_can_move_to_another_application(cluster):
    await start(cluster, application("billing", tasks=("ship",), queue="shop"))
    await deploy(cluster, await start(cluster, application("billing")), application())
    assert await active(cluster) == ["billing"]


async def test_a_program_with_a_part_of_the_application_pauses_nothing(cluster, monkeypatch):
    await (await start(cluster, application("billing"))).stop()
    part = application()

    @part.task()
    async def report() -> int:
        return 7

    assert await asyncio.to_thread(part.run, report) == 7
    monkeypatch.setattr(sys, "argv", ["manage.py", "report"])
    await start(cluster, part)
    assert await active(cluster) == ["billing"]


@pytest.mark.parametrize(("every", "running"), [(10, "billing"), (5, "invoices")])
async def test_after_a_rename_exactly_one_schedule_runs(cluster, monkeypatch, every, running):
    old = await start(cluster, application("billing"))
    monkeypatch.setattr("agentnode.ownership.owners._in_process", set())  # as in a new process
    await deploy(cluster, old, application("invoices", every=every))
    assert await active(cluster) == [running]


async def test_a_restart_during_a_rolling_deploy_loses_no_due_time(cluster):
    await start(cluster, application())
    new = await start(cluster, application("billing"))
    await cluster.advance(minutes=9, seconds=45)
    await new.stop()
    await cluster.advance(seconds=30)
    assert await active(cluster) == []
    await start(cluster, application("billing"))
    assert (await cluster.client.schedules.get("billing")).started == 1


async def test_workers_need_no_right_to_the_schedules_of_a_deployment_job():
    async with checked_cluster(roles=["worker"]) as cluster:
        workers = await start(cluster, application())
        await application("billing").put_schedules()
        workers = await deploy(cluster, workers, application(tasks=("charge", "mail", "other")))
        assert await active(cluster) == ["billing"]
        for names in ["billing"], [], ["billing"]:
            workers = await deploy(cluster, workers, application(*names))
            assert await active(cluster) == names


async def test_what_was_declared_only_below_level_15_continues(monkeypatch):
    found_at(monkeypatch, 14)
    async with checked_cluster() as cluster:
        workers = await start(cluster, application("early", "late"))
        workers = await deploy(cluster, workers, application("late"))
        await cluster.client.cluster.raise_level()
        workers = await deploy(cluster, workers, application("late"))
        await deploy(cluster, workers, application())
        assert await active(cluster) == ["early"]
