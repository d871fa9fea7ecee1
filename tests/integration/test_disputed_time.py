"""After an outage, two of three nodes start with clocks that disagree."""

import time
from contextlib import asynccontextmanager

import pytest

from coord.client import Client, Credentials, Stale, TaskSpec, TaskState, UnauthenticatedError
from coord.core.auth.queries import get_token
from coord.core.schedules.state import schedule_tables
from coord.node.node import Hardware, Node
from tests.support.secure_nodes import SecureCluster, secure_cluster
from tests.support.secured import ADMIN
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow]
HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
STEADY = {"election_timeout_ms": 1_500}  # the chosen leader must stay on a busy machine
PASSWORD = "a long enough password"


def now_ms():
    return time.time_ns() // 10**6


def state_of(cluster, name="n1"):
    return cluster.nodes[name].server.state_machine.state


async def boot(cluster: SecureCluster, **ahead_ms):
    for name, by_ms in ahead_ms.items():
        clock = Hardware(wall_ns=lambda by_ms=by_ms: time.time_ns() + by_ms * 10**6)
        node = Node(cluster.config(name), clock)
        await node.start()
        cluster.nodes[name] = node
    await cluster.wait_for_leader()


def client_of(cluster, token=ADMIN, *names):
    endpoints = [cluster.nodes[name].config.listen for name in names] or cluster.endpoints
    credentials = Credentials(token.text, cluster.certificates.authority.pem)
    return Client(endpoints, credentials=credentials, use_session=False, timeout_ms=60_000)


@asynccontextmanager
async def led_by(cluster, name):
    """Yield the administrator's client once that node has written an entry as leader."""
    async with client_of(cluster) as admin:
        if await cluster.wait_for_leader() != name:
            await admin.cluster.transfer_leader(name)
        await eventually(lambda: cluster.leader() == name)
        revision = await admin.kv.put("leader", name)
        await eventually(
            lambda: all(state_of(cluster, n).revision >= revision for n in cluster.nodes)
        )
        yield admin


async def accepted(cluster, token):
    """Return whether each node accepts the token for a read from its own state."""
    found = []
    for name in cluster.nodes:
        async with client_of(cluster, token, name) as client:
            try:
                await client.kv.get("leader", stale=Stale())
                found.append(True)
            except UnauthenticatedError:
                found.append(False)
    return found


def is_stored(cluster, token):
    return get_token(state_of(cluster), token.id) is not None


def handled_ms(cluster):
    """Return how far ahead of this machine's time the only schedule has fired."""
    (schedule,) = schedule_tables(state_of(cluster)).schedules.values()
    return schedule.after_ms - now_ms()


async def test_a_leader_that_is_ahead_refuses_tokens_but_ends_nothing(tmp_path):
    async with secure_cluster(tmp_path, **STEADY) as cluster:
        async with client_of(cluster) as admin:
            await admin.auth.put_user("ann", ["admin@*"], password=PASSWORD)
            month = await admin.auth.create_token(ttl_ms=30 * DAY_MS)
            year = await admin.auth.create_token(ttl_ms=365 * DAY_MS)
            later = await admin.tasks.submit("q", b"", not_before_unix_ms=now_ms() + 20 * DAY_MS)
            await admin.schedules.put("hourly", every_ms=HOUR_MS, task=TaskSpec(queue="ticks"))
            old_login = await admin.auth.login("ann", PASSWORD, ttl_ms=10 * DAY_MS)
        await cluster.stop_all()

        await boot(cluster, n1=40 * DAY_MS, n2=DAY_MS)  # the outage has lasted for a day
        async with led_by(cluster, "n1") as admin:
            assert await accepted(cluster, month) == [False, False]
            assert await accepted(cluster, old_login) == [False, False]
            assert await accepted(cluster, year) == [True, True]
            assert await accepted(cluster, await admin.auth.login("ann", PASSWORD)) == [True, True]
            assert (await admin.tasks.get(later.task_id)).state is TaskState.SCHEDULED
            await eventually(lambda: handled_ms(cluster) > DAY_MS - 2 * HOUR_MS)
            assert handled_ms(cluster) <= DAY_MS
        async with led_by(cluster, "n2"):
            assert await accepted(cluster, month) == [True, True]
            assert await accepted(cluster, old_login) == [True, True]


async def test_a_clock_that_is_behind_delays_the_end_of_a_token_until_a_majority_agrees(tmp_path):
    async with secure_cluster(tmp_path, **STEADY) as cluster:
        async with client_of(cluster) as admin:
            began_ms, hour = now_ms(), await admin.auth.create_token(ttl_ms=HOUR_MS)
        await cluster.stop_all()

        await boot(cluster, n1=DAY_MS, n2=-40 * DAY_MS)
        async with led_by(cluster, "n2"):
            assert began_ms <= state_of(cluster, "n2").wall_ms <= now_ms()
        async with led_by(cluster, "n1"):
            assert await accepted(cluster, hour) == [False, False]
        assert is_stored(cluster, hour)

        await boot(cluster, n3=DAY_MS)
        await eventually(lambda: not is_stored(cluster, hour))
        await cluster.stop_all()

        await boot(cluster, n1=0, n2=0)
        async with led_by(cluster, "n1"):
            assert await accepted(cluster, hour) == [False, False]
