"""Scaling with batch jobs that have several workers each, as dask-jobqueue submits them."""

import asyncio

import pytest

from tests.support.extras import needs_extra

needs_extra("dask")

import dask.config
import distributed
from distributed.deploy.spec import ProcessInterface

from coord.integrations.dask.scaling import Demand, SlotAdaptive
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow

LOCAL = {
    "host": "127.0.0.1",
    "protocol": "tcp",
    "dashboard": False,
    "dashboard_address": "127.0.0.1:0",
}
SUFFIXES = ["-0", "-1"]


class Job(ProcessInterface):
    """Stays pending until `launch`."""

    def __init__(self, scheduler, name):
        super().__init__()
        self.scheduler, self.name, self.workers = scheduler, name, []

    async def launch(self):
        for suffix in SUFFIXES:
            name = f"{self.name}{suffix}"
            self.workers.append(await distributed.Worker(self.scheduler, name=name, **LOCAL))

    async def close(self):
        await asyncio.gather(*[one.close() for one in self.workers])
        await super().close()


async def test_a_pending_job_is_kept_and_an_expired_one_is_replaced(tmp_path, monkeypatch):
    monkeypatch.setattr("coord.integrations.dask.scaling._LOST_JOB_S", 0)
    with dask.config.set(temporary_directory=str(tmp_path)):
        async with distributed.SpecCluster(
            scheduler={"cls": distributed.Scheduler, "options": {"port": 0, **LOCAL}},
            worker={"cls": Job, "group": SUFFIXES},
            asynchronous=True,
        ) as cluster:
            adaptive = SlotAdaptive(
                None, lambda: [Demand(1, [], 1)], cluster, interval=0, wait_count=1
            )

            async def only_job():
                for _ in range(3):
                    await adaptive.adapt()
                (job,) = cluster.workers.values()
                return job

            first = await only_job()
            assert await only_job() is first
            await first.launch()
            await eventually(lambda: len(cluster.observed) == 2)
            assert await only_job() is first
            await first.close()
            await eventually(lambda: not cluster.observed)
            assert (second := await only_job()) is not first
            assert await only_job() is second
