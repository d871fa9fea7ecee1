"""Erasing a namespace leaves nothing of it in the state."""

from __future__ import annotations

import asyncio
from functools import partial

import pytest

from coord.client import Client, Credentials, LimitBudget
from coord.core.base.levels import WHOLE_ERASURE_LEVEL
from coord.core.snapshot import StateView
from coord.testing import LocalCluster
from coord.testing import cluster as local
from tests.ageing import application
from tests.ageing.activities import ACTIVITIES
from tests.support import people
from tests.support.deployments import checked_cluster, release
from tests.support.history import ids
from tests.support.pages import Shell
from tests.support.rpc import local_node

NAMESPACE, MARKER = "acme", "annika"
OUTSIDE = ("users_and_tokens", "clients_and_namespaces", "keys_and_watches")
OF_THE_CLUSTER = {
    *("meta", "settings", "kv_meta", "kv_lease_meta", "history_settings", "history_erasures"),
    *("schedule_totals", "budget_sweeps"),
    "kv_leases",  # they have no namespace, and expire
}


def tables_with(cluster: LocalCluster, text: str) -> set[str]:
    view, found = StateView(cluster._server.state_machine.state), set()
    while (rows := view.next_rows(1_000)) is not None:
        found |= {table for table, row in rows if text in repr(row).lower()}
    return found


async def store_everything(cluster: LocalCluster, client: Client) -> None:
    used = [one for name, one in ACTIVITIES.items() if name not in OUTSIDE]
    async with cluster.work(application.agent, slots=32):
        await asyncio.gather(*(one(client, f"{MARKER}-{at}") for at, one in enumerate(used)))
    async with cluster.work(people.agent):
        await people.spread(client, MARKER, keys_under=f"{NAMESPACE}/")
    async with cluster.work(release(MARKER).agent):
        await cluster.advance(seconds=1)
        await client.deployments.set(MARKER)
    await client.deployments.retire("0123456789abcdef")
    await client.blobs.put("coord/releases/0123456789abcdef", MARKER.encode())
    await client.history.set_queue(MARKER, enabled=False)
    await client.history.set_cost_label(MARKER)
    await client.history.erase(f"{MARKER}-1", kind="workflow")
    await client.queues.configure(
        MARKER, events_topic=MARKER, weights={MARKER: 2}, retries_per_minute=1
    )
    await client.limits.set(MARKER, budget=LimitBudget(1), by=MARKER)
    await client.limits.set_key_budget(MARKER, MARKER, 2)
    await client.workflows.start(people.outer, MARKER, workflow_id=f"{MARKER}-unfinished")
    await client.tasks.submit(MARKER, MARKER.encode(), fairness_key=MARKER, limits={MARKER: 1})
    await client.locks.acquire(MARKER, ttl_ms=3_600_000)
    await client.semaphores.acquire(f"{MARKER}-permit", 2)
    lease = await client.leases.grant(3_600_000)
    await client.kv.put(f"{NAMESPACE}/langgraph/{MARKER}", MARKER, lease=lease.id)


@pytest.mark.slow
@pytest.mark.parametrize("minutes", [0, 11])
async def test_nothing_is_left(monkeypatch: pytest.MonkeyPatch, minutes: int) -> None:
    monkeypatch.setattr(local, "Credentials", partial(Credentials, namespace=NAMESPACE))
    monkeypatch.setenv("COORD_NAMESPACE", NAMESPACE)
    async with checked_cluster() as cluster:
        await store_everything(cluster, cluster.client)
        await cluster.advance(minutes=minutes, seconds=1)
        assert len(tables_with(cluster, MARKER)) > 30
        shell = Shell(cluster.client.endpoints)
        await shell.run(f"coord erase --namespace {NAMESPACE} --all --yes --wait")
        assert tables_with(cluster, MARKER) == set()
        assert tables_with(cluster, NAMESPACE) == {"history_erasures"}
        assert tables_with(cluster, "") <= OF_THE_CLUSTER
        assert await ids(cluster.client) == []


async def test_a_connected_client_does_not_keep_the_erasure_going() -> None:
    async with checked_cluster() as cluster, Client(namespace=NAMESPACE) as client:
        held = await cluster.client.locks.acquire("other")
        lost = await client.locks.acquire(MARKER)
        client.on_session_lost(lambda _: asyncio.ensure_future(client.open_session()))
        await Shell(client.endpoints).run(f"coord erase --namespace {NAMESPACE} --all --yes")
        await cluster.advance(seconds=30)
        assert (lost.lost.is_set(), held.lost.is_set()) == (True, False)


async def test_before_the_raise_the_command_lists_what_stays() -> None:
    async with (
        local_node(level=WHOLE_ERASURE_LEVEL - 1) as node,
        Client(node.address, namespace=NAMESPACE) as client,
    ):
        await client.kv.put(f"{NAMESPACE}/k", MARKER)
        printed = await Shell([node.address]).run(f"coord erase --namespace {NAMESPACE} --all -y")
        assert "erased 1 key prefix" in printed
        assert "until you raise the cluster's feature level" in printed
