"""Schedules, which start tasks and workflows by a cron expression or at an interval."""

from __future__ import annotations

import builtins
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from datetime import datetime, tzinfo
from typing import Any

from coord.client.context import ClientContext
from coord.client.deployments import declarer
from coord.client.durations import Duration, to_ms
from coord.client.paging import Pager
from coord.client.schedules.types import OVERLAPS, Overlap, Schedule, overlap_number, unix_ms_of
from coord.client.task_spec import TaskSpec
from coord.client.tasks.convert import spec_from, spec_message
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import NotFoundError
from coord.client.transport.stale import Stale
from coord.client.unkeyed import ReportsUnkeyed
from coord.client.values import data_of
from coord.client.workflow_types import FactValue
from coord.client.workflows.convert import fact_messages, facts_from
from coord.client.workflows.definitions import AnyDefinition, definition_of
from coord.client.workflows.workflows import Workflows
from coord.pb import schedule_pb2 as pb
from coord.pb.common_pb2 import RequestHeader
from coord.workflow.bundle import Bundle

_SERVICE = "/coord.v1.Schedules/"
PUT_SCHEDULE = ClientMethod(_SERVICE + "Put", pb.PutScheduleRequest, pb.PutScheduleResponse)
GET_SCHEDULE = ClientMethod(_SERVICE + "Get", pb.GetScheduleRequest, pb.GetScheduleResponse)
LIST_SCHEDULES = ClientMethod(
    _SERVICE + "List", pb.ListSchedulesRequest, pb.ListSchedulesResponse, bulky=True
)
PAUSE_SCHEDULE = ClientMethod(_SERVICE + "Pause", pb.PauseScheduleRequest, pb.PauseScheduleResponse)
RESUME_SCHEDULE = ClientMethod(
    _SERVICE + "Resume", pb.ResumeScheduleRequest, pb.ResumeScheduleResponse
)
TRIGGER_SCHEDULE = ClientMethod(
    _SERVICE + "Trigger", pb.TriggerScheduleRequest, pb.TriggerScheduleResponse
)
BACKFILL_SCHEDULE = ClientMethod(
    _SERVICE + "Backfill", pb.BackfillScheduleRequest, pb.BackfillScheduleResponse
)
DELETE_SCHEDULE = ClientMethod(
    _SERVICE + "Delete", pb.DeleteScheduleRequest, pb.DeleteScheduleResponse
)

_declared_in: ContextVar[Sequence[str]] = ContextVar("declared_in", default=())


@contextmanager
def declared_in(queues: Sequence[str]) -> Iterator[None]:
    """For the SDK: the block stores schedules from the code of the workers of these queues."""
    token = _declared_in.set(queues)
    try:
        yield
    finally:
        _declared_in.reset(token)


class Schedules(ReportsUnkeyed):
    """Start tasks and workflows at due times; see docs/guides/schedules.md. Methods that name a
    schedule raise NotFoundError (SCHEDULE_NOT_FOUND) if it does not exist."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core

    async def put(
        self,
        name: str,
        cron: str = "",
        *,
        tz: str | tzinfo = "",
        every_ms: Duration = 0,
        task: TaskSpec | None = None,
        workflow: AnyDefinition | None = None,
        input: object = b"",  # noqa: A002 - as in `Workflows.start`
        attributes: Mapping[str, FactValue] | None = None,
        retention_ms: Duration = 0,
        overlap: Overlap = "allow",
        catch_up_ms: Duration | None = None,
        jitter_ms: Duration = 0,
        paused: bool = False,
        timeout_ms: Duration | None = None,
    ) -> str:
        """Create a schedule or replace its settings. Returns "created", "updated" or "unchanged".

        Give either `cron`, with an IANA zone name or a `ZoneInfo` in `tz` (default: UTC), or
        `every_ms`. Give either a `task`, or a `workflow` with the `input`, `attributes` and
        `retention_ms` of `workflows.start`.

        `overlap` decides what happens while the previous run has not finished. A run starts up to
        `jitter_ms` after its due time, and is missed if it cannot start within `catch_up_ms`
        (default: one hour, or 366 days with `overlap="queue"`). `paused` applies only to a new
        schedule: an existing one keeps its pause, its counters and its position.

        Raises InvalidArgumentError for a bad expression or zone, with the metadata `position`.
        """
        spec = pb.ScheduleSpec(
            cron=cron,
            time_zone=str(tz) if isinstance(tz, tzinfo) else tz,
            every_ms=to_ms(every_ms),
            overlap=_overlap(overlap),
            catch_up_ms=to_ms(catch_up_ms),
            jitter_ms=to_ms(jitter_ms),
            task=None if task is None else spec_message(task),
        )
        found = None if workflow is None else definition_of(workflow)
        if found is not None:
            spec.workflow.CopyFrom(
                pb.ScheduledWorkflow(
                    definition=found.digest if isinstance(found, Bundle) else found,
                    input=data_of(input),
                    attributes=fact_messages(attributes),
                    retention_ms=to_ms(retention_ms),
                )
            )
        elif input != b"" or attributes or retention_ms:
            raise TypeError(
                "input, attributes and retention_ms apply to a workflow: put the payload and the "
                "options of a task in its TaskSpec"
            )

        version, queues = declarer(), _declared_in.get()

        def build(header: RequestHeader) -> pb.PutScheduleRequest:
            return pb.PutScheduleRequest(
                header=header,
                version=version,
                declared_in=queues,
                name=name,
                spec=spec,
                paused=paused,
            )

        try:
            return (await self._core.write(PUT_SCHEDULE, build, timeout_ms)).outcome
        except NotFoundError as error:
            if error.reason != "DEFINITION_NOT_FOUND" or not isinstance(found, Bundle):
                raise
        stored = await Workflows(self._core).put(found, timeout_ms=timeout_ms)
        spec.workflow.definition = stored.digest
        return (await self._core.write(PUT_SCHEDULE, build, timeout_ms)).outcome

    async def get(
        self, name: str, *, stale: Stale | None = None, timeout_ms: Duration | None = None
    ) -> Schedule:
        """Return a schedule with its next five due times."""
        request = pb.GetScheduleRequest(name=name)
        reply = await self._core.read(GET_SCHEDULE, request, timeout_ms, stale=stale)
        return _schedule_from(reply.schedule)

    async def list(
        self,
        prefix: str = "",
        *,
        after: str = "",
        limit: int | None = None,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[Schedule]:
        """Return the schedules whose names start with `prefix`, in order, each with its next due
        time. For the next page of a `limit`, pass the last name as `after`."""
        request = pb.ListSchedulesRequest(prefix=prefix, after=after)
        pager = Pager(self._core, timeout_ms, limit, stale, per_page=True)
        return await pager.collect(
            LIST_SCHEDULES, request, "schedules", _schedule_from, after="name"
        )

    async def pause(
        self, name: str, reason: str = "", *, timeout_ms: Duration | None = None
    ) -> None:
        """Stop starting runs, including those of a backfill. Existing runs continue."""

        def build(header: RequestHeader) -> pb.PauseScheduleRequest:
            return pb.PauseScheduleRequest(header=header, name=name, reason=reason)

        await self._core.write(PAUSE_SCHEDULE, build, timeout_ms)

    async def resume(self, name: str, *, timeout_ms: Duration | None = None) -> None:
        """Continue with the next due time. Those during the pause run only by `backfill`."""

        def build(header: RequestHeader) -> pb.ResumeScheduleRequest:
            return pb.ResumeScheduleRequest(header=header, name=name)

        await self._core.write(RESUME_SCHEDULE, build, timeout_ms)

    async def trigger(
        self, name: str, *, force: bool = False, timeout_ms: Duration | None = None
    ) -> str:
        """Start a run now, even if the schedule is paused, and return its task or workflow ID.

        Raises FailedPreconditionError (SCHEDULE_BUSY) if the previous run has not finished, unless
        the overlap policy is "allow" or `force` is set.
        """

        if self._on_unkeyed is not None:
            self._on_unkeyed("schedules.trigger")

        def build(header: RequestHeader) -> pb.TriggerScheduleRequest:
            return pb.TriggerScheduleRequest(header=header, name=name, force=force)

        return (await self._core.write(TRIGGER_SCHEDULE, build, timeout_ms)).run_id

    async def backfill(
        self,
        name: str,
        start: datetime | int,
        end: datetime | int | None = None,
        *,
        timeout_ms: Duration | None = None,
    ) -> int:
        """Run each due time from `start` up to but excluding `end` (default: now), whether or not
        it has run before, and return their number. An int is Unix time in milliseconds.

        The runs start in the background, in order, and one at a time unless the overlap policy is
        "allow". Raises FailedPreconditionError (SCHEDULE_BUSY) during another backfill.
        """
        if self._on_unkeyed is not None:
            self._on_unkeyed("schedules.backfill")
        start_ms = unix_ms_of("start", start)
        end_ms = 0 if end is None else max(unix_ms_of("end", end), 1)

        def build(header: RequestHeader) -> pb.BackfillScheduleRequest:
            return pb.BackfillScheduleRequest(
                header=header, name=name, start_unix_ms=start_ms, end_unix_ms=end_ms
            )

        return (await self._core.write(BACKFILL_SCHEDULE, build, timeout_ms)).runs

    async def cancel_backfill(self, name: str, *, timeout_ms: Duration | None = None) -> None:
        """Start no more runs of the backfill in progress, if there is one."""

        def build(header: RequestHeader) -> pb.BackfillScheduleRequest:
            return pb.BackfillScheduleRequest(header=header, name=name, cancel=True)

        await self._core.write(BACKFILL_SCHEDULE, build, timeout_ms)

    async def delete(self, name: str, *, timeout_ms: Duration | None = None) -> None:
        """Delete a schedule. Existing runs continue."""

        def build(header: RequestHeader) -> pb.DeleteScheduleRequest:
            return pb.DeleteScheduleRequest(header=header, name=name)

        await self._core.write(DELETE_SCHEDULE, build, timeout_ms)


def _overlap(overlap: str) -> Any:
    return overlap_number(overlap)


def _schedule_from(info: pb.ScheduleInfo) -> Schedule:
    spec, backfill = info.spec, (info.backfill_start_unix_ms, info.backfill_end_unix_ms)
    return Schedule(
        name=info.name,
        cron=spec.cron,
        tz=spec.time_zone,
        every_ms=spec.every_ms,
        overlap=OVERLAPS[spec.overlap],
        catch_up_ms=spec.catch_up_ms,
        jitter_ms=spec.jitter_ms,
        task=spec_from(spec.task) if spec.HasField("task") else None,
        workflow=info.workflow_name,
        definition=spec.workflow.definition,
        input=spec.workflow.input,
        attributes=facts_from(spec.workflow.attributes),
        retention_ms=spec.workflow.retention_ms,
        state=info.state,
        explanation=info.explanation,
        paused=info.paused,
        retired_by=info.retired_by,
        author=info.author,
        next_unix_ms=tuple(info.next_unix_ms),
        last_run_id=info.last_run_id,
        last_run_is_workflow=info.last_run_is_workflow,
        last_due_unix_ms=info.last_due_unix_ms,
        started=info.started,
        skipped=info.skipped,
        missed=info.missed,
        last_error=info.last_error,
        backfill_unix_ms=backfill if any(backfill) else None,
    )
