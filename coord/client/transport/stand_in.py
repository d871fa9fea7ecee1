"""A cluster that stands in for the default one in this whole process, as in a test.

While there is a stand-in, a client without explicit endpoints uses it. Such a client ignores the
endpoints and credentials in the environment and in files, so a test cannot reach a real cluster by
accident."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple


class StandIn(NamedTuple):
    """`token` returns the caller's default token, which is empty if the cluster has no access
    rules. Blocking clients run on `loop`, which runs in the thread with the id `thread`."""

    address: str
    token: Callable[[], str]
    loop: asyncio.AbstractEventLoop
    thread: int


_active: list[StandIn] = []


@contextmanager
def standing_in(cluster: StandIn) -> Iterator[None]:
    """Make this cluster the default of all threads while the block runs."""
    _active.append(cluster)
    try:
        yield
    finally:
        _active.remove(cluster)


def stand_in() -> StandIn | None:
    """Return the cluster that stands in for the default one, if there is any."""
    return _active[-1] if _active else None
