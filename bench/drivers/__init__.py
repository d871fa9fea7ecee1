"""The operations of client processes on systems, with one driver for each kind of client."""

from __future__ import annotations

import importlib

from bench.drivers.base import Driver
from bench.errors import BenchError

# Drivers are only imported when needed, because each needs its own client library.
_MODULES = {
    "coord": ("bench.drivers.coord", "CoordDriver"),
    "coord-sdk": ("bench.drivers.coord_sdk", "CoordSdkDriver"),
    "restate": ("bench.drivers.agent_runs", "RestateDriver"),
    "temporal": ("bench.drivers.agent_runs", "TemporalDriver"),
    "langgraph-coord": ("bench.apps.langgraph_app", "CoordGraphDriver"),
    "langgraph-postgres": ("bench.apps.langgraph_app", "PostgresGraphDriver"),
    "floor": ("bench.drivers.floor", "FloorDriver"),
    "etcd": ("bench.drivers.etcd", "EtcdDriver"),
    "postgres": ("bench.drivers.postgres", "PostgresDriver"),
    "redis": ("bench.drivers.redis", "RedisDriver"),
    "celery": ("bench.drivers.frameworks", "CeleryDriver"),
    "dbos": ("bench.drivers.frameworks", "DbosDriver"),
    "procrastinate": ("bench.drivers.frameworks", "ProcrastinateDriver"),
    "dask": ("bench.drivers.frameworks", "DaskDriver"),
}


def make_driver(name: str) -> Driver:
    """Return a driver that is not connected yet."""
    if name not in _MODULES:
        raise BenchError(f"there is no driver {name!r}")
    module, kind = _MODULES[name]
    made = getattr(importlib.import_module(module), kind)()
    assert isinstance(made, Driver)
    return made
