"""One worker process from end to end: client, worker, signals."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
from collections.abc import Callable, Iterator
from functools import partial

import structlog

from agentnode.base.held import HeldTask
from agentnode.base.ports import CoordError, is_worth_repeating
from agentnode.config import WorkerConfig
from agentnode.errors import ClusterUnreachableError, WorkerRefusedError
from agentnode.process.backlog import suggest_more_slots
from agentnode.process.idle import stop_when_idle
from agentnode.releases.own import OwnRelease
from agentnode.releases.runner import worker_for
from agentnode.runners.forks import default_signals_in_forks
from agentnode.runners.in_process import Runner
from agentnode.runners.loop import guarded
from agentnode.runners.sentinels import sentinels
from agentnode.worker.exiting import can_end_work, exit_worker
from agentnode.worker.lease_keeper_client import KeeperProcess
from agentnode.worker.load.monitor import LoadMonitor
from agentnode.worker.pause_guard import PauseGuard
from agentnode.worker.startup import open_session
from agentnode.worker.subprocesses import mark_subprocesses
from agentnode.worker.worker import Worker
from agentnode.workspace.disk import remove_own
from coord.client import Client
from coord.client.transport.endpoints import VARIABLE
from coord.common.tracing.export import flush

EXIT_RESTART = 75  # as EX_TEMPFAIL: a supervisor starts it again
_PARENT_CHECK_S = 1.0
_LAST_SPANS_S = 2.0
_SESSION_TTL_MS = 15_000


async def serve(
    runner: Runner,
    config: WorkerConfig,
    endpoints: str,
    *,
    parent_pid: int = 0,
    keeps_apart: bool = False,
    debug: bool = False,
    suggests_slots: bool = False,
    auto_slots: bool = False,
    idle_ms: int = 0,
    retirable: bool = False,
    release: OwnRelease | None = None,
    on_start: Callable[[Worker], object] = lambda worker: None,
    restart: Callable[[], object] = lambda: os._exit(EXIT_RESTART),
) -> None:
    """Run a worker until SIGTERM or SIGINT. The first signal drains it, a second one ends it at
    once.

    `restart` ends a process whose slots are all stuck, and starts the worker again. With
    `keeps_apart`, a separate process renews the leases, because handlers may occupy the interpreter
    of this one. With `parent_pid`, the worker also drains when that process is no longer its
    parent. If handlers ignore their cancellation, the function ends the process: nothing else can
    stop them, and their tasks have been given back. `on_start` receives the worker before it
    runs. With `debug`, it keeps its tasks however long it is paused. With `idle_ms`, it stops
    after that long without a task. If it is `retirable`, SIGUSR1 drains it without a time limit.
    With a `release`, it pins releases. It raises what `Worker.run` raises."""
    config = config if release is None else release.named_in(config)
    # A lease ends with its session at the latest, so the session must not be the shorter one.
    session_ttl_ms = max(config.lease_ttl_ms, _SESSION_TTL_MS)
    async with Client(
        endpoints,
        name=config.name,
        session_ttl_ms=session_ttl_ms,
        kind="worker",
        labels=dict(config.labels),
        queues=config.queues,
        slots=0 if auto_slots else config.slots,  # load reports carry automatic slots
    ) as client:
        await _connect(client, config)
        os.environ[VARIABLE] = ",".join(client.endpoints)  # handlers submit tasks there, too
        keeper = None
        if keeps_apart:
            if getattr(runner, "registry", None) is not None:  # a command has its own guard
                mark_subprocesses()
            nodes = ",".join(client.endpoints)
            keeper = KeeperProcess(
                nodes, lambda: (client.session_id, session_ttl_ms), patient=debug
            )
        worker, releases = worker_for(client, runner, config, release, keeper)
        if keeper is not None:
            worker._exit = partial(_exit_to_stop, keeper)
        on_start(worker)
        watchers = [asyncio.create_task(_stop_without_parent(worker, parent_pid))]
        if suggests_slots:
            watchers.append(asyncio.create_task(suggest_more_slots(client, worker, config.queues)))
        if idle_ms:
            watchers.append(asyncio.create_task(stop_when_idle(worker, idle_ms)))
        if retirable:
            asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, worker._retire)
        monitor = LoadMonitor(client, worker, auto_slots=auto_slots)
        pauses = PauseGuard(client, worker, patient=True) if debug else contextlib.nullcontext()
        try:
            with _signals(worker), guarded(), pauses, monitor:
                async with releases:
                    await worker.run()
        finally:
            for watcher in watchers:
                watcher.cancel()
    flush(_LAST_SPANS_S)  # the event loop has nothing left to do
    if worker.wants_restart:
        sys.stderr.flush()
        restart()
    if worker.running:
        structlog.get_logger("agentnode").warning(
            "handlers still running at exit", count=worker.running
        )
        sys.stderr.flush()
        remove_own()
        os._exit(0)


async def _exit_to_stop(keeper: KeeperProcess, attempts: list[HeldTask]) -> None:
    """Exit, unless some of the work would survive that."""
    has_escaped = any(one.activity.has_escaped_jobs() for one in attempts)
    if has_escaped or not await asyncio.to_thread(can_end_work, min(o.arrived_s for o in attempts)):
        return
    task_ids = [one.claim.task_id for one in attempts]
    structlog.get_logger("agentnode").warning("exiting to stop running work", task_ids=task_ids)
    flush(_LAST_SPANS_S)
    with contextlib.suppress(OSError, ValueError):
        sys.stderr.flush()
        sys.stdout.flush()
    exit_worker(keeper.hand_over())


async def _connect(client: Client, config: WorkerConfig) -> None:
    """Open the session. It also shows the worker to others before the worker has claimed
    anything."""
    try:
        await open_session(client, config.connect_timeout_ms)
    except CoordError as error:
        if is_worth_repeating(error):
            nodes = ",".join(client.endpoints)
            raise ClusterUnreachableError(f"no node answers at {nodes}: {error}") from error
        raise WorkerRefusedError(f"the cluster rejected this worker: {error}") from error


@contextlib.contextmanager
def _signals(worker: Worker) -> Iterator[None]:
    loop = asyncio.get_running_loop()
    numbers = (signal.SIGTERM, signal.SIGINT)
    for number in numbers:
        loop.add_signal_handler(number, worker.stop)
    try:
        with default_signals_in_forks(), sentinels():
            yield
    finally:
        for number in numbers:
            loop.remove_signal_handler(number)


async def _stop_without_parent(worker: Worker, parent_pid: int) -> None:
    """Stop the worker when its supervisor was killed: no worker may be left behind."""
    if not parent_pid:
        return
    while os.getppid() == parent_pid:  # noqa: ASYNC110 - nothing reports a change of parent
        await asyncio.sleep(_PARENT_CHECK_S)
    structlog.get_logger("agentnode").warning("the supervisor has exited")
    worker.stop()
