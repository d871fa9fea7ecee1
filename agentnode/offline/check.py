"""The preview of a deploy: the verdicts for all unfinished and dead runs, grouped by cause."""

from __future__ import annotations

import asyncio
import re
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final, NamedTuple

from agentnode.handler.nondeterminism.rejections import rejections_in
from agentnode.handler.nondeterminism.scan import findings_in
from agentnode.handler.registry import Registry
from agentnode.offline.in_release import Finding, Request, check_in_release
from agentnode.offline.keeping import NotKeptError, Plan, plan_for
from agentnode.offline.preview import Preview, Verdict, preview
from agentnode.releases.archive import UnusableError
from agentnode.releases.preview import Fallbacks
from agentnode.replay.choosing import shows_strict_rules
from agentnode.replay.journal.lease_paths import portable
from coord.client import Client, NotFoundError, PermissionDeniedError, TaskState
from coord.client.mailboxes.mailboxes import LIST_MAILBOXES
from coord.client.paging import Pager
from coord.client.runs.recordings import (
    Recording,
    RecordingError,
    pinned_version,
    read_recording,
    recording_of,
    unfinished_tasks,
)
from coord.common.advice import cited
from coord.common.causes import ReturnCause
from coord.common.released_messages import shown_reason
from coord.pb.mailbox_pb2 import ListMailboxesRequest
from coord.pb.task_pb2 import TaskInfo
from coord.workflow.problems import DefinitionError

DEFAULT_TIMEOUT_S: Final = 30.0
_CONCURRENT_RUNS: Final = 32
_MAX_CAUSES: Final = 200
_OTHER_CAUSES: Final = "other causes"
_PARTICULARS: Final = re.compile(r" \(call \d+\)|\b(?:t?\d+|[0-9a-f]{16,})\b|input_value=.*")
PINNED: Final = "it is pinned to its release"
_NOT_REPLAYED: Final = Preview("parked", PINNED)  # the local code never gets such a run
_UNREADABLE: Final = (RecordingError, NotFoundError, PermissionDeniedError)

_Job = Callable[[], Awaitable[None]]


@dataclass(slots=True)
class Group:
    """Runs whose causes differ only in numbers and IDs. `cause` is that of the first one."""

    verdict: Verdict
    type: str
    cause: str
    task_ids: list[str] = field(default_factory=list)


@dataclass(slots=True)
class Runs:
    """Runs by verdict. `groups` has those that do not simply continue."""

    counts: Counter[Verdict] = field(default_factory=Counter)
    groups: dict[tuple[str, str, str], Group] = field(default_factory=dict)

    def add(self, task_id: str, task_type: str, found: Preview) -> None:
        """Count a run."""
        verdict, cause = found.verdict, found.cause
        self.counts[verdict] += 1
        if verdict == "continue":
            return
        key = verdict, task_type, cause if verdict == "skipped" else _PARTICULARS.sub("", cause)
        if key not in self.groups and len(self.groups) >= _MAX_CAUSES:
            key, task_type, cause = (verdict, "", ""), "", _OTHER_CAUSES
        self.groups.setdefault(key, Group(verdict, task_type, cause)).task_ids.append(task_id)


@dataclass(slots=True)
class Report(Runs):
    """`dead` has the dead runs whose verdicts do not count for the result. If the check was asked
    to keep, each parked run has a plan, or is excluded for a reason."""

    dead: Runs = field(default_factory=Runs)
    # For each version or release in `Check.moved`: the verdicts of its unfinished runs.
    moved: dict[str, Counter[Verdict]] = field(default_factory=dict)
    errors: list[str] = field(default_factory=list)  # what is certain to stop a run
    warnings: list[str] = field(default_factory=list)
    held_back: list[str] = field(default_factory=list)  # why, for each declaration
    plans: dict[str, Plan] = field(default_factory=dict)
    excluded: dict[str, str] = field(default_factory=dict)
    has_unchecked: bool = False  # a run was skipped although the deploy may affect it

    @property
    def is_conclusive(self) -> bool:
        """True if the check has a verdict for each unfinished run that the deploy may affect."""
        return not (self.has_unchecked or self.counts["undecided"])

    @property
    def is_safe(self) -> bool:
        """True if no run or declaration is known to be stopped by the deploy."""
        return self.is_safe_after(kept=0)

    def is_safe_after(self, *, kept: int) -> bool:
        """Return the same once some of the parked runs are resolved."""
        counts = self.counts
        is_stopped = counts["parked"] > kept or counts["failed"] or counts["unhandled"]
        return not (is_stopped or self.held_back or self.errors)


class _Deferred(NamedTuple):
    """A run that stays on its release for `reason`. If not pinned, it tries new code first."""

    task_type: str
    is_dead: bool
    is_pinned: bool
    reason: str


@dataclass(slots=True)
class Check:
    """One check. Without `types`, it covers all unfinished and dead tasks of the queues. It skips
    runs that are pinned to another version, and a release with other source checks its own runs in
    this environment, unless either is in `moved`. With `keep`, it also plans the decisions for the
    runs that would be parked. It never writes."""

    registry: Registry
    client: Client
    queues: Sequence[str]
    types: Collection[str] = ()
    moved: Collection[str] = ()
    timeout_s: float = DEFAULT_TIMEOUT_S
    keep: bool = False
    entry: str = ""  # the MODULE[:NAME] of the registry
    report: Report = field(default_factory=Report)
    fallbacks: Fallbacks = field(init=False)
    # For each release that must check its own runs: those runs, by ID.
    _deferred: dict[str, dict[str, _Deferred]] = field(default_factory=dict)
    _sharing_keys: set[str] = field(default_factory=set)  # the types that have got that warning

    async def run(self, on_progress: Callable[[int, int], object] = lambda *_: None) -> Report:
        """Check every run, and report how many of how many are done. Raises CoordError."""
        self.fallbacks = Fallbacks(self.client, self.registry, self.entry)
        self.report.moved = {name: Counter() for name in self.moved}
        await self._check_source()
        is_moving = await self._check_owners()
        total = await self._count(is_moving=is_moving)

        def show_progress() -> None:
            checked = self.report.counts.total() + self.report.dead.counts.total()
            on_progress(checked, max(checked, total))

        await _run_all(self._jobs(), show_progress)
        for release in self._deferred:
            await self._check_in_release(release, show_progress)
        self._check_workflows()
        return self.report

    async def run_as_release(
        self, release: str, task_ids: Collection[str], on_finding: Callable[[Finding], None]
    ) -> None:
        """Check some runs of the release that the registry was imported from."""
        self.fallbacks = Fallbacks(self.client, self.registry, loaded=release)

        async def check(info: TaskInfo) -> None:
            found, runs = await self._judge(info)
            finding = Finding(
                task_id=info.task_id,
                verdict=found.verdict,
                cause=found.cause,
                is_dead=runs is self.report.dead,
                plan=self.report.plans.pop(info.task_id, None),
                excluded=self.report.excluded.pop(info.task_id, ""),
            )
            on_finding(finding)

        await _run_all(
            partial(check, one) async for one in self._tasks() if one.task_id in task_ids
        )

    async def _check_in_release(self, release: str, on_checked: Callable[[], None]) -> None:
        report, left = self.report, self._deferred[release]
        fallback = await self.fallbacks.of(release)
        assert fallback.unpack is not None

        def add(one: Finding) -> None:
            task_type, _, is_pinned, reason = left.pop(one.task_id)
            found = Preview("behind", reason)
            if one.verdict != "continue":
                changes = fallback.changes and f", and {fallback.changes}"
                found = Preview(one.verdict, f"{reason}{changes}: {one.cause}")
            (report.dead if one.is_dead else report).add(one.task_id, task_type, found)
            if one.plan is not None and is_pinned:
                report.plans[one.task_id] = one.plan
            if one.excluded:
                report.excluded[one.task_id] = one.excluded
            on_checked()

        request = Request(
            endpoints=list(self.client.endpoints),
            release=release,
            task_ids=set(left),
            queues=self.queues,
            timeout_s=self.timeout_s,
            keep=self.keep,
        )
        try:
            await check_in_release(fallback.unpack, request, add)
        except UnusableError as error:
            for task_id, (task_type, is_dead, _, reason) in left.items():
                found = Preview("parked", f"{reason}. {_cannot_continue(release, str(error))}")
                (report.dead if is_dead else report).add(task_id, task_type, found)

    async def _check_source(self) -> None:
        report = self.report
        for found in map(findings_in, self.registry):
            report.errors += found.mistakes
            report.warnings += found.warnings
        for one in rejections_in(self.registry):
            if one.is_certain:
                report.errors.append(f"{one.place}: a run stops here: {one.text}")
            else:
                report.warnings.append(f"{one.place}: a run may stop here: {one.text}")

    def _check_workflows(self) -> None:
        """Build each definition. Otherwise, only the first start would reveal its mistakes."""
        for name, workflow in [*self.registry._workflows.items()]:
            try:
                _ = workflow.definition
            except DefinitionError as error:
                subject = f"workflow {name!r} cannot start"
                self.report.errors += [f"{subject}: {one}" for one in error.problems]
            except Exception as error:  # it may need something that only its submitter has
                self.report.warnings.append(
                    f"workflow {name!r} may not start, because its function raised"
                    f" {type(error).__name__}: {error}"
                )

    async def _check_owners(self) -> bool:
        """Return whether a declaration may be moving to another queue."""
        held, left, former_queues = await self.registry._owners.preview(self.client)
        self.report.held_back += held
        if not held:
            self.report.warnings += [f"{one.message}. {one.advice}" for one in left]
        for queue in sorted(former_queues.difference(self.queues)):
            if task_id := await self._first_run_in(queue):
                self.report.warnings.append(
                    f"queue {queue!r} has unfinished runs of this code, such as {task_id}, which do"
                    f" not move. Check them with {cited('', ('--queues', queue))}, and keep a"
                    " worker on that queue until they have finished"
                )
        return bool(held or former_queues)

    async def _first_run_in(self, queue: str) -> str:
        """Mailbox agents do not count, because they move by themselves."""
        agents = {one.spec.type for one in self.registry.mailboxes.values()}
        types = set(self.registry.types) - agents
        with suppress(NotFoundError, PermissionDeniedError):
            async for info in unfinished_tasks(self.client, queue):
                if info.spec.type in types:
                    return info.task_id
        return ""

    async def _count(self, *, is_moving: bool) -> int:
        """Except in a move, a missing queue may mean a wrong namespace, which must not pass."""
        total = 0
        for queue in self.queues:
            try:
                info = await self.client.queues.get(queue)
            except NotFoundError:
                if not is_moving:
                    raise
                self.report.warnings.append(f"queue {queue!r} does not exist in this namespace")
            else:
                total += info.ready + info.scheduled + info.claimed + info.suspended + info.dead
        return total

    async def _tasks(self) -> AsyncIterator[TaskInfo]:
        for queue in self.queues:
            with suppress(NotFoundError):  # a new queue, which `_count` has reported
                async for info in unfinished_tasks(self.client, queue, with_dead=True):
                    if not self.types or info.spec.type in self.types:
                        yield info

    async def _jobs(self) -> AsyncIterator[_Job]:
        async for info in self._tasks():
            yield partial(self._check_task, info)
        for name, agent in self.registry.mailboxes.items():
            spec = agent.spec
            if spec.queue in self.queues and (not self.types or spec.type in self.types):
                async for task_id in self._saved_states(name):
                    yield partial(self._check_state, task_id, spec.type)

    async def _check_task(self, info: TaskInfo) -> None:
        found, runs = await self._judge(info)
        if not _is_dead(info):
            for name in self.report.moved.keys() & {info.release, pinned_version(info)}:
                self.report.moved[name][found.verdict] += 1
        if found.verdict == "behind" and (await self.fallbacks.of(info.release)).unpack:
            is_dead, is_pinned = runs is self.report.dead, await self._needs_release(info)
            deferred = _Deferred(info.spec.type, is_dead, is_pinned, found.cause)
            self._deferred.setdefault(info.release, {})[info.task_id] = deferred
        else:
            runs.add(info.task_id, info.spec.type, found)

    async def _judge(self, info: TaskInfo) -> tuple[Preview, Runs]:
        """Return the verdict for a run, and where it counts."""
        version = pinned_version(info)
        runs = self.report.dead if _is_dead(info) else self.report
        if version not in ("", self.registry.version, *self.moved):
            found = Preview("skipped", f"pinned to version {version!r}")
        elif info.return_cause == ReturnCause.LOST_LOCK:
            reason = shown_reason(info.parked, ReturnCause.LOST_LOCK)
            found = Preview("parked", reason)  # no code or release can continue it
            if self.keep:
                self.report.excluded[info.task_id] = reason
        elif await self._needs_release(info):
            found = await self._with_release(info, _NOT_REPLAYED)
        elif runs is self.report:
            found = await self._preview(recording_of(self.client, info))
            if info.task_id not in self.report.plans:  # otherwise it moves to the new code
                found = await self._with_release(info, found)
        else:
            found, runs = await self._preview_retry(info)
        return found, runs

    async def _needs_release(self, info: TaskInfo) -> bool:
        """Return whether a worker would give the run to other code than this."""
        if not info.claim.is_bound or info.release in self.moved:
            return False
        found = await self.fallbacks.of(info.release)
        is_unknown = found.pinned is not None and found.pinned.lacks(
            info.spec.queue, info.spec.type
        )
        return not (found.is_local or is_unknown)

    async def _preview_retry(self, info: TaskInfo) -> tuple[Preview, Runs]:
        """Return what a retry of a dead run would do, and where that counts. It fails the check if
        the code stops the run, other than with the error that the run has died of. The cluster
        takes no decision about a dead run, so with `keep`, being parked is accepted.

        A preview stops at the last recorded outcome, so it does not get past the run's failure."""
        try:
            dead = await recording_of(self.client, info)
            claim = dead.claim._replace(attempt=1, lost_leases=0)
            retried = dead._replace(claim=claim, state="ready")
            found = await preview(self.registry, retried, self.client, self.timeout_s)
            self._warn_of_shared_keys(retried, found)
        except _UNREADABLE as error:
            return _unreadable(error), self.report.dead
        if found.verdict == "continue":
            cause = portable(dead.error).partition("\n")[0]
            found = Preview("undecided", f"it fits the code, but may fail again with: {cause}")
        found = await self._with_release(info, found)
        is_stopped = {
            "parked": not self.keep,
            "failed": found.cause not in portable(dead.error),
            "unhandled": True,
        }.get(found.verdict)
        if is_stopped and shows_strict_rules(claim):
            return found._replace(
                cause=f"it is dead, and after a retry, {found.cause}"
            ), self.report
        return found, self.report.dead

    async def _with_release(self, info: TaskInfo, found: Preview) -> Preview:
        """Return the verdict for a run that its release may continue."""
        if not info.release or found.verdict not in ("parked", "unhandled"):
            return found
        fallback = await self.fallbacks.of(info.release)
        if fallback.is_local:
            return found  # the replay has used the release's own code
        if problem := fallback.problem:
            return found._replace(cause=f"{found.cause}. {_cannot_continue(info.release, problem)}")
        self.report.excluded.pop(info.task_id, None)
        if found.doubt:
            return Preview("undecided", found.doubt)
        reason = found.cause.partition(". ")[0]
        if fallback.changes and fallback.obstacle:
            changed = f"{reason}, and libraries have changed: {fallback.changes}"
            return Preview("undecided", f"{changed}. It was not replayed: {fallback.obstacle}")
        if fallback.obstacle and found is _NOT_REPLAYED:
            self.report.has_unchecked |= not (fallback.is_foreign or _is_dead(info))
            return Preview("skipped", f"{PINNED}, and was not checked: {fallback.obstacle}")
        return Preview("behind", reason)

    async def _preview(self, reading: Awaitable[Recording]) -> Preview:
        try:
            recording = await reading
            found = await preview(self.registry, recording, self.client, self.timeout_s)
            self._warn_of_shared_keys(recording, found)
            if self.keep and found.verdict == "parked":
                await self._plan(recording, found)
        except _UNREADABLE as error:
            return _unreadable(error)
        return found

    def _warn_of_shared_keys(self, recording: Recording, found: Preview) -> None:
        """One run of each type serves as the example, because keys often contain IDs."""
        claim = recording.claim
        if found.shared_keys and claim.type not in self._sharing_keys:
            self._sharing_keys.add(claim.type)
            self.report.warnings.append(
                f"in {claim.task_id} ({claim.type}), several steps share the key"
                f" {min(found.shared_keys)!r}, and only the first has run. In a new run, each of"
                " them runs. If that is wrong, make the step once and keep its result in a variable"
            )

    async def _plan(self, recording: Recording, found: Preview) -> None:
        task_id = recording.claim.task_id
        try:
            plan = await plan_for(self.registry, recording, found, self.client, self.timeout_s)
        except NotKeptError as error:
            self.report.excluded[task_id] = str(error)
        else:
            self.report.plans[task_id] = plan

    async def _saved_states(self, agent: str) -> AsyncIterator[str]:
        """Yield the dead and cancelled tasks whose states the next messages will resume."""
        pages = Pager(self.client._core, None).pages(
            LIST_MAILBOXES, ListMailboxesRequest(prefix=agent), "mailboxes", after_name="name"
        )
        try:
            async for reply in pages:
                for one in reply.mailboxes:
                    if one.saved_by_task_id and f"{one.name}/".startswith(f"{agent}/"):
                        yield one.saved_by_task_id
        except PermissionDeniedError as error:
            self.report.warnings.append(
                f"the states that dead tasks of agent {agent!r} have left were not checked: {error}"
            )

    async def _check_state(self, task_id: str, task_type: str) -> None:
        async def state() -> Recording:
            found = await read_recording(self.client, task_id)
            claim = found.claim._replace(type=task_type, handover=None)
            return Recording(claim, "ready").with_journal(found.journal[:1])

        self.report.add(task_id, task_type, await self._preview(state()))


async def _run_all(jobs: AsyncIterator[_Job], on_done: Callable[[], None] = lambda: None) -> None:
    running = set[asyncio.Future[None]]()

    async def until_at_most(count: int) -> None:
        while len(running) > count:
            done, _ = await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
            running.difference_update(done)
            await asyncio.gather(*done)
            on_done()

    try:
        async for job in jobs:
            running.add(asyncio.ensure_future(job()))
            await until_at_most(_CONCURRENT_RUNS - 1)
        await until_at_most(0)
    finally:
        for one in running:
            one.cancel()


def _is_dead(info: TaskInfo) -> bool:
    return TaskState(info.state) is TaskState.DEAD


def _cannot_continue(release: str, problem: str) -> str:
    return f"Its release {release} cannot continue it: {problem}"


def _unreadable(error: Exception) -> Preview:
    return Preview("undecided", f"the run cannot be read: {error}")
