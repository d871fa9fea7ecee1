"""1,000 parallel tasks on a Dask cluster that scales from zero: `scripts/example on_dask`.

It needs the `dask` extra. To use Slurm or Kubernetes, replace `LocalCluster`."""

from __future__ import annotations

import asyncio
import sys
import time

from agentnode import Agent

TASKS = 1_000
agent = Agent(queue="reviews")


@agent.task()
async def review(number: int) -> int:
    await asyncio.sleep(15)  # stands in for a model call
    return number % 5 + 1


async def review_all() -> list[int]:
    handles = await asyncio.gather(*(review.submit(number) for number in range(TASKS)))
    return await asyncio.gather(*(handle.result() for handle in handles))


def main() -> None:
    # Workers import this file too, and need none of these.
    from examples.playground import playground

    try:
        from coord.integrations.dask import deploy
    except ImportError as error:
        sys.exit(str(error))
    from distributed import LocalCluster

    with (
        playground("examples.on_dask", agents=0),
        LocalCluster(
            n_workers=0,
            threads_per_worker=1,
            host="127.0.0.1",
            protocol="tcp",
            dashboard_address="127.0.0.1:0",
            scheduler_kwargs={"dashboard": False},
        ) as cluster,
        cluster.get_client() as dask_client,
        deploy(dask_client, __file__, slots=TASKS // 2, log_level="warning") as deployment,
    ):
        deployment.adapt(maximum=4, idle_ms=3_000)
        scores = asyncio.run(review_all())
        print(f"{len(scores)} reviews with a mean score of {sum(scores) / len(scores)}")
        while cluster.workers:
            time.sleep(0.2)
        print("scaled back to zero workers")


if __name__ == "__main__":
    main()
