"""A client that holds a task lease and a lock of the default length during a fault."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from threading import Event

from bench.errors import BenchError
from bench.harness.bench import Metrics
from coord.client import (
    ClaimedTask,
    CoordError,
    HeartbeatItem,
    SessionExpiredError,
    StaleFencingTokenError,
)
from coord.client.sync import Client

NAME = "held"  # of the queue and the lock
_HEARTBEATS_PER_LEASE = 3  # as in a worker


@contextmanager
def holding(endpoints: str) -> Iterator[Metrics]:
    """Hold both within the context. Afterwards, the yielded figures count those that were lost."""
    lost: Metrics = {}
    finished = Event()
    try:
        with Client(endpoints, name="holder") as client, ThreadPoolExecutor(1) as pool:
            client.tasks.submit(NAME, b"")
            (task,) = client.tasks.claim([NAME])
            grant = client.locks.acquire(NAME)
            assert grant is not None
            renewing = pool.submit(_renew, client, task, finished)
            try:
                yield lost
            finally:
                finished.set()
            renewing.result()
            lost["lost_leases"] = float(_is_rejected(lambda: client.tasks.complete(task)))
            lost["lost_locks"] = float(
                grant.lost.is_set() or _is_rejected(lambda: client.locks.release(grant))
            )
    except CoordError as error:
        raise BenchError(f"the holder of the lease and the lock failed: {error}") from error


def _renew(client: Client, task: ClaimedTask, finished: Event) -> None:
    while not finished.wait(task.lease_ttl_ms / 1_000 / _HEARTBEATS_PER_LEASE):
        with suppress(CoordError):  # completing the task shows whether its lease survived
            client.tasks.heartbeat([HeartbeatItem(task.task_id, task.fencing_token)])


def _is_rejected(call: Callable[[], object]) -> bool:
    try:
        call()
    except SessionExpiredError, StaleFencingTokenError:
        return True
    return False
