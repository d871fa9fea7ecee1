"""Nodes in network namespaces: what is cut is cut, one direction at a time; what is slow is slow;
everything heals, and no namespace is left."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import socket
import sys
import time
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from chaos.testbed.cluster import ClusterUnderTest
from chaos.testbed.netns import NamespaceNetwork
from chaos.testbed.proxy import CLEAR, Mode
from chaos.testbed.socket_owner import CLIENTS
from coord.client import Client, CoordError
from tests.support.chaos_clusters import make, running, writes

pytestmark = [
    pytest.mark.integration,
    pytest.mark.slow,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(bool(NamespaceNetwork.why_not()), reason=NamespaceNetwork.why_not()),
]
SILENCE_S = 0.3  # how long to wait for something that must not arrive


def namespaces() -> set[str]:
    return {path.name for path in Path("/run/netns").iterdir()}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def shared(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[ClusterUnderTest]:
    directory = tmp_path_factory.mktemp("netns") / "cluster"
    async with running(directory, network="netns") as cluster:
        yield cluster
    assert not namespaces() & {command[-1] for command in cluster.network.remover()}


@pytest_asyncio.fixture(loop_scope="module")
async def cluster(shared: ClusterUnderTest) -> AsyncIterator[ClusterUnderTest]:
    """Works before and after; every link is whole."""
    shared.links.clear()
    assert await writes(shared)
    yield shared
    assert all(link.condition == CLEAR for link in shared.links.all())
    assert await writes(shared)


async def reaches(
    cluster: ClusterUnderTest, source: str, target: str, within_s: float = 60
) -> bool:
    """Whether one node can open a connection to another, which takes packets in both directions."""
    host, _, port = cluster.address(target).partition(":")
    command = ["timeout", str(within_s), "bash", "-c", f"exec 3<>/dev/tcp/{host}/{port}"]
    process = await asyncio.create_subprocess_exec(*cluster.network.command(source, command))
    return await process.wait() == 0


async def assert_apart(cluster: ClusterUnderTest, *pairs: tuple[str, str]) -> None:
    """Assert that these pairs of nodes cannot connect in either direction, and all others can."""
    ways = list(itertools.permutations(cluster.node_ids, 2))
    expected = [way not in pairs and way[::-1] not in pairs for way in ways]
    found = await asyncio.gather(
        *(
            reaches(cluster, *way, within_s=60 if connects else SILENCE_S)
            for way, connects in zip(ways, expected, strict=True)
        )
    )
    assert found == expected, ways


async def test_a_cut_in_one_direction_prevents_connections_in_both(
    cluster: ClusterUnderTest,
) -> None:
    cluster.links.update("n1", "n2", mode=Mode.DROP)
    await assert_apart(cluster, ("n1", "n2"))
    cluster.links.clear()
    await assert_apart(cluster)


@pytest.mark.parametrize(("variant", "links"), [("halves", 4), ("one-way", 2), ("bridge", 2)])
async def test_a_partition_keeps_nodes_apart(
    cluster: ClusterUnderTest, variant: str, links: int
) -> None:
    partition = make("partition", variant, cluster)
    await partition.begin()
    cut = [(one.source, one.target) for one in cluster.links.all() if one.condition != CLEAR]
    assert len(cut) == links
    await assert_apart(cluster, *cut)
    await partition.end()
    await assert_apart(cluster)


async def test_an_isolated_leader_is_replaced_and_still_seen_by_the_harness(
    cluster: ClusterUnderTest,
) -> None:
    before = await cluster.leader()
    isolate = make("partition", "isolate-leader", cluster)
    await isolate.begin()
    deadline = time.monotonic() + 60
    while await cluster.leader() in {before, None}:
        assert time.monotonic() < deadline
    assert await writes(cluster)
    while set(await cluster.roles()) != set(cluster.node_ids):
        assert time.monotonic() < deadline
    await isolate.end()


async def test_clients_can_be_cut_off(cluster: ClusterUnderTest) -> None:
    for node_id in cluster.node_ids:
        cluster.links.update(CLIENTS, node_id, mode=Mode.DROP)
    assert not await writes(cluster, 300)
    assert await cluster.roles(), "the harness still sees the nodes"
    cluster.links.clear()


async def test_a_blocked_client_port_spares_replication(cluster: ClusterUnderTest) -> None:
    async with cluster.client("connected", use_session=False, timeout_ms=60_000) as client:
        await client.kv.put("k", b"v")
        await make("client-port", "all", cluster).begin()
        with pytest.raises(CoordError):
            await client.kv.put("blocked", b"v", timeout_ms=300)
        assert not await reaches(cluster, "n1", "n2", SILENCE_S)
        direct = [cluster.network.direct_address(node_id) for node_id in cluster.node_ids]
        async with Client(direct, use_session=False, timeout_ms=60_000) as harness:
            assert await harness.kv.get("blocked") is None  # a linearizable read needs a majority
        await cluster.heal()
    await assert_apart(cluster)


async def rate_limits(cluster: ClusterUnderTest, node_id: str) -> str:
    """The kernel's traffic classes for what the node sends."""
    command = cluster.network.command(node_id, ["tc", "class", "show", "dev", "eth0"])
    process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
    printed, _ = await process.communicate()
    assert process.returncode == 0
    return printed.decode()


async def test_bandwidth_is_limited(cluster: ClusterUnderTest) -> None:
    slow = make("bandwidth", "all", cluster, 100_000)
    await slow.begin()
    for node_id in cluster.node_ids:
        assert "rate 800Kbit" in await rate_limits(cluster, node_id)
    async with Client(cluster.endpoints, use_session=False, timeout_ms=60_000) as client:
        await client.kv.get("found the leader")
        started = time.monotonic()
        await client.kv.put("large", b"x" * 30_000)
        assert time.monotonic() - started > 0.25
    await slow.end()
    for node_id in cluster.node_ids:
        assert "htb" not in await rate_limits(cluster, node_id)


async def test_connections_are_reset(cluster: ClusterUnderTest) -> None:
    _, writer = await asyncio.open_connection(*cluster.address("n1").split(":"))
    with pytest.raises(ConnectionResetError):  # noqa: PT012 - it may take a moment to arrive
        cluster.links.between(CLIENTS, "n1").reset()
        while True:
            writer.write(b"x")
            await writer.drain()
            await asyncio.sleep(0.01)
    writer.close()


HOLDS_PACKETS = pytest.mark.skipif(
    not NamespaceNetwork.why_not() and "delay" in NamespaceNetwork.lacks(),
    reason="this machine has neither netem nor TAP devices",
)
ECHO = """
import socket, sys
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as echo:
    echo.bind((sys.argv[1], 0))
    print(echo.getsockname()[1], flush=True)
    while True:
        data, back = echo.recvfrom(100)
        echo.sendto(data, back)
"""


async def pings_ms(
    cluster: ClusterUnderTest, target: str, count: int, certain: int | None = None
) -> list[float]:
    """Return the round-trip times of the datagrams that come back from a node. Wait patiently for
    the first `certain` of them (default: all), and only briefly for the rest."""
    certain = count if certain is None else certain
    address = cluster.address(target).partition(":")[0]
    echo = await asyncio.create_subprocess_exec(
        *cluster.network.command(target, [sys.executable, "-c", ECHO, address]),
        stdout=asyncio.subprocess.PIPE,
    )
    assert echo.stdout is not None
    port = int(await echo.stdout.readline())
    loop, took_ms = asyncio.get_running_loop(), []
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as ping:
        ping.setblocking(False)
        for n in range(count):
            await loop.sock_sendto(ping, f"{n} {time.monotonic()}".encode(), (address, port))
        with contextlib.suppress(TimeoutError):
            while len(took_ms) < count:
                async with asyncio.timeout(60 if len(took_ms) < certain else SILENCE_S):
                    _, sent_s = (await loop.sock_recv(ping, 100)).split()
                took_ms.append((time.monotonic() - float(sent_s)) * 1_000)
    echo.kill()
    await echo.wait()
    return took_ms


@HOLDS_PACKETS
async def test_packets_are_delayed_in_the_direction_that_is_slow(
    cluster: ClusterUnderTest,
) -> None:
    for source, target in ((CLIENTS, "n1"), ("n1", CLIENTS)):
        cluster.links.update(source, target, delay_ms=150, jitter_ms=50)
        took_ms = await pings_ms(cluster, "n1", 20)
        assert (len(took_ms), min(took_ms) >= 150) == (20, True), (source, target)
        cluster.links.update(source, target, delay_ms=200_000)  # longer than any wait here
        assert await pings_ms(cluster, "n1", 5, certain=0) == []
        assert len(await pings_ms(cluster, "n2", 20)) == 20, "other links are not delayed"
        cluster.links.clear()
    assert len(await pings_ms(cluster, "n1", 20)) == 20

    slow = make("delay", "all", cluster, (50, 100))
    await slow.begin()
    started = time.monotonic()
    assert await writes(cluster)
    assert time.monotonic() - started > 0.1
    await slow.end()


@HOLDS_PACKETS
async def test_packets_are_lost_and_the_cluster_goes_on(cluster: ClusterUnderTest) -> None:
    for source, target in ((CLIENTS, "n1"), ("n1", CLIENTS)):
        cluster.links.update(source, target, loss_permille=500)
        assert 60 < len(await pings_ms(cluster, "n1", 200, certain=61)) < 140
        assert len(await pings_ms(cluster, "n2", 200)) == 200
        cluster.links.clear()
    assert len(await pings_ms(cluster, "n1", 200)) == 200

    lossy = make("loss", "all", cluster, 50)
    await lossy.begin()
    assert await writes(cluster)
    await lossy.end()


@HOLDS_PACKETS
async def test_a_slow_link_between_nodes_can_also_be_cut(cluster: ClusterUnderTest) -> None:
    cluster.links.update("n1", "n2", delay_ms=150)
    started = time.monotonic()
    assert await reaches(cluster, "n1", "n2")
    assert time.monotonic() - started > 0.15
    cluster.links.update("n1", "n2", mode=Mode.DROP)
    assert not await reaches(cluster, "n1", "n2", SILENCE_S)
    cluster.links.clear()
    assert await reaches(cluster, "n1", "n2")
