"""A cluster that stands in for the default one in this whole process, as in a test.

While there is a stand-in, a client without explicit endpoints uses it. Such a client ignores the
endpoints and credentials in the environment and in files, so a test cannot reach a real cluster by
accident.

Similarly, the cluster of `Agent.run` or `Agent.serve` is the default while they last."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

from coord.security.credentials import Origin


class StandIn(NamedTuple):
    """`token` returns the caller's default token, which is empty if the cluster has no access
    rules. Blocking clients run on `loop`, which runs in the thread with the id `thread`."""

    address: str
    token: Callable[[], str]
    loop: asyncio.AbstractEventLoop
    thread: int
    unix_ns: Callable[[], int]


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


class Target(NamedTuple):
    """A cluster's endpoints, and the credentials for it."""

    endpoints: tuple[str, ...]
    origin: Origin


_served: list[Target] = []


@contextmanager
def serving(target: Target) -> Iterator[None]:
    """Make this cluster the default of all threads during the block, unless there is a stand-in."""
    _served.append(target)
    try:
        yield
    finally:
        _served.remove(target)


def served_cluster() -> Target | None:
    """Return the cluster of the latest `serving` block, if there is one."""
    return next(reversed(_served), None)
