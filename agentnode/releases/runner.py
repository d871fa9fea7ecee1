"""The runner of a worker that pins releases. `coord.core.tasks.pinning` is the cluster's part.

Each claim names the release that must run it, unless that is the worker's own. Such a task runs in
a process of that release, which also parks it if necessary. The exception is a release on trial,
as after a move: if that cannot continue the task, the worker returns it for its former release."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from dataclasses import replace
from functools import partial
from typing import Any, Final

from agentnode.base.held import HeldTask, SourceCheck
from agentnode.base.logs import get_logger
from agentnode.base.outcome import Failed, Outcome, Stopped, Unhandled
from agentnode.base.ports import CoordError, is_worth_repeating
from agentnode.config import WorkerConfig
from agentnode.errors import WorkerRefusedError
from agentnode.handler.context import ContextServices
from agentnode.releases.archive import Archive, UnusableError
from agentnode.releases.own import OwnRelease
from agentnode.releases.process import ReleaseProcess
from agentnode.releases.store import Store
from agentnode.releases.turns import Turns
from agentnode.runners.in_process import RegistryRunner, Runner
from agentnode.runners.process_pool import Crash
from agentnode.worker.lease_keeper_client import KeeperProcess
from agentnode.worker.startup import retry_at_start
from agentnode.worker.worker import Worker
from coord.client import ClaimedTask, Client, PermissionDeniedError
from coord.client.types import SparedTask
from coord.common.causes import ReturnCause
from coord.common.released_messages import STAYS, UNUSABLE

_WAIT_S: Final = 2.0  # for a release's turn, while the task occupies a slot
_RETURN_MS: Final = 1_000
_FAILURE_KEPT_S: Final = 60.0
_MAX_PROBLEM_CHARS: Final = 300
_MAX_SUSPECTS: Final = 1_000


def worker_for(
    client: Client,
    runner: Runner,
    config: WorkerConfig,
    own: OwnRelease | None,
    keeper: KeeperProcess | None = None,
) -> tuple[Worker, AbstractAsyncContextManager[None]]:
    """Return a worker, and the block in which it must run. With its `own` release, which the
    client's session must name, it pins releases."""
    if own is None:
        return Worker(client, runner, config, keeper=keeper), nullcontext()
    assert isinstance(runner, RegistryRunner)
    pinning = ReleaseRunner(runner, own, client, kill_after_ms=config.cancel_grace_ms)
    worker = Worker(client, pinning, config, keeper=keeper)
    return worker, pinning.serving(worker)


class ReleaseRunner:
    """Wraps the `current` runner, and has its declarations. Use it inside `serving`."""

    def __init__(
        self, current: RegistryRunner, own: OwnRelease, client: Client, *, kill_after_ms: int
    ) -> None:
        self._current, self._own, self._client = current, own, client
        self._kill_after_s, self._cwd = kill_after_ms / 1_000, os.getcwd()
        self._store = Store(client, own)
        own.follow_paths()
        self._turns = Turns[ReleaseProcess]()
        self._processes: set[asyncio.Task[None]] = set()
        self._failures: dict[str, str] = {}  # why releases have recently failed to start
        self._suspects: dict[str, None] = {}  # tasks that may have crashed a shared process
        self._log = get_logger("agentnode.releases")

    def __getattr__(self, name: str) -> Any:
        return getattr(self._current, name)

    def types(self, queues: Sequence[str]) -> Sequence[str]:
        return self._current.types(queues)

    def timeout_ms(self, held: HeldTask) -> int:
        return 0 if held.claim.is_behind else self._current.timeout_ms(held)

    @asynccontextmanager
    async def serving(self, worker: Worker) -> AsyncIterator[None]:
        """Store the release before the worker runs. Raises WorkerRefusedError and CoordError."""
        try:
            await retry_at_start(self._client, self._store.save, worker._config, worker._stop)
        except CoordError as error:
            if is_worth_repeating(error):
                raise
            is_denied = isinstance(error, PermissionDeniedError)
            remedy = "Give it the `worker` role" if is_denied else "Correct that"
            raise WorkerRefusedError(
                f"the worker could not store its release: {error}. {remedy}, or turn pinning off"
                " with --no-pin-releases or pin_releases=False"
            ) from error
        self._log.info("release stored", release=self._own.archive.manifest.name)
        self._store.offer = worker._offer.add_types
        maintaining = asyncio.create_task(self._store.maintain())
        try:
            yield
        finally:
            maintaining.cancel()
            self._turns.close()
            await asyncio.wait([maintaining, *self._processes])

    async def run(self, held: HeldTask, services: ContextServices) -> Outcome:
        claim = held.claim
        held.source_check = SourceCheck.MARKED_RUNS  # pinning comes too late for those
        if claim.is_behind:
            try:
                try:
                    return await self._run_behind(held, services)
                except UnusableError as error:
                    return await self._unusable(claim, _cut(str(error), _MAX_PROBLEM_CHARS))
            except CoordError as error:
                return Unhandled(f"its release could not be fetched: {error}")
        if self._current.handler_of(held) is None:
            outcome: Outcome = Unhandled(f"no handler has the name or alias {claim.type!r}", "-")
        else:
            if claim.handover is not None and not claim.release:
                # A reason for parking says so.
                held.claim = claim._replace(is_bound=self._own.has_pinned(claim))
            outcome = await self._current.run(held, services)
        if not (isinstance(outcome, Unhandled) and outcome.rejected_by):
            return outcome
        if claim.release:
            return _stays(outcome.reason.partition(". ")[0])
        # A worker with the same handlers that pins no releases must not speak for this one.
        return replace(outcome, rejected_by=self._own.archive.manifest.name)

    async def _unusable(self, claim: ClaimedTask, problem: str) -> Unhandled:
        """In a rolling deploy, the release's own workers may have the libraries or the key that
        this one lacks."""
        reason = f"its release {claim.release} cannot start: {problem}"
        cause = ReturnCause.RELEASE_CANNOT_START
        if not claim.release_problem:
            live = [one.name for one in await self._client.deployments.releases() if one.workers]
            if claim.release in live and not await self._store.lacks(
                claim.release, claim.queue, claim.type
            ):
                return Unhandled(reason, cause=cause, delay_ms=_RETURN_MS)
        if claim.is_bound:
            return Unhandled(reason, self._own.archive.manifest.name, cause)
        return _leaves(problem)

    async def _run_behind(self, held: HeldTask, services: ContextServices) -> Outcome:
        claim = held.claim
        if problem := claim.release_problem or self._failures.get(claim.release):
            raise UnusableError(problem)
        if claim.is_bound:
            held.claim = claim._replace(release="")  # it has no other release to fall back on
        is_suspect = claim.task_id in self._suspects
        key = f"{claim.release} {claim.task_id}" if is_suspect else claim.release
        wait_s = min(_WAIT_S, claim.attempt_timeout_ms / 4_000 or _WAIT_S)
        process = await self._turns.enter(key, partial(self._start, claim.release), wait_s)
        if process is None:
            return Unhandled("it waits for its release's turn", delay_ms=_RETURN_MS)
        try:
            cancelled = asyncio.get_running_loop().create_future()
            held.on_cancel(cancelled.cancel)
            await asyncio.wait([process.started, cancelled], return_when=asyncio.FIRST_COMPLETED)
            if cancelled.done() or process.started.cancelled():
                return Stopped()
            manifest = process.started.result()
            if claim.queue not in manifest.queues or claim.type not in manifest.types:
                raise UnusableError(f"it has no task {claim.type!r} in queue {claim.queue!r}")
            if process.has_ended:
                return Unhandled("the process of its release has ended", delay_ms=_RETURN_MS)
            if manifest.is_spared:  # a newer run may have been moved to it
                held.claim = SparedTask(*held.claim)
            ending = await process.run(held, services)
        finally:
            self._turns.leave(key, process)
        if isinstance(ending, Crash):
            return self._crashed(claim.task_id, ending)
        if not (isinstance(ending, Unhandled) and ending.rejected_by):
            return ending
        if claim.is_bound:
            return replace(ending, rejected_by=self._own.archive.manifest.name)
        reason = ending.reason.partition(". ")[0]
        if ending.cause not in (ReturnCause.LOST_LOCK, ReturnCause.STALE_OUTCOME):
            reason = (
                "the run does not fit it, so a setting or a file outside the release may"
                f" have changed ({reason})"
            )
        return _leaves(_cut(reason, _MAX_PROBLEM_CHARS))

    def _crashed(self, task_id: str, crash: Crash) -> Outcome:
        """Only a task that had the process to itself uses an attempt."""
        if crash.group_size == 1:
            return Failed(f"the process of its release {crash.how}")
        self._suspects[task_id] = None
        if len(self._suspects) > _MAX_SUSPECTS:
            del self._suspects[next(iter(self._suspects))]
        return Unhandled(f"the shared process of its release {crash.how}", delay_ms=_RETURN_MS)

    def _start(self, release: str) -> ReleaseProcess:
        process = ReleaseProcess(
            partial(self._load, release), self._own, self._cwd, self._kill_after_s
        )
        self._processes.add(process.running)
        process.running.add_done_callback(self._processes.discard)
        process.started.add_done_callback(partial(self._note_failure, release))
        return process

    async def _load(self, release: str) -> Archive:
        archive = await self._store.load(release)
        if not archive.manifest.is_related(self._own.archive.manifest):
            raise UnusableError(f"it belongs to another application, {archive.manifest.entry}")
        self._store.offer_types_of(archive.manifest)
        return archive

    def _note_failure(self, release: str, started: asyncio.Future[Any]) -> None:
        """The other runs of a release that cannot start park without another try."""
        if not started.cancelled() and isinstance(error := started.exception(), UnusableError):
            self._log.warning("release cannot start", release=release, reason=str(error))
            self._failures[release] = str(error)
            asyncio.get_running_loop().call_later(_FAILURE_KEPT_S, self._failures.pop, release, "")


def _stays(why: str) -> Unhandled:
    return Unhandled(STAYS + why, cause=ReturnCause.STAYS_ON_RELEASE, delay_ms=1)


def _leaves(problem: str) -> Unhandled:
    return Unhandled(UNUSABLE + problem, cause=ReturnCause.RELEASE_UNUSABLE, delay_ms=1)


def _cut(text: str, most: int) -> str:
    return text if len(text) <= most else f"{text[: most - 6]} [...]"
