"""Run a test with a worker crash at every possible point."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from coord.testing.cluster import LocalCluster


async def crash_everywhere(
    test: Callable[[LocalCluster], Awaitable[object]], *, seed: int = 0
) -> int:
    """Run a test once without crashes, then once per crash point with a worker crash at that point.
    Returns the number of crash points.

    Each run gets a new cluster, and the test must recreate any state that its handlers modify, such
    as a fake bank. If the test raises, the exception carries a note that names the crash point.

    Raises AssertionError if a restarted handler observes something different than before, and
    ValueError if there are no crash points because no worker did anything.
    """
    async with LocalCluster(seed=seed) as cluster:
        await test(cluster)
        await cluster.settle()
        cluster.check_replays()
        points = tuple(cluster.points)
    if not points:
        raise ValueError("no worker did anything: the test must start one with cluster.work")
    for number, where in enumerate(points):
        async with LocalCluster(seed=seed, crash_at=number) as cluster:
            try:
                await test(cluster)
                cluster.check_replays()
            except Exception as error:
                error.add_note(
                    f"A worker crashed {where}: LocalCluster(seed={seed}, crash_at={number})"
                )
                raise
    return len(points)
