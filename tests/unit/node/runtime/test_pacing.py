"""Entries are spaced out for many clients, and for them only."""

from __future__ import annotations

import asyncio
import random
from statistics import mean

import pytest

from coord.core.base.request import RequestId
from coord.node.runtime import pacing
from coord.replication.port import NotLeaderError
from tests.support.virtual_time import now_s, on_virtual_time
from tests.unit.node.runtime.test_proposer import make

pytestmark = on_virtual_time

COMMIT_S = 0.002


class Leader:
    """A proposer whose entries take `commit_s`."""

    def __init__(self, commit_s=COMMIT_S):
        self.proposer, self.log, self._submit = make(pipeline=3)
        propose, loop = self.log.propose, asyncio.get_running_loop()

        def commit_later(data):
            loop.call_later(commit_s, self.log.apply, len(self.log.entries))
            return propose(data)

        self.log.propose = commit_later

    async def write(self, session):
        """Return the time that a write takes."""
        began = now_s()
        await self._submit(session, request_id=RequestId(session, 1, 0))
        return now_s() - began

    async def serve_crowd(self, clients=64, rounds=8):
        """Return the latencies of clients that each work for 50 ms on average between writes."""
        source, latencies = random.Random(1), []

        async def client(session):
            for _ in range(rounds):
                await asyncio.sleep(source.uniform(0, 0.1))
                latencies.append(await self.write(session))

        await asyncio.gather(*map(client, range(1, clients + 1)))
        return latencies


async def test_many_clients_share_entries():
    leader = Leader()
    await leader.serve_crowd()
    leader.log.entries.clear()
    latencies = await leader.serve_crowd()
    assert len(latencies) / len(leader.log.entries) > 6
    assert max(latencies) < 6.5 * COMMIT_S


async def test_pacing_costs_little_on_a_slow_network(monkeypatch):
    paced = mean(await Leader(commit_s=0.06).serve_crowd(rounds=16))
    monkeypatch.setattr(pacing, "MIN_CLIENTS", 1_000)
    assert paced < 1.05 * mean(await Leader(commit_s=0.06).serve_crowd(rounds=16))


async def test_a_client_that_writes_in_a_loop_is_not_slowed_by_a_quiet_crowd():
    leader = Leader()
    crowd = asyncio.ensure_future(leader.serve_crowd(clients=10, rounds=30))
    latencies = [await leader.write(99) for _ in range(2 * pacing.SAMPLE_REQUESTS)]
    await crowd
    assert max(latencies) <= 2.01 * COMMIT_S


async def test_a_lone_writer_waits_at_most_once_after_a_crowd():
    leader = Leader()
    await leader.serve_crowd()
    await asyncio.sleep(1)
    latencies = [await leader.write(99) for _ in range(20)]
    assert latencies[0] == pytest.approx(COMMIT_S)
    assert sum(one > 1.01 * COMMIT_S for one in latencies) <= 1


async def test_a_gap_ends_when_half_of_the_clients_wait_and_keeps_the_order():
    leader = Leader()
    for _ in range(8):
        await asyncio.gather(*map(leader.write, range(1, 33)))
    first = asyncio.ensure_future(leader.write(1))
    await asyncio.sleep(COMMIT_S / 4)
    assert leader.proposer.waiting == 1
    assert max(await asyncio.gather(*map(leader.write, range(2, 17)))) == pytest.approx(COMMIT_S)
    assert first.done()
    assert leader.log.sizes()[-1] == 16


async def test_a_request_in_a_gap_is_refused_when_leadership_ends():
    leader = Leader()
    for _ in range(8):
        await asyncio.gather(*map(leader.write, range(1, 33)))
    waiting = asyncio.ensure_future(leader.write(1))
    await asyncio.sleep(COMMIT_S / 4)
    leader.proposer.fail_waiting(NotLeaderError(None))
    with pytest.raises(NotLeaderError):
        await waiting
    await asyncio.sleep(1)
    assert len(leader.log.entries) == 8
