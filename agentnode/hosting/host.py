"""The entry points behind `Agent.run` and `Agent.serve`."""

from __future__ import annotations

import asyncio
import signal
import socket
import threading
from collections.abc import AsyncIterator, Awaitable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import partial
from importlib import import_module
from os import getpid
from pathlib import Path
from typing import Any, Final, NamedTuple

from agentnode.base.work.threads import LimitedExecutor
from agentnode.config import WorkerConfig
from agentnode.handler.cells import ipython_shell
from agentnode.handler.parenthood import in_handler
from agentnode.handler.registry import Registry
from agentnode.hosting.clusters import chosen_cluster, is_test_cluster
from agentnode.hosting.interrupts import interruptible
from agentnode.hosting.namesakes import Names
from agentnode.hosting.quiet import notify
from agentnode.hosting.racing import unless_failed
from agentnode.hosting.runs import Run, run_of
from agentnode.hosting.sharing import SharedBlocks
from agentnode.interpreter.stack import top_levels
from agentnode.sdk.connections import Connections, start_test_worker
from agentnode.worker.application import is_for_one_run
from coord.client import Client
from coord.client.transport.stand_in import serving, stand_in
from coord.common.terminal.applications import is_importing_application
from coord.common.terminal.systems import is_posix, needs_posix
from coord.embedded.directory import directory_of

_COROUTINE_SLOTS: Final = 100
_THREAD_SLOTS: Final = 8
_TIMEOUTS: Final[dict[str, Any]] = {"drain_timeout_ms": 5_000, "connect_timeout_ms": 5_000}


class _Serving(NamedTuple):
    client: Client
    worker: asyncio.Future[None]  # done once the worker has stopped
    pid: int


class Host:
    """Runs the workers of one agent in this process. `queue` is the agent's default queue."""

    def __init__(self, registry: Registry, connections: Connections, queue: str) -> None:
        self._registry, self._connections, self._queue = registry, connections, queue
        self._servers: list[_Serving] = []
        self._shared = SharedBlocks[_Serving](_run_loop)
        self._store: Path | None = None  # the embedded store that was used last

    @asynccontextmanager
    async def serve(
        self, options: Mapping[str, Any], *, pins: bool | None
    ) -> AsyncIterator[Client]:
        """See `Agent.serve`. `options` are fields of `WorkerConfig`, where None is the default."""
        _refuse_during_import("serve")
        async with self._serving(options, is_server=True, pins=pins) as server:
            self._servers.append(server)
            try:
                yield server.client
            finally:
                self._servers.remove(server)

    def run(
        self, function: object, args: Sequence[Any], kwargs: Mapping[str, Any], run_id: str | None
    ) -> Any:
        """See `Agent.run`."""
        _refuse_during_import("run")
        _refuse_to_block()
        run = run_of(self._connections, function, args, kwargs, run_id)
        if self._servers:
            return _finish_from_thread(run, self._servers[-1])
        queues = tuple(dict.fromkeys((*self._registry.queues, *run.queues)))
        start = partial(self._serving, {"queues": queues}, is_server=False)

        async def alone() -> Any:
            async with start() as server:
                return await _finish(run, server)

        connected = self._connections.connected()
        if (test := stand_in()) and is_test_cluster(connected):
            return asyncio.run_coroutine_threadsafe(alone(), test.loop).result()
        if threading.current_thread() is threading.main_thread():
            return _run_loop(alone())
        with self._shared.use((connected, queues), start) as server:
            return _finish_from_thread(run, server)

    @asynccontextmanager
    async def _serving(
        self, options: Mapping[str, Any], *, is_server: bool, pins: bool | None = None
    ) -> AsyncIterator[_Serving]:
        registry, connections = self._registry, self._connections
        config, connected = self._config(registry, options), connections.connected()
        for handler in registry:
            handler.check()
        is_for_one_run.set(not is_server)
        if is_test_cluster(connected):
            async with start_test_worker(registry, config):
                stopped = asyncio.get_running_loop().create_future()
                try:
                    yield _Serving(connections.current(), stopped, getpid())
                finally:
                    stopped.set_result(None)
            return
        if not is_posix():
            raise RuntimeError(needs_posix("a worker"))
        release = None
        if pins:
            from agentnode.releases.own import own_release

            read = partial(own_release, registry, config.queues)
            release = await asyncio.to_thread(read)
        import_worker = partial(import_module, "agentnode.hosting.worker")
        async with chosen_cluster(connected, import_worker) as cluster:
            # Imported late, so that the embedded node starts in the meantime.
            from agentnode.hosting.redeploying import redeploying
            from agentnode.hosting.worker import Started, working
            from agentnode.worker.pause_guard import PauseGuard

            def start(latest: Registry) -> AbstractAsyncContextManager[Started]:
                own, is_auto = self._config(latest, options), options.get("slots") == "auto"
                return working(
                    latest,
                    own,
                    cluster,
                    is_server=is_server,
                    auto_slots=is_auto,
                    release=release,
                    parks_edits=pins is None and not (latest.version or ipython_shell()),
                )

            endpoints, origin = cluster.target
            if release is not None:
                release = await asyncio.to_thread(release.with_keys, endpoints, origin)
            names = Names(registry)
            with serving(cluster.target):
                async with Client(
                    endpoints, credentials=origin, namespace=origin.namespace, labels=names.labels
                ) as client:
                    if cluster.is_embedded:
                        self._note_store(directory_of(endpoints[0]))
                        await names.claim(client)
                    async with connections.served(client), redeploying(registry, start) as worker:
                        with PauseGuard(client):
                            yield _Serving(client, worker, getpid())

    def _note_store(self, store: Path | None) -> None:
        if self._store not in (None, store):
            notify(
                f"using the embedded store in {store} instead of {self._store}, which has the "
                "earlier runs. To keep one store, set COORD_DIR to an absolute path"
            )
        self._store = store

    def _config(self, registry: Registry, options: Mapping[str, Any]) -> WorkerConfig:
        given = {name: value for name, value in options.items() if value is not None}
        queues = given.pop("queues", ()) or registry.queues or [self._queue]
        if isinstance(queues, str):
            raise TypeError(f"queues must be a list of names, such as [{queues!r}]")
        kinds = {one.is_async or one.process for one in registry}
        if given.get("slots", "auto") == "auto":  # a test cluster has no load to measure
            given["slots"] = _THREAD_SLOTS if kinds == {False} else _COROUTINE_SLOTS
        elif not isinstance(given["slots"], int):
            raise ValueError(f'slots: must be an integer or "auto", not {given["slots"]!r}')
        name = f"{socket.gethostname()}:{getpid()}"
        return WorkerConfig(tuple(dict.fromkeys(queues)), name=name, **(_TIMEOUTS | given))


def _run_loop(work: Awaitable[Any]) -> Any:
    # With a factory, the runner leaves the thread's current event loop alone.
    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
        # With a standard pool, Ctrl-C would wait for a step that can no longer be recorded.
        runner.get_loop().set_default_executor(LimitedExecutor(_COROUTINE_SLOTS))
        return runner.run(interruptible(work, signal.getsignal(signal.SIGINT)))


def _finish_from_thread(run: Run, server: _Serving) -> Any:
    if server.pid != getpid():
        raise RuntimeError(
            "this process was forked while its agent's worker was running, which gRPC does not "
            "support: start processes with the spawn method"
        )
    return asyncio.run_coroutine_threadsafe(_finish(run, server), server.worker.get_loop()).result()


async def _finish(run: Run, server: _Serving) -> Any:
    async def guard() -> None:
        await asyncio.shield(server.worker)
        raise RuntimeError("the worker has stopped before the run finished: run it again to resume")

    return await unless_failed(run.finish(server.client), guard())


def _refuse_during_import(method: str) -> None:
    is_spawning = any(variables.get("__name__") == "__mp_main__" for _, variables in top_levels())
    if is_spawning or is_importing_application():
        raise RuntimeError(
            f"agent.{method}() was called while a worker or command was importing the file: put "
            'the call under `if __name__ == "__main__":`'
        )


def _refuse_to_block() -> None:
    if in_handler():
        raise RuntimeError("agent.run() cannot be called inside a task: use ctx.call(f, ...)")
    if asyncio._get_running_loop() is not None:
        raise RuntimeError(
            "agent.run() would block the running event loop: use `async with agent.serve():` and "
            "submit the task inside it, or `await asyncio.to_thread(agent.run, f, ...)`"
        )
