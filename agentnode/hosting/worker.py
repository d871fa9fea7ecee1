"""A worker and its client, for the duration of a block."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, suppress
from dataclasses import replace
from typing import Final, NamedTuple

from agentnode.base import identity
from agentnode.base.held import SourceCheck
from agentnode.base.logs import get_logger, load_structlog
from agentnode.base.outcome import HeldBackError
from agentnode.base.ports import is_worth_repeating
from agentnode.config import WorkerConfig
from agentnode.errors import ClusterUnreachableError, WorkerRefusedError
from agentnode.handler.cells import ipython_shell
from agentnode.handler.registry import Registry, Subscriber
from agentnode.hosting.clusters import Cluster
from agentnode.hosting.leaving import EFFECT_TIMEOUT_MS, release_between_effects
from agentnode.hosting.predecessors import session_labels, take_over
from agentnode.hosting.quiet import logging_quietly
from agentnode.hosting.racing import unless_failed
from agentnode.hosting.runner import HostedRunner
from agentnode.releases.own import OwnRelease
from agentnode.releases.runner import worker_for
from agentnode.replay.strict.edits import remember_application
from agentnode.runners.forks import default_signals_in_forks
from agentnode.runners.sentinels import sentinels
from agentnode.worker.load.monitor import LoadMonitor
from agentnode.worker.pause_guard import PauseGuard
from agentnode.worker.startup import open_session
from agentnode.worker.worker import Worker
from coord.client import Client, CoordError, NotFoundError
from coord.common.processes.file_limit import allow_many_files

# The embedded store notices by itself when a process dies, so it can tolerate a blocked script or
# notebook. A hung server must still lose its tasks to the other processes soon.
_EMBEDDED_TTL_MS: Final = 300_000


class Started(NamedTuple):
    """A worker, and the asyncio task that runs it."""

    worker: Worker
    running: asyncio.Task[None]


@asynccontextmanager
async def working(
    registry: Registry,
    config: WorkerConfig,
    cluster: Cluster,
    *,
    is_server: bool,
    auto_slots: bool,
    release: OwnRelease | None = None,
    parks_edits: bool = False,
) -> AsyncIterator[Started]:
    """Start a worker, and yield it once it is ready. At the end of the block, running
    handlers get time to finish, unless the block was interrupted."""
    if cluster.is_embedded and (not is_server or ipython_shell()):
        config = replace(config, lease_ttl_ms=_EMBEDDED_TTL_MS)
    if release is not None:
        config = release.named_in(config)
    if auto_slots:
        config = replace(config, slots=1)
    drain_ms = config.drain_timeout_ms
    if is_server:
        load_structlog()  # later, the import would stall the application's requests
    else:
        config = replace(config, drain_timeout_ms=EFFECT_TIMEOUT_MS)
    client = Client(
        cluster.target.endpoints,
        credentials=cluster.target.origin,
        namespace=cluster.target.origin.namespace,
        name=config.name,
        session_ttl_ms=config.lease_ttl_ms,
        kind="worker",
        labels={**session_labels(is_server=is_server), **config.labels},
        queues=config.queues,
        slots=0 if auto_slots else config.slots,  # load reports carry automatic slots
    )
    source_check = None
    if parks_edits:
        source_check = SourceCheck.ALL_RUNS if is_server else SourceCheck.SCRIPT_RUNS
        await asyncio.to_thread(remember_application, [one.function for one in registry])
    runner = HostedRunner(registry, source_check=source_check)
    allow_many_files()
    with logging_quietly(), default_signals_in_forks(), sentinels():
        async with client, aclosing(runner), AsyncExitStack() as stack:
            await _connect(client, config)
            if not cluster.is_embedded:
                await take_over(client, config.queues)
            worker, releases = worker_for(client, runner, config, release)
            await stack.enter_async_context(releases)
            running = asyncio.create_task(_run(client, worker, cluster, auto_slots))
            try:
                await unless_failed(worker._ready(), running)
                await _subscribed(client, registry, config)
                if is_server:
                    running.add_done_callback(_report_failure)
                yield Started(worker, running)
            except asyncio.CancelledError, KeyboardInterrupt:
                worker.stop()  # the second call skips the drain
                raise
            finally:
                worker.stop()
                await unless_failed(running, release_between_effects(runner.attempts, drain_ms))


async def _run(client: Client, worker: Worker, cluster: Cluster, auto_slots: bool) -> None:
    identity.helper_target.set(cluster.target)
    with PauseGuard(client, worker), LoadMonitor(client, worker, auto_slots=auto_slots):
        await (
            worker.run() if cluster.lost is None else unless_failed(worker.run(), cluster.lost())
        )


async def _subscribed(client: Client, registry: Registry, config: WorkerConfig) -> None:
    """Wait for subscriptions that start at the end, which would miss the block's first messages.
    The worker logs why it cannot create one."""

    async def is_settled(subscriber: Subscriber) -> bool:
        try:
            name, topic = (
                await subscriber.name_in(client),
                await client.topics.get(subscriber.topic),
            )
        except (HeldBackError, NotFoundError) as error:
            return isinstance(error, HeldBackError)
        return any(one.name == name for one in topic.subscriptions)

    with suppress(TimeoutError, CoordError):
        async with asyncio.timeout(config.connect_timeout_ms / 1_000):
            for one in list(registry.subscribers.values()):
                is_needed = one.from_end and one.queue in config.queues
                while is_needed and not await is_settled(one):  # noqa: ASYNC110
                    await asyncio.sleep(0.02)


def _report_failure(running: asyncio.Task[None]) -> None:
    if not running.cancelled() and (error := running.exception()):
        get_logger("agentnode").error("the worker has stopped", error=str(error))


async def _connect(client: Client, config: WorkerConfig) -> None:
    try:
        await open_session(client, config.connect_timeout_ms)
    except CoordError as error:
        if not is_worth_repeating(error):
            raise WorkerRefusedError(f"the cluster rejected this worker: {error}") from None
        raise ClusterUnreachableError(
            f"the cluster at {','.join(client.endpoints)} is unavailable: {error.message}. Start "
            "it, or correct COORD_ENDPOINTS, the credentials or agent.connect(). The embedded "
            "store is used only if none of them is set"
        ) from None
