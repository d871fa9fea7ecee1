"""The commit delay: what it counts, and that it shows a saturated leader."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest

from coord.client import Client
from coord.common.histogram import Histogram
from coord.node.runtime.commit_delays import RECENT_S, CommitDelays
from coord.node.runtime.proposer import Proposer
from coord.replication.port import BusyError
from tests.support.doctor import findings_of, has
from tests.support.rpc import local_node
from tests.support.virtual_time import on_virtual_time
from tests.unit.node.runtime.test_proposer import make, turn


@pytest.fixture
async def spend(virtual_time: None) -> Callable[[float], None]:
    """Return a function that uses up time without yielding to the event loop, as CPU work does."""
    clock = asyncio.get_running_loop().time.__self__

    def spend(seconds: float) -> None:
        clock._now_s += seconds

    return spend


@on_virtual_time
async def test_writes_count_with_the_wait_of_the_oldest_in_their_entry() -> None:
    proposer, replicator, submit = make()
    submit()
    await asyncio.sleep(1)
    submit()  # waits for the pipeline
    await asyncio.sleep(2)
    submit(is_renewal=True)  # is first in their entry
    replicator.apply(0)
    await asyncio.sleep(4)
    replicator.apply(1)
    await turn()
    total = proposer.commit_delays.total
    assert (sum(total.counts), total.sum_s) == (3, pytest.approx(3 + 2 * 6))


@on_virtual_time
@pytest.mark.parametrize(("blocked_s", "delay_s"), [(0, 0.25), (3, 2.25)])
async def test_a_hold_does_not_count_but_its_late_end_does(spend, blocked_s, delay_s) -> None:
    proposer, replicator, submit = make()
    done = submit(hold_ms=1_000)
    spend(blocked_s)
    await asyncio.sleep(0 if blocked_s else 1)
    await asyncio.sleep(0.25)
    replicator.apply(0)
    await done
    assert proposer.commit_delays.total.sum_s == pytest.approx(delay_s)


@on_virtual_time
async def test_the_wait_for_busy_replication_counts_from_each_arrival() -> None:
    proposer, replicator, submit = make(max_entry_requests=1, pipeline=2)
    replicator.refuse_with = BusyError(1_000)
    submit()
    await asyncio.sleep(0.5)
    replicator.refuse_with = None
    submit()
    await asyncio.sleep(1.5)
    replicator.apply(0)
    replicator.apply(1)
    await turn()
    assert proposer.commit_delays.total.sum_s == pytest.approx(2 + 1.5)


@on_virtual_time
async def test_empty_and_failed_entries_do_not_count() -> None:
    proposer, replicator, submit = make(pipeline=2)
    proposer.propose_empty()
    await turn()
    failed = submit()
    await turn()
    replicator.apply(0)
    replicator.entries[1][1].cancel()
    await asyncio.gather(failed, return_exceptions=True)
    assert sum(proposer.commit_delays.total.counts) == 0


def test_recent_delays_expire_and_the_total_keeps_them() -> None:
    now = 0.0
    delays = CommitDelays(lambda: now)
    for now in range(1_000):
        delays.applied(now - (5 if now < 600 else 0.001), 2)
    assert sum(delays.recent().counts) == 2 * RECENT_S
    assert delays.recent().quantile_s(0.9) < 0.01
    now += RECENT_S
    assert (sum(delays.recent().counts), sum(delays.total.counts)) == (0, 2_000)


@pytest.mark.parametrize(
    ("fast", "slow", "p90_s"), [(0, 0, 0), (90, 10, 0.1), (80, 20, 0.175), (100, 0, 0.095)]
)
def test_the_quantile_is_interpolated_like_that_of_prometheus(fast, slow, p90_s) -> None:
    delays = Histogram()
    delays.observe(0.07, fast)
    delays.observe(0.2, slow)
    assert delays.quantile_s(0.9) == pytest.approx(p90_s)
    delays.observe(60, 1_000)
    assert delays.quantile_s(0.9) == 10, "the highest bound"


@pytest.mark.slow
@on_virtual_time
@pytest.mark.parametrize(("load", "verdict"), [(0.5, "ok"), (1.5, "warning")])
async def test_the_doctor_sees_a_leader_whose_event_loop_is_saturated(
    spend, monkeypatch: pytest.MonkeyPatch, load: float, verdict: str
) -> None:
    """All of the leader's time goes into handling requests before the proposer sees them, and
    replication takes none. Writes arrive at a fixed rate, `load` times what it can handle."""
    cost_s, submit = 0.01, Proposer.submit

    def after_work(*args, **options):
        spend(cost_s)
        return submit(*args, **options)

    async with local_node() as node, Client(node.address) as client:
        await client.kv.put("warm", "up")
        assert has(await findings_of(node.address), "ok saturation : n1 is idle or newly elected")
        monkeypatch.setattr(Proposer, "submit", after_work)
        loop, writes = asyncio.get_running_loop(), []
        for number in range(200):
            loop.call_later(
                number * cost_s / load,
                lambda: writes.append(asyncio.create_task(client.kv.put("key", "value"))),
            )
        await asyncio.sleep(200 * cost_s / load)
        await asyncio.gather(*writes)
        (found,) = [one for one in await findings_of(node.address) if " saturation " in one]
        assert found.startswith(verdict), found
        assert "p90 commit delay" in found
        await asyncio.sleep(RECENT_S)
        assert has(await findings_of(node.address), "ok saturation")
