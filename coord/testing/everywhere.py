"""A test that is run with a crash at every point at which a worker can crash."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from coord.testing.cluster import LocalCluster


async def crash_everywhere(
    test: Callable[[LocalCluster], Awaitable[object]], *, seed: int = 0
) -> int:
    """Run a test once as it is, and then once for each point at which a worker can crash, with a
    crash there. Return the number of points. Raises AssertionError if a restarted handler does not
    observe what it observed before.

    The test is given a new cluster each time. What it raises has a note that names the point. It
    has to make anew whatever its handlers change, such as a fake of a bank. Raises ValueError if
    there is no point, because no worker has done anything."""
    async with LocalCluster(seed=seed) as cluster:
        await test(cluster)
        await cluster.settle()
        cluster.check_replays()
        points = tuple(cluster.points)
    if not points:
        raise ValueError("no worker has done anything: the test has to start one (cluster.work)")
    for number, where in enumerate(points):
        async with LocalCluster(seed=seed, crash_at=number) as cluster:
            try:
                await test(cluster)
                cluster.check_replays()
            except Exception as error:
                error.add_note(
                    f"A worker had crashed {where}: LocalCluster(seed={seed}, crash_at={number})"
                )
                raise
    return len(points)
