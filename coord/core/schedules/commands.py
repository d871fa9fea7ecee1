"""The schedule domain, and the commands of its users.

Changing a schedule needs `write` on its name. A command that causes runs also needs the rights to
start them directly."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import field
from functools import partial
from typing import Any, Final

from coord.common.pointers import MARK, STRAY_MARK
from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.authors import author_in, refuse_task_token
from coord.core.base.bounds import (
    check_bytes,
    check_duration,
    check_range,
    invalid,
    too_large,
    validate_name,
)
from coord.core.base.context import Caller, Context
from coord.core.base.levels import (
    DECLARATIONS_LEVEL,
    FOLLOW_CODE_LEVEL,
    MANUAL_SCHEDULES_LEVEL,
    SCHEDULES_LEVEL,
)
from coord.core.base.limits import LIMITS, MAX_DECLARER_QUEUES, Limits
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.base.replies import ReplyKind
from coord.core.base.request import Done
from coord.core.domain import CommandSpec, Domain, Trim, always
from coord.core.schedules.changes import (
    begin_change,
    continue_from_now,
    end_change,
    is_retired,
    pause,
    store,
)
from coord.core.schedules.errors import SENTENCES, backfill_is_open, run_is_open, schedule_not_found
from coord.core.schedules.firing import FIRE
from coord.core.schedules.records import (
    MAX_TIME_MS,
    Backfill,
    Declarer,
    Overlap,
    Policy,
    Schedule,
    Target,
    Timing,
    encode_schedule,
    share_settings,
    target_of_task,
)
from coord.core.schedules.runs import START_US, check_rights, run_id_of, start_run
from coord.core.schedules.state import (
    ScheduleTables,
    check,
    make_tables,
    rebuild,
    schedule_tables,
    tables_size,
)
from coord.core.schedules.undeclared import adopt_stored, follow_catalog, is_undeclared
from coord.core.scheduling.admission import unknown_limit
from coord.core.scheduling.declarations import Declaration, Declared
from coord.core.scheduling.versions import AppVersion, check_app_version
from coord.core.state import State
from coord.core.tasks.legacy import STORED_TASK_TRIMS
from coord.core.tasks.queues.quota import check_room
from coord.core.tasks.spec import TaskSpec, check_spec
from coord.core.workflows.definitions.validation import check_attributes
from coord.core.workflows.operations.common import definition_here
from coord.core.workflows.state.records import Facts

_SERVICE: Final = "coord.v1.Schedules"
_MIN_EVERY_MS: Final = 100
_MIN_CATCH_UP_MS: Final = 1_000  # every start is a little late
_DEFAULT_CATCH_UP_MS: Final = 3_600_000
_OWN_LABELS: Final = 2  # that each run gets


def _name(command: Any) -> str:
    name: str = command.name
    return name


def _named(state: State, namespace: str, command: Any) -> Iterable[Span]:
    return (only(command.name),)


_WRITES: Final = (Need(Verb.WRITE, Thing.SCHEDULE, _named),)


def _may_start(state: State, caller: Caller, namespace: str, command: Any) -> Rejected | None:
    tables = schedule_tables(state)
    schedule = tables.schedules.get((namespace, command.name))
    return None if schedule is None else check_rights(tables, caller, namespace, schedule.target)


def _validate_name(command: Any, level: int) -> Rejected | None:
    return validate_name("name", command.name)


# ---- put


class ScheduledWorkflow(NamedTuple):
    """See coord.v1.ScheduledWorkflow."""

    definition: str
    input: bytes = b""
    attributes: Facts = ()
    retention_ms: int = 0


@dataclass(slots=True)
class PutSchedule:
    """Create a schedule or replace its settings. The leader has checked the cron expression."""

    name: str
    timing: Timing
    task: TaskSpec | None = None
    workflow: ScheduledWorkflow | None = None
    overlap: int = 0
    catch_up_ms: int | None = None
    jitter_ms: int = 0
    paused: bool = False
    version: AppVersion | None = field(default=None, hash=False)  # that declares it
    same_as: Timing | None = field(default=None, hash=False)  # it has the same due times
    declared_in: tuple[str, ...] = field(default=(), hash=False)  # see `Declarer.queues`
    expected: int = field(default=0, hash=False)  # see `coord.core.preconditions`


class SchedulePut(NamedTuple):
    """`outcome`: "created", "updated", "unchanged" or "deferred"."""

    outcome: str
    revision: int


def _validate_put(command: PutSchedule, level: int) -> Rejected | None:
    if not 0 <= command.overlap < len(Overlap):
        return invalid("overlap", "overlap must be one of ALLOW, SKIP, QUEUE, CANCEL")
    catch_up_ms = _policy_in(command).catch_up_ms
    return (
        validate_name("name", command.name)
        or _validate_timing(command.timing)
        or check_app_version(command.version)
        or _validate_queues(command.declared_in)
        or check_range("catch_up_ms", catch_up_ms, _MIN_CATCH_UP_MS, LIMITS.max_duration_ms)
        or check_duration("jitter_ms", command.jitter_ms)
        or _validate_target(command.task, command.workflow)
        or _validate_payload(_payload_in(command))
    )


def _validate_queues(queues: tuple[str, ...]) -> Rejected | None:
    if len(queues) > MAX_DECLARER_QUEUES:
        return too_large("declared_in", len(queues), MAX_DECLARER_QUEUES, "items")
    return next(filter(None, [validate_name("declared_in", one) for one in queues]), None)


def _validate_timing(timing: Timing) -> Rejected | None:
    if bool(timing.cron) == bool(timing.every_ms):
        return invalid("cron", "a schedule needs either a cron expression or an interval")
    if timing.cron:
        return validate_name("cron", timing.cron) or validate_name(
            "time_zone", timing.time_zone, empty_allowed=True
        )
    if timing.time_zone:
        return invalid("time_zone", "an interval has no time zone: use a cron expression")
    return check_range("every_ms", timing.every_ms, _MIN_EVERY_MS, LIMITS.max_duration_ms)


def _validate_target(task: TaskSpec | None, workflow: ScheduledWorkflow | None) -> Rejected | None:
    if workflow is not None and task is None:
        return (
            validate_name("definition", workflow.definition)
            or _check_room("attributes", len(workflow.attributes), LIMITS.max_facts)
            or check_attributes("attributes", workflow.attributes)
            or check_duration("retention_ms", workflow.retention_ms)
        )
    if workflow is not None or task is None:
        return invalid("task", "a schedule starts either a task or a workflow")
    if task.idempotency_key or task.not_before_unix_ms:
        field = "idempotency_key" if task.idempotency_key else "not_before_unix_ms"
        return invalid(field, f"{field} applies to a single task, so a schedule cannot set it")
    return _check_room("labels", len(task.labels), LIMITS.max_labels) or check_spec(task)


def _check_room(field: str, count: int, limit: int) -> Rejected | None:
    most = limit - _OWN_LABELS
    return too_large(field, count, most, "items") if count > most else None


def _validate_payload(payload: bytes) -> Rejected | None:
    if MARK in payload:
        return invalid("payload", f"payload {STRAY_MARK}")
    return check_bytes("payload", payload, LIMITS.max_schedule_payload_bytes)


def _policy_in(command: PutSchedule) -> Policy:
    catch_up_ms = command.catch_up_ms
    if catch_up_ms is None:
        is_queued = command.overlap == Overlap.QUEUE
        catch_up_ms = LIMITS.max_duration_ms if is_queued else _DEFAULT_CATCH_UP_MS
    return Policy(command.overlap, catch_up_ms, command.jitter_ms)


def _payload_in(command: PutSchedule) -> bytes:
    if command.workflow is not None:
        return command.workflow.input
    assert command.task is not None
    payload = command.task.payload
    assert isinstance(payload, bytes)  # this request is never compressed
    return payload


def _target_in(command: PutSchedule) -> Target:
    workflow = command.workflow
    if workflow is None:
        assert command.task is not None
        return target_of_task(command.task)
    options = (("retention_ms", workflow.retention_ms),) if workflow.retention_ms else ()
    return Target(workflow.definition, options, workflow.attributes, None)


def _may_put(state: State, caller: Caller, namespace: str, command: PutSchedule) -> Rejected | None:
    refused = refuse_task_token(state.level, caller, "schedules")
    return refused or check_rights(schedule_tables(state), caller, namespace, _target_in(command))


def _check_references(ctx: Context, tables: ScheduleTables, target: Target) -> Rejected | None:
    """Refuse an unknown definition or limit now, rather than at the first due time."""
    if target.definition:
        stored = definition_here(ctx, tables.flows, target.definition)
        return stored if isinstance(stored, Rejected) else None
    needs = target.needs
    return None if needs is None else unknown_limit(tables.tasks.scheduling, ctx.namespace, needs)


def _check_quotas(
    ctx: Context, tables: ScheduleTables, found: Schedule | None, new: Schedule
) -> Rejected | None:
    if (
        found is None
        and len(tables.schedules) >= ctx.limits.max_schedules
        and not ctx.has_reserve("schedules")
    ):
        return limit_exceeded("schedules", ctx.limits.max_schedules)
    growth = new.size - (0 if found is None else found.size)
    return check_room(ctx, tables.tasks, 0, growth) if growth > 0 else None


def _put(ctx: Context, tables: ScheduleTables, command: PutSchedule) -> Rejected | SchedulePut:
    name, target, payload = ctx.name(command.name), _target_in(command), _payload_in(command)
    refused = _check_references(ctx, tables, target)
    if refused is not None:
        return refused
    policy, author = _policy_in(command), author_in(ctx, SCHEDULES_LEVEL)
    new = Schedule(name, command.timing, policy, target, payload, author, 0, ctx.wall_ms)
    share_settings(new)
    new.declarer = Declarer(command.declared_in) if command.declared_in else None
    found = tables.schedules.get(name)
    refused = _check_quotas(ctx, tables, found, new)
    if refused is not None:
        return refused
    new.pause = "" if command.paused else None
    new.is_manual = command.version is None and ctx.level >= MANUAL_SCHEDULES_LEVEL
    outcome = "deferred"
    applies = command.version is None or _declare(ctx, tables, command.version, new)
    if isinstance(applies, Rejected):
        return applies
    if applies:
        if found is not None and found.timing == command.same_as:
            new.timing = found.timing
        outcome = store(ctx, tables, new, "" if command.version is None else command.version.name)
        adopt_stored(ctx, tables, name, command.declared_in)
    if outcome != "unchanged" and ctx.rules is not None:  # every worker that starts sends a put
        ctx.rules.record_managing(command)
    return SchedulePut(outcome, ctx.revision)


def _declare(
    ctx: Context, tables: ScheduleTables, declarer: AppVersion, new: Schedule
) -> Rejected | bool:
    """Keep a schedule for a version, and return whether it applies now."""
    versions, name = tables.tasks.scheduling.versions, new.name
    declared = Declaration(encode_schedule(name, new), new.size, name not in tables.schedules)
    applies = versions.record(ctx, declarer, Declared.SCHEDULE, name[1], declared)
    stored = tables.flows.definitions.get(ctx.name(new.target.definition))
    if stored is not None and not isinstance(applies, Rejected):
        version = versions.known[ctx.name(declarer.name)]
        versions.note_definition(ctx, version, stored.definition.name, stored.digest)
    return applies


def _without_level_9(command: PutSchedule) -> None:
    command.version = command.same_as = None


def _without_queues(command: PutSchedule) -> None:
    command.declared_in = ()


def _exists(state: State, namespace: str, command: PutSchedule) -> bool:
    """Workers must be able to restart in a full cluster, to work off its backlog."""
    return (namespace, command.name) in schedule_tables(state).schedules


PUT: Final = CommandSpec(
    PutSchedule,
    _put,
    access=Access(f"{_SERVICE}/Put", _WRITES, _name, rule=_may_put),
    validate=_validate_put,
    grows=always,
    continues=_exists,
    trims=(
        Trim(DECLARATIONS_LEVEL, _without_level_9, optional=True),
        Trim(FOLLOW_CODE_LEVEL, _without_queues, optional=True),
        *STORED_TASK_TRIMS,
    ),
)


# ---- pause, resume and delete


@dataclass(slots=True)
class PauseSchedule:
    """Stop starting runs, including those of a backfill."""

    name: str
    reason: str = ""


def _validate_pause(command: PauseSchedule, level: int) -> Rejected | None:
    return validate_name("name", command.name) or validate_name(
        "reason", command.reason, empty_allowed=True
    )


def _pause(ctx: Context, tables: ScheduleTables, command: PauseSchedule) -> Rejected | Done:
    found = tables.schedules.get(ctx.name(command.name))
    if found is None:
        return schedule_not_found(command.name)
    schedule = begin_change(tables, found)
    earlier = "" if is_retired(ctx, schedule) else schedule.pause
    pause(ctx, schedule, command.reason or earlier or "")
    if schedule.backfill is not None:
        schedule.backfill = schedule.backfill._replace(held=True)
    return end_change(ctx, tables, schedule)


PAUSE: Final = CommandSpec(
    PauseSchedule,
    _pause,
    access=Access(f"{_SERVICE}/Pause", _WRITES, _name, always),
    validate=_validate_pause,
)


@dataclass(slots=True)
class ResumeSchedule:
    """Continue a paused schedule with its next due time."""

    name: str


def _resume(ctx: Context, tables: ScheduleTables, command: ResumeSchedule) -> Rejected | Done:
    found = tables.schedules.get(ctx.name(command.name))
    if found is None:
        return schedule_not_found(command.name)
    if found.pause is None:
        return Done(ctx.revision)
    schedule = begin_change(tables, found)
    declarer = schedule.declarer
    if declarer is not None and (declarer.retired_ms or is_undeclared(tables, schedule)):
        schedule.declarer = Declarer(declarer.queues)  # so that no restart pauses it again
    schedule.pause = schedule.paused_by = None
    continue_from_now(ctx, schedule)
    if schedule.backfill is not None:
        schedule.backfill = schedule.backfill._replace(held=False)
    return end_change(ctx, tables, schedule)


RESUME: Final = CommandSpec(
    ResumeSchedule,
    _resume,
    access=Access(f"{_SERVICE}/Resume", _WRITES, _name, always, _may_start),
    validate=_validate_name,
)


@dataclass(slots=True)
class DeleteSchedule:
    """Delete a schedule. Its runs continue."""

    name: str
    expected: int = field(default=0, hash=False)  # see `coord.core.preconditions`


def _delete(ctx: Context, tables: ScheduleTables, command: DeleteSchedule) -> Rejected | Done:
    found = tables.schedules.get(ctx.name(command.name))
    if found is None:
        return schedule_not_found(command.name)
    tables.leave(found)
    tables.schedules.remove(found.name)
    return Done(ctx.next_revision())


DELETE: Final = CommandSpec(
    DeleteSchedule,
    _delete,
    access=Access(f"{_SERVICE}/Delete", _WRITES, _name, always),
    validate=_validate_name,
)


# ---- trigger and backfill


@dataclass(slots=True)
class TriggerSchedule:
    """Start a run for the caller, with the current time as its due time."""

    name: str
    force: bool = False
    expected: int = field(default=0, hash=False)  # see `coord.core.preconditions`


class ScheduleTriggered(NamedTuple):
    run_id: str
    revision: int


def _trigger_cost(state: State, namespace: str, command: TriggerSchedule) -> int:
    return START_US


def _trigger(
    ctx: Context, tables: ScheduleTables, command: TriggerSchedule
) -> Rejected | ScheduleTriggered:
    found = tables.schedules.get(ctx.name(command.name))
    if found is None:
        return schedule_not_found(command.name)
    previous = tables.open_run(found)
    if previous is not None and not command.force:
        return run_is_open(command.name, run_id_of(previous))
    schedule = begin_change(tables, found)
    run = start_run(ctx, tables, schedule, ctx.wall_ms, is_backfill=False)
    if isinstance(run, Rejected):
        tables.enter(schedule)
        return run
    if previous is None:  # a forced run is outside the overlap policy
        tables.add_run(ctx, schedule, run)
    schedule.retry_ms = 0
    end_change(ctx, tables, schedule)
    return ScheduleTriggered(run_id_of(run), ctx.revision)


TRIGGER: Final = CommandSpec(
    TriggerSchedule,
    _trigger,
    access=Access(f"{_SERVICE}/Trigger", _WRITES, _name, always, _may_start),
    validate=_validate_name,
    cost=_trigger_cost,
    grows=always,
)


@dataclass(slots=True)
class BackfillSchedule:
    """Run the due times of a past period, or cancel the backfill in progress."""

    name: str
    start_unix_ms: int = 0
    end_unix_ms: int = 0
    cancel: bool = False
    expected: int = field(default=0, hash=False)  # see `coord.core.preconditions`


class BackfillBegun(NamedTuple):
    """`end_ms`: the end of the period, after it was limited to the past."""

    end_ms: int
    revision: int


def _validate_backfill(command: BackfillSchedule, level: int) -> Rejected | None:
    start_ms, end_ms = command.start_unix_ms, command.end_unix_ms
    refused = validate_name("name", command.name)
    if refused is not None or (command.cancel and not start_ms and not end_ms):
        return refused
    if command.cancel:
        return invalid("cancel", "cancelling a backfill takes no period")
    if 0 < end_ms <= start_ms:
        return invalid("end_unix_ms", "the end of a backfill must be after its start")
    return check_range("start_unix_ms", start_ms, 1, MAX_TIME_MS)


def backfill_end_ms(schedule: Schedule, command: BackfillSchedule, now_ms: int) -> int:
    """Return where a backfill ends: before any due time that the schedule will run by itself."""
    is_behind = schedule.pause is None and schedule.next_ms <= now_ms
    end_ms = (min(schedule.after_ms, now_ms) if is_behind else now_ms) + 1
    return min(command.end_unix_ms or end_ms, end_ms)


def _backfill(
    ctx: Context, tables: ScheduleTables, command: BackfillSchedule
) -> Rejected | BackfillBegun:
    found = tables.schedules.get(ctx.name(command.name))
    if found is None:
        return schedule_not_found(command.name)
    backfill, end_ms = None, 0
    if not command.cancel:
        if found.backfill is not None:
            return backfill_is_open(command.name)
        if command.start_unix_ms > ctx.wall_ms:
            return invalid("start_unix_ms", "a backfill must start in the past")
        end_ms = backfill_end_ms(found, command, ctx.wall_ms)
        backfill = Backfill(command.start_unix_ms - 1, end_ms, author_in(ctx, SCHEDULES_LEVEL))
    schedule = begin_change(tables, found)
    schedule.backfill = backfill
    return BackfillBegun(end_ms, end_change(ctx, tables, schedule).revision)


def _may_backfill(
    state: State, caller: Caller, namespace: str, command: BackfillSchedule
) -> Rejected | None:
    refused = None if command.cancel else refuse_task_token(state.level, caller, "backfills")
    return refused or _may_start(state, caller, namespace, command)


BACKFILL: Final = CommandSpec(
    BackfillSchedule,
    _backfill,
    access=Access(f"{_SERVICE}/Backfill", _WRITES, _name, always, _may_backfill),
    validate=_validate_backfill,
)


def _make_tables(limits: Limits, parts: Mapping[str, Any]) -> ScheduleTables:
    tables = make_tables(limits, parts)
    tables.tasks.declared.on_change = partial(follow_catalog, tables)
    return tables


SCHEDULES: Final = Domain(
    "schedules",
    tables=_make_tables,
    commands=(PUT, PAUSE, RESUME, DELETE, TRIGGER, BACKFILL, FIRE),
    rebuild=rebuild,
    check=check,
    size=tables_size,
    sentences=SENTENCES,
    replies={
        430: ReplyKind(SchedulePut),
        431: ReplyKind(ScheduleTriggered),
        432: ReplyKind(BackfillBegun),
    },
)
