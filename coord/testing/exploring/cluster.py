"""The cluster of one run of a scenario, with the operations that faults need."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import Any

from agentnode.config import WorkerConfig
from agentnode.handler.registry import Registry
from coord.replication.port import Role
from coord.testing.cluster import LocalCluster
from coord.testing.exploring.exposure import expose_requests
from coord.testing.exploring.scheduling import SerialThreadLoop, SerialTime
from coord.testing.exploring.workers import ExposedFleet, Observer
from coord.testing.replays import Replays
from coord.testing.threads import ThreadLoop
from coord.testing.transport import InMemoryChannel
from coord.testing.virtual_time import VirtualTime
from coord.testing.workers import Fleet, Workers


class ExposedCluster(LocalCluster):
    """A cluster whose workers and client report their points to an observer."""

    def __init__(self, observer: Observer, seed: int, start: datetime, keep_alive: bool) -> None:
        super().__init__(seed=seed, start=start, keep_alive=keep_alive)
        self._observer = observer
        self._refusals: list[Exception] = []  # see `expose_requests`
        self._exposed: list[ExposedFleet] = []
        self._client_channels: list[InMemoryChannel] = []
        self._deployed: Registry | None = None
        self._deployed_replays = Replays()  # edited code may replay differently than the old one

    @property
    def _elapsed_ms(self) -> int:
        return self._time.now_ms - self._began_ms

    async def __aenter__(self) -> ExposedCluster:
        await super().__aenter__()
        self._stack.push_async_callback(self._time.quiet)  # for the threads of killed handlers
        reach = partial(self._observer.reach, None)
        expose_requests(self._client, reach, of_worker=False, refusals=self._refusals)
        return self

    def check_replays(self) -> None:
        """See `LocalCluster.check_replays`."""
        super().check_replays()
        self._deployed_replays.check()

    def _outside(self, function: Callable[..., Any], *args: Any) -> Any:
        """Call a function so that what it starts neither freezes nor dies with the caller."""
        return self._context.copy().run(function, *args)

    def _depose_leader(self, seconds: float) -> None:
        self._replicator.set_role(Role.FOLLOWER)
        loop = asyncio.get_running_loop()
        self._stack.callback(loop.call_later(seconds, self._elect_leader).cancel)

    def _elect_leader(self) -> None:
        self._replicator.set_role(Role.LEADER)

    def _lose_replies(self, seconds: float) -> None:
        for channel in self._client_channels:
            channel.lose_replies(seconds)

    def _runs_version_of(self, registry: Registry) -> bool:
        return any(is_version_of(registry, fleet.registry) for fleet in self._exposed)

    def _deploy(self, registry: Registry, by_kill: bool) -> None:
        self._deployed = registry
        for fleet in tuple(self._exposed):
            if fleet._stopping or not is_version_of(registry, fleet.registry):
                continue
            count = len(fleet.processes)
            fleet.successor = self._start_workers(fleet.registry, fleet.config, count)._fleet
            # Runs that are pinned to the old version need its workers until they have finished.
            if fleet.registry.version in ("", registry.version):
                fleet.retire(by_kill=by_kill)

    def _start_workers(self, registry: Registry, config: WorkerConfig, workers: int) -> Workers:
        new = self._deployed
        if new is None or not is_version_of(new, registry):
            return super()._start_workers(registry, config, workers)
        if config.queues == tuple(registry.queues):
            config = replace(config, queues=tuple(new.queues))
        return super()._start_workers(new, replace(config, name=f"{config.name}-new"), workers)

    def _new_fleet(self, *args: Any, **options: Any) -> Fleet:
        if args[0] is self._deployed:
            options["replays"] = self._deployed_replays
        for handler in args[0]:
            if (program := getattr(handler.source, "program", None)) is not None:
                program.forget_objects()  # the scenario may have replaced its fakes
        self._exposed.append(ExposedFleet(self._observer, *args, **options))
        return self._exposed[-1]

    def _new_time(self, loop: asyncio.AbstractEventLoop) -> VirtualTime:
        self._serial_time = SerialTime(loop)
        return self._serial_time

    def _thread_loop(self, loop: asyncio.AbstractEventLoop) -> ThreadLoop:
        return SerialThreadLoop(loop, self._serial_time)

    def _connect(self, name: str) -> Any:
        channel = super()._connect(name)
        if name == "client":
            self._client_channels.append(channel)
        return channel


def is_version_of(new: Registry, old: Registry) -> bool:
    """Return whether two registries share the name of a task."""
    names = {name for one in new for name in (one.name, *one.aliases)}
    return any(one.name in names for one in old)
