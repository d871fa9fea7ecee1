"""Ports for servers that a test starts later, or starts again.

A port that the kernel has chosen and the test has closed can be chosen once more: for the next node
of the same test, or by another process of the suite. So each process counts through a range of its
own, below the ranges of the kernel and of `free_base_port`. `TEST_PORTS=FIRST:END` restricts a
pytest run to a part of these ports."""

from __future__ import annotations

import itertools
import os
import random

from coord.localcluster.ports import LOWEST, port_is_free

_FIRST, _END = map(int, os.environ.get("TEST_PORTS", f"10000:{LOWEST}").split(":"))
_SIZE = (_END - _FIRST) // int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
_OWN = _FIRST + _SIZE * int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
_drawn = itertools.count(random.SystemRandom().randrange(_SIZE))  # two suites may run at once


def free_port() -> int:
    """Return a port that is free now, and that was not returned lately."""
    for number in itertools.islice(_drawn, _SIZE):
        if port_is_free(port := _OWN + number % _SIZE):
            return port
    raise AssertionError(f"no port from {_OWN} to {_OWN + _SIZE} is free")


def free_ports(count: int) -> list[int]:
    """Return different ports that are free now."""
    return [free_port() for _ in range(count)]


def free_chaos_base_port() -> int:
    """Return a value of `chaos run --base-port` for one node."""
    ports = set(free_ports(240))
    return next(one for one in ports if {one + 10, one + 100, one + 110} <= ports)
