"""What the calls that change the members answer while a change is not committed."""

from __future__ import annotations

import asyncio
import contextlib
import json

import pytest

from coord.client import CoordError
from coord.replication.raft.answers import Answers
from tests.support.disk_nodes import DiskNodes
from tests.support.pages import Shell
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


@pytest.fixture
def hanging_disks(monkeypatch):
    """Within this context, followers answer their leader, but acknowledge no entry."""
    on_ack, hangs = Answers._on_ack, []

    def on_ack_or_seen(self, peer_id, message):
        (Answers._on_seen if hangs else on_ack)(self, peer_id, message)

    @contextlib.contextmanager
    def hanging():
        hangs.append(True)
        try:
            yield
        finally:
            hangs.clear()

    monkeypatch.setattr(Answers, "_on_ack", on_ack_or_seen)
    return hanging


async def test_only_a_committed_change_is_reported_as_done(tmp_path, hanging_disks):
    founders = ("n1", "n2", "n3")
    async with DiskNodes(tmp_path, 4) as nodes:
        for node_id in founders:
            nodes.configure(node_id, founders)
        await nodes.serving(*founders)
        peer_address, address = nodes.addresses["n4"]
        async with nodes.client(*founders) as client:
            cluster, shell = client.cluster, Shell(nodes.endpoints(*founders))

            async def pending():
                return {one.id: one.pending for one in await cluster.members() if one.pending}

            async def check(kind, change):
                with hanging_disks():
                    first = asyncio.create_task(change(60_000))
                    await eventually(lambda: is_changing(nodes))
                    assert await pending() == {"n4": kind}
                    with pytest.raises(CoordError):
                        await change(1_000)
                    listed = json.loads(await shell.run("coord member list -o json"))["members"]
                    assert [one["pending"] for one in listed] == ["", "", "", kind]
                    assert (await shell.run("coord member list")).split()[-1] == kind
                    assert not first.done()
                await first
                assert await pending() == {}

            def add(timeout_ms):
                return cluster.add_member("n4", address, peer_address, timeout_ms=timeout_ms)

            await check("add", add)
            assert len(await add(10_000)) == 4
            await nodes.start("n4")
            await eventually(lambda: hears_all(nodes))
            await check("promote", lambda ms: cluster.promote_member("n4", timeout_ms=ms))
            assert not any(one.learner for one in await cluster.promote_member("n4"))
            await cluster.transfer_leader("n1")
            await eventually(lambda: hears_all(nodes))
            await nodes.stop("n4")
            await check("remove", lambda ms: cluster.remove_member("n4", force=True, timeout_ms=ms))


def leaders(nodes):
    replicas = (one.server.replicator._driver.usable() for one in nodes.nodes.values())
    return [one for one in replicas if one.account.while_leading()]


def is_changing(nodes):
    return any(one.electorate.membership.index > one.engine.commit_index for one in leaders(nodes))


def hears_all(nodes):
    """Return whether the leader knows that every other member could vote."""
    return any(
        all(map(one.reconfiguration._could_vote, one.electorate.peers)) for one in leaders(nodes)
    )
