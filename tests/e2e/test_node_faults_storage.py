"""Damaged and foreign data directories under real nodes: what can be repaired is, everything else
refuses to start with one line that says what to do, and the rest of the cluster goes on."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from coord.client import Client
from coord.localcluster import LocalCluster
from tests.support.faults import (
    config_of,
    endpoints,
    equal_digests,
    lead,
    leader_and_followers,
    serve_refused,
    used,
    wait_for_log,
)

pytestmark = pytest.mark.integration


@pytest.fixture
async def client(cluster: LocalCluster) -> AsyncIterator[Client]:
    async with Client(endpoints(cluster), name="faults") as client:
        yield client


async def write_some(client: Client, mark: str, count: int = 10) -> None:
    for number in range(count):
        await client.kv.put(f"{mark}/{number}", b"x" * 200)


async def killed_follower(cluster: LocalCluster, client: Client, mark: str) -> tuple[str, Path]:
    """A follower that holds what was written just now, killed; and its WAL's last segment."""
    await write_some(client, mark)
    await equal_digests(cluster)
    _, (victim, _) = await asyncio.to_thread(leader_and_followers, cluster)
    await asyncio.to_thread(cluster.kill, victim)
    wal = cluster.data_directory(victim) / "journal"
    return victim, sorted(wal.glob("*.wal"))[-1]


def cut(count: int) -> Callable[[bytes], bytes]:
    return lambda data: data[:-count]


TORN: dict[str, Callable[[bytes], bytes]] = {
    "one byte short": cut(1),
    "cut inside a header": cut(230),
    "garbage behind": lambda data: data + bytes(range(256)) * 9,
    "half a record behind": lambda data: data + data[-60:],
}


@pytest.mark.slow
@pytest.mark.parametrize(
    "name",
    [
        "one byte short",
        "half a record behind",
        "cut inside a header",
        "garbage behind",
    ],
)
async def test_a_torn_end_of_the_wal_is_repaired(
    cluster: LocalCluster, client: Client, name: str
) -> None:
    victim, segment = await killed_follower(cluster, client, name)
    whole = used(segment)
    room = segment.stat().st_size - len(whole)
    assert room > 0, "the journal reserves space, which is the harder case"
    segment.write_bytes(TORN[name](whole) + bytes(room))
    # A real crash tears only unacknowledged records. This leader knows better, so replace it.
    _, followers = await asyncio.to_thread(leader_and_followers, cluster)
    await lead(cluster, next(one for one in followers if one != victim))
    await write_some(client, f"{name}, while it was away")
    await asyncio.to_thread(cluster.start, victim)
    await asyncio.to_thread(
        wait_for_log, cluster.log_path(victim), "journal_tail_cut", segment.name
    )
    await equal_digests(cluster)
    assert segment.read_bytes().startswith(whole[:-400])


@pytest.mark.slow
async def test_a_wal_damaged_in_the_middle_is_refused_and_the_advice_works(
    cluster: LocalCluster, client: Client
) -> None:
    victim, segment = await killed_follower(cluster, client, "middle")
    data = bytearray(segment.read_bytes())
    place = data.index(b"middle/0")
    data[place] ^= 0x40
    segment.write_bytes(data)
    line = await asyncio.to_thread(serve_refused, config_of(cluster, victim))
    assert f"node {victim} cannot start: storage is damaged: {segment} at byte " in line
    offset = int(line.split(" at byte ")[1].split(":")[0])
    assert 0 < offset <= place < offset + 1_000, line
    assert "What to do: " in line
    assert "move its data directory away" in line
    assert segment.read_bytes() == bytes(data), "what is damaged is not touched"
    await write_some(client, "the other two go on")

    directory = cluster.data_directory(victim)
    shutil.rmtree(directory)
    await asyncio.to_thread(cluster.start, victim)
    await equal_digests(cluster)


@pytest.mark.slow
def test_two_nodes_never_share_a_data_directory(cluster: LocalCluster) -> None:
    pids = cluster.pids
    line = serve_refused(config_of(cluster, "n1"))
    assert f"{cluster.data_directory('n1')} is in use by another running node" in line
    cluster.wait_ready()
    assert cluster.pids == pids


@pytest.mark.slow
async def test_a_directory_without_vote_or_identity_or_of_another_node_is_refused(
    cluster: LocalCluster, client: Client, tmp_path: Path
) -> None:
    victim, _ = await killed_follower(cluster, client, "refused")
    directory, config = cluster.data_directory(victim), config_of(cluster, victim)
    before = sorted(directory.iterdir())

    vote = directory / "vote"
    for content in (None, vote.read_bytes().replace(b"term", b"turn")):
        with replaced(vote, content):
            line = await asyncio.to_thread(serve_refused, config)
        assert f"cannot start: storage is damaged: {vote}" in line
        assert "What to do: " in line

    with replaced(directory / "IDENTITY", None):
        line = await asyncio.to_thread(serve_refused, config)
    assert f"{directory / 'IDENTITY'}: the identity file is missing" in line

    text = config.read_text()
    other_node = next(node_id for node_id in cluster.node_ids if node_id != victim)
    cluster_id = text.split('cluster_id = "')[1].split('"')[0]
    wrong = {
        f"belongs to cluster '{cluster_id}'": (f'cluster_id = "{cluster_id}"', 'cluster_id = "b"'),
        f"belongs to node '{victim}'": (f'node_id = "{victim}"', f'node_id = "{other_node}"'),
    }
    for words, (old, new) in wrong.items():
        (tmp_path / "node.toml").write_text(text.replace(old, new, 1))
        line = await asyncio.to_thread(serve_refused, tmp_path / "node.toml")
        assert words in line
        assert str(directory) in line
        assert "or use an empty directory" in line

    assert sorted(directory.iterdir()) == before
    await write_some(client, "the other two continue")
    await asyncio.to_thread(cluster.start, victim)
    await equal_digests(cluster)


@contextmanager
def replaced(path: Path, content: bytes | None) -> Iterator[None]:
    """Give a file other content for a while. None removes it."""
    kept = path.read_bytes()
    if content is None:
        path.unlink()
    else:
        path.write_bytes(content)
    yield
    path.write_bytes(kept)
