"""Schedules: requests to commands, and records to messages."""

from __future__ import annotations

from typing import Any, Final

from coord.core.base.levels import SCHEDULES_LEVEL
from coord.core.base.limits import MAX_DECLARER_QUEUES
from coord.core.schedules.commands import (
    BackfillSchedule,
    DeleteSchedule,
    PauseSchedule,
    PutSchedule,
    ResumeSchedule,
    ScheduledWorkflow,
    SchedulePut,
    ScheduleTriggered,
    TriggerSchedule,
)
from coord.core.schedules.firing import FireSchedule
from coord.core.schedules.records import Schedule, Timing
from coord.node.codec.deployments import app_version_in
from coord.node.codec.lookup import header_only
from coord.node.codec.row import Kind, row_of
from coord.node.codec.scheduling import needs_message
from coord.node.codec.tasks.specs import spec_in
from coord.node.codec.workflows.definitions import facts_in, put_facts
from coord.pb import schedule_pb2 as pb


class ScheduleKind(Kind):
    """The commands about schedules."""

    PUT_SCHEDULE = 430
    PAUSE_SCHEDULE = 431
    RESUME_SCHEDULE = 432
    DELETE_SCHEDULE = 433
    TRIGGER_SCHEDULE = 434
    BACKFILL_SCHEDULE = 435
    FIRE_SCHEDULE = 436


def _timing_in(spec: pb.ScheduleSpec) -> Timing:
    return Timing(spec.cron, spec.time_zone, spec.every_ms)


def _put(m: pb.PutScheduleRequest) -> PutSchedule:
    spec, workflow = m.spec, None
    if spec.HasField("workflow"):
        given, attributes = spec.workflow, facts_in(spec.workflow.attributes)
        workflow = ScheduledWorkflow(given.definition, given.input, attributes, given.retention_ms)
    return PutSchedule(
        m.name,
        _timing_in(spec),
        spec_in(spec.task) if spec.HasField("task") else None,
        workflow,
        spec.overlap,
        spec.catch_up_ms if spec.HasField("catch_up_ms") else None,
        spec.jitter_ms,
        m.paused,
        app_version_in(m),
        _timing_in(m.same_as) if m.HasField("same_as") else None,
        tuple(m.declared_in[: MAX_DECLARER_QUEUES + 1]),  # enough to be refused
        m.expected,
    )


def spec_message(schedule: Schedule) -> pb.ScheduleSpec:
    """Return the settings of a schedule."""
    message = pb.ScheduleSpec(**schedule.timing._asdict(), **schedule.policy._asdict())
    target = schedule.target
    options: dict[str, Any] = dict(target.options)
    if target.definition:
        message.workflow.CopyFrom(
            pb.ScheduledWorkflow(definition=target.definition, input=schedule.payload, **options)
        )
        put_facts(target.labels, message.workflow.attributes)
        return message
    for name, value in options.items():
        setattr(message.task, name, value)
    message.task.payload = schedule.payload
    message.task.labels.update(dict(target.labels))
    if target.needs is not None:
        message.task.needs.CopyFrom(needs_message(target.needs))
    return message


K = ScheduleKind

ROWS: Final = (
    row_of(K.PUT_SCHEDULE, PutSchedule, _put, reply=SchedulePut, level=SCHEDULES_LEVEL),
    row_of(K.PAUSE_SCHEDULE, PauseSchedule, level=SCHEDULES_LEVEL),
    row_of(K.RESUME_SCHEDULE, ResumeSchedule, level=SCHEDULES_LEVEL),
    row_of(K.DELETE_SCHEDULE, DeleteSchedule, level=SCHEDULES_LEVEL),
    row_of(K.TRIGGER_SCHEDULE, TriggerSchedule, reply=ScheduleTriggered, level=SCHEDULES_LEVEL),
    # The service adds the number of runs, which only a calendar knows.
    row_of(
        K.BACKFILL_SCHEDULE,
        BackfillSchedule,
        encode=header_only(pb.BackfillScheduleResponse),
        level=SCHEDULES_LEVEL,
    ),
    row_of(
        K.FIRE_SCHEDULE,
        FireSchedule,
        encode=header_only(pb.FireScheduleResponse),
        request=pb.FireScheduleRequest,
        level=SCHEDULES_LEVEL,
    ),
)
