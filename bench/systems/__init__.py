"""The servers that the benchmark starts and stops."""

from __future__ import annotations

from collections.abc import Callable

from bench.systems.base import System
from bench.systems.etcd import EtcdSystem
from bench.systems.floor import FloorSystem
from bench.systems.frameworks import (
    CelerySystem,
    DaskSystem,
    DbosSystem,
    ProcrastinateSystem,
)
from bench.systems.postgres import PostgresSystem, SinglePostgresSystem
from bench.systems.redis import RedisSystem
from bench.systems.restate import HypercornRestateSystem, RestateSystem
from bench.systems.temporal import TemporalSystem

PEERS: dict[str, Callable[[], System]] = {
    "etcd": EtcdSystem,
    "postgres": PostgresSystem,
    "postgres-single": SinglePostgresSystem,
    "redis": RedisSystem,
    "celery": CelerySystem,
    "dbos": DbosSystem,
    "restate": RestateSystem,
    "restate-hypercorn": HypercornRestateSystem,
    "temporal": TemporalSystem,
    "procrastinate": ProcrastinateSystem,
    "dask": DaskSystem,
    "floor": FloorSystem,
}
