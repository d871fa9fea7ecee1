"""`coord doctor` finds real nodes that answer for two histories, and only those."""

from __future__ import annotations

import asyncio
from itertools import permutations
from pathlib import Path

import pytest

from coord.client.diagnosis.split_brain import compare_histories
from tests.support.disk_nodes import DiskNodes
from tests.support.doctor import findings_of
from tests.support.ports import free_port
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


async def verdict(endpoints: list[str]) -> str:
    found = await findings_of(",".join(endpoints), timeout_ms=5_000)
    (line,) = [one for one in found if " split-brain " in one]
    return line


async def histories(nodes: DiskNodes) -> int:
    """Run only the comparison. The doctor's other checks wait for seconds for a stopped node."""
    async with nodes.client(use_session=False) as client:
        found = await compare_histories(client, nodes.config().cluster_id, nodes.endpoints(), 2.0)
    return len(found.histories)


async def write(nodes: DiskNodes, count: int, *node_ids: str) -> None:
    async with nodes.client(*node_ids, use_session=False) as client:
        for _ in range(count):
            await client.kv.put("order", b"paid")


def renew_peer_addresses(nodes: DiskNodes, *node_ids: str) -> None:
    """Cut these stopped nodes off from the others, by configuring new peer addresses for all."""
    for node_id, (_, address) in nodes.addresses.items():
        nodes.addresses[node_id] = (f"127.0.0.1:{free_port()}", address)
    for node_id in node_ids:
        nodes.configure(node_id, nodes.ids)


async def found_second_cluster(nodes: DiskNodes) -> None:
    """Let n1 lose its disk, and start alone at a peer address that the others do not know."""
    await nodes.stop("n1")
    nodes.lose_disk("n1")
    renew_peer_addresses(nodes)
    nodes.configure("n1", ["n1"])
    nodes.bootstrap_if_empty("n1")
    await nodes.serving("n1")


async def test_a_second_cluster_is_found_whichever_node_is_asked(tmp_path: Path) -> None:
    async with DiskNodes(tmp_path, 3) as nodes:
        await nodes.serving()
        await write(nodes, 30)
        first, second, third = nodes.endpoints()
        assert (await verdict([first])).startswith("ok split-brain : 3 nodes")

        await found_second_cluster(nodes)
        await write(nodes, 1, "n2", "n3")
        for endpoints in ([second], *permutations([first, third])):
            line = await verdict(list(endpoints))
            assert line.startswith("warning split-brain : these addresses answer for 2 "), line
            assert f"n1 at {first} (revision " in line
            assert f"n2 at {second}, n3 at {third} (revision " in line

        # The original cluster has no leader, but has committed entries that n1 lacks.
        await nodes.stop("n3")
        await eventually(lambda: not nodes.nodes["n2"].server.leadership.leader_id)
        line = await verdict([first, second])
        assert line.startswith("warning"), line
        assert f"n2 at {second} (revision " in line

        # The length of the second history does not hide it.
        await nodes.serving("n3")
        await write(nodes, 60, "n1")
        assert (await verdict([first, second])).startswith("warning")


async def test_elections_rebuilds_and_changes_of_members_raise_no_alarm(tmp_path: Path) -> None:
    async with DiskNodes(tmp_path, 3) as nodes:
        await nodes.serving()
        counts: list[int] = []

        async def watch() -> None:
            while True:
                counts.append(await histories(nodes))

        async def checked() -> None:
            seen = len(counts)
            await eventually(lambda: len(counts) > seen + 1 or watching.done())

        def leaders() -> list[str]:
            known = {one.server.leadership.leader_id for one in nodes.nodes.values()}
            return [one for one in known if one]

        watching = asyncio.create_task(watch())
        try:
            async with nodes.client(use_session=False) as client:
                for _ in range(2):
                    await eventually(leaders)
                    leader = leaders()[0]
                    await nodes.stop(leader)
                    await checked()
                    await nodes.serving(leader)
                await nodes.stop("n3")
                nodes.lose_disk("n3")
                await nodes.serving("n3")
                await checked()

                # n3 misses its removal, and cannot reach the others to hear of it.
                await nodes.stop("n3")
                await client.cluster.remove_member("n3")
                renew_peer_addresses(nodes, "n3")
                await nodes.start("n3")
                await checked()
        finally:
            watching.cancel()
            await asyncio.wait({watching})
        assert watching.cancelled(), watching.exception()
        assert max(counts) == 1


async def test_a_deposed_leader_raises_no_alarm(tmp_path: Path) -> None:
    async with DiskNodes(tmp_path, 3) as nodes:
        # With this timeout, the first leader is slow to notice that it is cut off.
        for file in map(nodes.file, nodes.ids):
            file.write_text(file.read_text().replace("timeout_ms = 200", "timeout_ms = 60000"))
        await nodes.serving()
        deposed = nodes.nodes["n1"].server.leadership.leader_id
        others = [one for one in nodes.ids if one != deposed]
        await nodes.stop(*others)
        renew_peer_addresses(nodes, *others)
        await nodes.serving(*others)
        await write(nodes, 5, *others)

        assert await histories(nodes) == 1
        assert [one.server.leadership.leader_id for one in nodes.nodes.values()].count(deposed) == 1
