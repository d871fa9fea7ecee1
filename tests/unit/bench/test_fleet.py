"""The application of `fleet` and `overload` counts what happens to its runs."""

import pytest

from bench.apps import fleet_process
from bench.errors import BenchError


async def test_a_burst_completes(cluster):
    cluster.work(fleet_process.agent)
    found = await fleet_process.Process("").burst(3, 0, 10)
    assert (found["failed_runs"], found["lost_leases"]) == (0, 0)


async def test_a_run_reports_a_lost_attempt(cluster):
    workers = cluster.work(fleet_process.agent)
    handle = await fleet_process.fleet_run.submit(10, 3)
    await cluster.advance(seconds=15)
    workers.kill()
    assert await handle.result() is True


async def test_a_burst_in_which_every_run_fails_has_no_figures(cluster):
    cluster.work(fleet_process.agent)
    with pytest.raises(BenchError, match=r"no run has completed.*IndexError"):
        await fleet_process.Process("").burst(2, 0, 0)
