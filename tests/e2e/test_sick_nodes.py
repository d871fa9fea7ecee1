"""Three secured nodes whose leader has a wrong clock, a slow disk or a blocked client port."""

import asyncio
import os
import sys
import time
from dataclasses import replace

import pytest

from coord.client import Client, TaskSpec, UnauthenticatedError
from coord.security.credentials import load_credentials
from tests.support.chaos_clusters import running
from tests.support.doctor import findings_of, has
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.timeout(300)]
DAY_MS = 86_400_000


@pytest.fixture
async def cluster(tmp_path):
    async with running(tmp_path / "c", steered=True, secure=True) as cluster:
        yield cluster


def admin_file(cluster):
    return cluster.directory / "security" / "admin.credentials"


async def doctor(cluster):
    return await findings_of(cluster.endpoints, credentials=str(admin_file(cluster)))


async def until(ask, holds):
    async with asyncio.timeout(90):
        while not holds(found := await ask()):  # noqa: ASYNC110 - other processes change it
            await asyncio.sleep(0.1)
    return found


async def until_logged(cluster, node, event, times=1):
    await eventually(lambda: cluster.log_path(node).read_text().count(event) >= times, what=event)


async def test_a_wrong_clock_destroys_nothing(cluster):
    async def use(token):
        credentials = replace(load_credentials(admin_file(cluster)), token=token.text)
        async with Client(cluster.endpoints, credentials=credentials) as client:
            await client.kv.put("used", "1")

    async def schedule_keeps_time():
        before = (await admin.schedules.get("tick")).started
        found = await until(lambda: admin.schedules.get("tick"), lambda s: s.started > before + 1)
        assert abs(found.last_due_unix_ms - time.time() * 1000) < DAY_MS

    async with cluster.client("test", use_session=False, timeout_ms=60_000) as admin:
        sick = await until(cluster.leader, bool)
        month = await admin.auth.create_token(ttl_ms=30 * DAY_MS)
        task = await admin.tasks.submit("q", b"")
        await admin.tasks.cancel(task.task_id)
        await admin.schedules.put("tick", every_ms=1_000, task=TaskSpec(queue="ticks"))

        await cluster.hardware.set(sick, wall_ahead_ms=40 * DAY_MS)
        await schedule_keeps_time()
        await use(month)
        findings = await doctor(cluster)
        assert has(findings, f"warning alarms {sick}: CLOCK_WRONG"), findings
        assert has(findings, f"problem clocks {sick}: its clock is "), findings

        # It starts with that clock, and at first has no peer to compare it with.
        await cluster.stop(*cluster.node_ids)
        await cluster.start(sick)
        await until_logged(cluster, sick, "node.serving", 2)
        await asyncio.sleep(2)  # two rounds of pruning
        others = [one for one in cluster.node_ids if one != sick]
        await cluster.pause(sick)  # or it could be elected before both have reported their time
        for one in others:
            await cluster.start(one)
        await schedule_keeps_time()
        cluster.resume(sick)
        await until_logged(cluster, sick, "clock_wrong", 2)
        await until(admin.cluster.status, lambda s: all(one.reachable for one in s.members))
        await admin.cluster.transfer_leader(sick)

        brief = await admin.auth.create_token(ttl_ms=1_000)
        await cluster.hardware.set(sick, wall_ahead_ms=-40 * DAY_MS)
        await schedule_keeps_time()
        await until(admin.auth.list_tokens, lambda found: brief.id not in [t.id for t in found])
        with pytest.raises(UnauthenticatedError):
            await use(brief)

        await cluster.hardware.set(sick, wall_ahead_ms=0)
        await use(month)
        history = await admin.history.status()
        assert (history.node_id, history.gaps) == (sick, ())
        assert [run.id for run in (await admin.history.list(queue="q")).runs] == [task.task_id]
        assert has(await doctor(cluster), "ok alarms")


@pytest.mark.parametrize(
    "runs", [200, pytest.param(1_000, marks=[pytest.mark.long, pytest.mark.gate])]
)
async def test_runs_in_flight_pay_once_through_one_fault_after_another(cluster, tmp_path, runs):
    (ledger := tmp_path / "ledger").touch()
    access = {"COORD_ENDPOINTS": cluster.endpoints, "COORD_CREDENTIALS": str(admin_file(cluster))}
    program = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "tests.support.held_payments", ledger, str(runs)),
        stdin=asyncio.subprocess.PIPE,
        env=os.environ | access,
    )
    try:
        await eventually(lambda: len(ledger.read_text().split()) >= runs, 120)
        slow = await until(cluster.leader, bool)
        await cluster.hardware.set(slow, sync_delay_ms=400, wall_ahead_ms=40 * DAY_MS)
        await until_logged(cluster, slow, "DISK_SLOW")
        blocked = await until(cluster.leader, lambda one: one not in (None, slow))
        await cluster.network.block_client_port(blocked)
        await until_logged(cluster, blocked, "client_port_unreachable")
        await until(cluster.leader, lambda one: one not in (None, blocked, slow))

        findings = await doctor(cluster)
        (finding,) = [one for one in findings if one.startswith(f"problem quorum {blocked}")]
        assert f"cannot connect to its client address {cluster.address(blocked)}" in finding

        program.stdin.close()
        assert await program.wait() == 0
    finally:
        if program.returncode is None:
            program.kill()
            await program.wait()
    assert sorted(map(int, ledger.read_text().split())) == list(range(runs))

    await cluster.hardware.heal()
    await cluster.network.unblock_client_port(blocked)
    async with cluster.client("test") as client:

        async def members():
            await client.kv.put("k", "v")
            return (await client.cluster.status()).members

        await until(members, lambda found: all(one.reachable and not one.alarms for one in found))
