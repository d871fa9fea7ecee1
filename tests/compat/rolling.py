"""The steps of a rolling upgrade of a cluster under load."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from importlib.metadata import version
from typing import Protocol

import pytest

from coord.client import Client
from coord.client.transport.errors import FailedPreconditionError
from coord.core.base.levels import HIGHEST_LEVEL
from coord.localcluster import LocalCluster
from tests.support.acknowledged_load import AcknowledgedLoad, losses
from tests.support.doctor import findings_of, has
from tests.support.faults import acknowledged_more, endpoints, equal_digests, lead
from tests.support.mixed_cluster import Churn, MixedCluster
from tests.support.old_build import NEW, Build

Load = tuple[AcknowledgedLoad, Churn]


class Start(Protocol):
    def __call__(
        self, old: Build, snapshots: bool, size: int, **more: int | str
    ) -> MixedCluster: ...


@asynccontextmanager
async def under_load(nodes: MixedCluster) -> AsyncIterator[Load]:
    """Clients work meanwhile; afterwards nothing is lost, and all states are the same."""
    cluster = nodes.cluster
    load = AcknowledgedLoad(endpoints(cluster), submitters=1, workers=1, pause_s=0.25)
    churn = Churn(cluster)
    load.start()
    try:
        yield load, churn
    finally:
        await asyncio.gather(load.stop(), churn.stop())
    assert await losses(endpoints(cluster), load.memory) == []
    await equal_digests(cluster)
    for node_id in cluster.node_ids:
        text = cluster.log_path(node_id).read_text()
        assert "replica_failed" not in text, f"{node_id}: {text[-2_000:]}"
        assert "replica_states_differ" not in text, f"{node_id}: {text[-2_000:]}"


async def works(load: AcknowledgedLoad, churn: Churn) -> None:
    await asyncio.gather(acknowledged_more(load, 2, within_s=60), churn.goes_on(1))


async def raise_refused(cluster: LocalCluster, behind: str, old: Build) -> None:
    """While a member of the old build is there, and it says which."""
    async with Client(endpoints(cluster), name="operator") as client:
        with pytest.raises(
            FailedPreconditionError, match=rf"{behind} supports {old.level}"
        ) as raised:
            await client.cluster.raise_level()
    assert raised.value.reason == "MEMBERS_BEHIND"


async def raised(cluster: LocalCluster, old: Build) -> None:
    """As soon as all members are connected; not by itself before."""
    deadline = asyncio.get_running_loop().time() + 30
    async with Client(endpoints(cluster), name="operator") as client:
        assert (await client.cluster.level()).level == old.level
        while (await client.cluster.level()).level < HIGHEST_LEVEL:
            assert asyncio.get_running_loop().time() < deadline, "a member is not connected"
            with contextlib.suppress(FailedPreconditionError):
                await client.cluster.raise_level()
            await asyncio.sleep(0.05)


async def versions(address: str) -> list[str]:
    """Return the versions of all nodes, as this node reports them."""
    async with Client(address) as client, asyncio.timeout(60):
        while True:
            status = await client.cluster.status()
            if all(member.reachable for member in status.members):
                return [member.version for member in status.members]
            await asyncio.sleep(0.05)


async def roll(
    nodes: MixedCluster,
    old: Build,
    load: Load,
    meanwhile: Callable[[], Awaitable[object]] | None = None,
) -> None:
    """Replace one node after the other. On the way, each build leads the other. `meanwhile` runs
    while the first new node leads the old ones."""
    cluster, release = nodes.cluster, old.version
    found = await findings_of(endpoints(cluster))
    assert has(found, f"ok versions : {release}"), found
    assert not has(found, "skipped clocks"), found
    await asyncio.to_thread(nodes.change, "n1", NEW)
    await lead(cluster, "n1")
    await works(*load)
    assert await versions(cluster.endpoints[0]) == [version("coord-store"), release, release]
    if meanwhile is not None:
        await meanwhile()
    await asyncio.to_thread(nodes.change, "n2", NEW)
    await lead(cluster, "n2")
    await raise_refused(cluster, "n3", old)
    await lead(cluster, "n3")
    await works(*load)
    found = await findings_of(cluster.endpoints[2])
    assert has(found, "warning versions"), found
    assert not has(found, "skipped saturation"), found
    assert not has(found, "skipped clocks"), found
    await asyncio.to_thread(nodes.change, "n3", NEW)


async def roll_back(nodes: MixedCluster, old: Build, load: Load) -> None:
    """Start the release again on one node after the other, and let each of them lead."""
    for node_id in nodes.cluster.node_ids:
        await asyncio.to_thread(nodes.change, node_id, old)
        await lead(nodes.cluster, node_id)
        await works(*load)
    assert await versions(nodes.cluster.endpoints[0]) == [old.version] * 3
