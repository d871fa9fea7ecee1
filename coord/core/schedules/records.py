"""The record of a schedule, and the row that stores it. All times are Unix milliseconds."""

from __future__ import annotations

from dataclasses import fields
from enum import IntEnum
from functools import lru_cache
from hashlib import blake2b
from typing import Any, Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base import legacy_messages
from coord.core.base.authors import Author
from coord.core.base.names import Name, name_in_row, name_row
from coord.core.base.refusal import Reason, Rejected
from coord.core.base.sizes import ITEM_BYTES, labels_size
from coord.core.base.table import GivenRow, Row
from coord.core.scheduling.needs import Needs, decode_needs, encode_needs
from coord.core.tasks.spec import TaskSpec

MAX_TIME_MS: Final = 250_000_000_000_000  # before the year 9900, so that calendars can hold it
NEVER: Final = 1 << 62
_SCHEDULE_BYTES: Final = 900
_DECLARER_BYTES: Final = 300
_NEEDS_BYTES: Final = 400
_RUN_BYTES: Final = 200
_NO_TASK: Final = TaskSpec("", b"")
_OPTIONS: Final[tuple[str, ...]] = tuple(
    [one.name for one in fields(TaskSpec) if one.name not in ("payload", "labels", "needs")]
)

Pairs = tuple[tuple[str, Any], ...]


class Overlap(IntEnum):
    """See coord.v1.ScheduleOverlap."""

    ALLOW = 0
    SKIP = 1
    QUEUE = 2
    CANCEL = 3


class Timing(NamedTuple):
    """What determines the due times."""

    cron: str = ""
    time_zone: str = ""
    every_ms: int = 0


class Policy(NamedTuple):
    """Whether and when a due time starts its run."""

    overlap: int
    catch_up_ms: int
    jitter_ms: int


class Target(NamedTuple):
    """What a schedule starts, without its payload: a workflow if `definition` is set, or else a
    task. `options` holds the fields that are set, and `labels` a workflow's attributes."""

    definition: str
    options: Pairs
    labels: Pairs
    needs: Needs | None


class Run(NamedTuple):
    """A run that a schedule has started. `workflow_id` is empty for a task."""

    serial: int
    workflow_id: str
    due_ms: int
    is_backfill: bool
    is_inherited: bool = False  # the schedule has changed its author since


class Problem(NamedTuple):
    """The latest refusal of a start, and when starts began to be refused."""

    refusal: Rejected
    since_ms: int


class Backfill(NamedTuple):
    """The due times later than `after_ms` and before `end_ms` are still to be run. It is `held` by
    a pause that came after it."""

    after_ms: int
    end_ms: int
    author: Author | None
    held: bool = False
    retry_ms: int = 0
    timing: Timing | None = None  # with which it began, if the schedule's has changed since


class Declarer(NamedTuple):
    """The code that declares a schedule. See `coord.core.schedules.undeclared`."""

    queues: tuple[str, ...]  # only their workers count
    applications: tuple[str, ...] = ()  # those that have adopted it
    siblings: tuple[str, ...] = ()  # some other tasks of the last one
    retired_ms: int = 0  # since when it is paused, if that is because no worker declares it

    @property
    def size(self) -> int:
        """Its bytes in memory, including those of the index of applications."""
        names = (*self.queues, *self.applications, *self.siblings)
        return _DECLARER_BYTES + sum([ITEM_BYTES + len(name) for name in names])


@dataclass(slots=True)
class Schedule:
    """Every due time up to `after_ms` has been run, skipped or missed, and none after it."""

    name: Name
    timing: Timing
    policy: Policy
    target: Target
    payload: bytes
    author: Author | None
    mod_revision: int
    after_ms: int
    next_ms: int = 0  # the due time after `after_ms`, or NEVER; 0 until the leader has computed it
    pause: str | None = None  # its reason
    retry_ms: int = 0  # after a refused start
    started: int = 0
    skipped: int = 0
    missed: int = 0
    last_run: Run | None = None
    problem: Problem | None = None
    backfill: Backfill | None = None
    earlier: tuple[tuple[Timing, int], ...] = ()  # timings of overdue times, each with its end
    is_manual: bool = False  # its settings were stored without a version, so no deploy pauses it
    # While it is paused: the version whose deploy did that, or "" for an operator. None if that was
    # below level 14.
    paused_by: str | None = None
    declarer: Declarer | None = None  # None if it was last stored by hand, or below level 15
    # Runs before `last_run` that were unfinished when it started, because overlaps were allowed.
    older_runs: tuple[Run, ...] = ()
    wake_ms: int = NEVER  # derived: its place in `ScheduleTables.agenda`

    @property
    def retired_by(self) -> str | None:
        """The version whose deploy has paused it by not declaring it, if any."""
        if self.paused_by is None:
            return legacy_messages.retiring_version(self.pause or "")
        return self.paused_by or None

    def start_ms(self, due_ms: int) -> int:
        """Return when the run of a due time starts. The jitter is the same on every node."""
        if not self.policy.jitter_ms:
            return due_ms
        seed = blake2b(f"{self.name[0]}/{self.name[1]}/{due_ms}".encode(), digest_size=8).digest()
        return due_ms + int.from_bytes(seed, "big") % (self.policy.jitter_ms + 1)

    def missed_until_ms(self, now_ms: int) -> int:
        """Return the latest due time that is outside the catch-up window."""
        return now_ms - self.policy.catch_up_ms - self.policy.jitter_ms - 1

    @property
    def runs(self) -> tuple[Run, ...]:
        """The runs that may be unfinished, oldest first."""
        return () if self.last_run is None else (*self.older_runs, self.last_run)

    @property
    def runs_only_latest(self) -> bool:
        """Whether only the latest of several overdue times runs, since their runs would overlap."""
        return self.policy.overlap in (Overlap.SKIP, Overlap.CANCEL)

    @property
    def regular_wake_ms(self) -> int:
        """When the leader next has to look at the regular due times, unless they wait for a run."""
        if self.pause is not None or self.next_ms == NEVER:
            return NEVER
        return max(self.start_ms(self.next_ms) if self.next_ms else 0, self.retry_ms)

    @property
    def backfill_wake_ms(self) -> int:
        """The same for the backfill."""
        return NEVER if self.backfill is None or self.backfill.held else self.backfill.retry_ms

    @property
    def size(self) -> int:
        """Its bytes in memory. Only a put, an adoption and overlapping runs change this."""
        target = self.target
        size = _SCHEDULE_BYTES + len(self.name[1]) + len(self.timing.cron) + len(self.payload)
        size += labels_size(tuple([(key, str(value)) for key, value in target.labels]))
        size += 0 if self.declarer is None else self.declarer.size
        size += _RUN_BYTES * len(self.older_runs)
        return size if target.needs is None else size + _NEEDS_BYTES


def target_of_task(spec: TaskSpec) -> Target:
    """Return a task without its payload, in a fraction of the memory of a `TaskSpec`."""
    options = [(name, getattr(spec, name)) for name in _OPTIONS]
    given = tuple([pair for pair in options if pair[1] != getattr(_NO_TASK, pair[0])])
    return Target("", given, tuple(sorted(spec.labels.items())), spec.needs)


def task_of(schedule: Schedule) -> TaskSpec:
    """Return the task that a schedule submits."""
    target = schedule.target
    options: dict[str, Any] = dict(target.options)
    labels = dict(target.labels)
    return TaskSpec(payload=schedule.payload, labels=labels, needs=target.needs, **options)


@lru_cache(4_096, typed=True)
def _shared(value: Any) -> Any:
    return value


def share_settings(schedule: Schedule) -> None:
    """Let schedules with equal settings hold the same objects."""
    schedule.timing, schedule.policy = _shared(schedule.timing), _shared(schedule.policy)
    schedule.author = _shared(schedule.author)
    target = schedule.target
    if target.labels:  # often unique, and an attribute True equals an attribute 1
        schedule.target = target._replace(options=_shared(target.options))
    else:
        schedule.target = _shared(target)


def encode_schedule(name: Name, one: Schedule) -> Row:
    target, problem, backfill = one.target, one.problem, one.backfill
    needs = None if target.needs is None else encode_needs(target.needs)
    problem_row: Row | None = None
    if problem is not None:
        refusal = problem.refusal
        problem_row = (refusal.reason.value, refusal.message, refusal.metadata, problem.since_ms)
    backfill_row: Row | None = None
    if backfill is not None:
        author = _plain(backfill.author)
        backfill_row = (
            backfill.after_ms,
            backfill.end_ms,
            author,
            backfill.held,
            backfill.retry_ms,
        )
        if backfill.timing is not None:
            backfill_row = (*backfill_row, tuple(backfill.timing))
    row = (
        name_row(name),
        tuple(one.timing),
        tuple(one.policy),
        (target.definition, target.options, target.labels, needs),
        one.payload,
        _plain(one.author),
        one.mod_revision,
        one.after_ms,
        one.next_ms,
        one.pause,
        one.retry_ms,
        one.started,
        one.skipped,
        one.missed,
        _run_row(one.last_run),
        problem_row,
        backfill_row,
    )
    earlier = tuple([(tuple(timing), end_ms) for timing, end_ms in one.earlier])
    if one.older_runs:
        declarer, runs = _plain(one.declarer), tuple([_run_row(run) for run in one.older_runs])
        return (*row, earlier, one.is_manual, one.paused_by, declarer, runs)
    if one.declarer is not None:
        return (*row, earlier, one.is_manual, one.paused_by, tuple(one.declarer))
    if one.paused_by is not None:
        return (*row, earlier, one.is_manual, one.paused_by)
    if one.is_manual:
        return (*row, earlier, True)
    return (*row, earlier) if earlier else row


def decode_schedule(row: GivenRow) -> tuple[Name, Schedule]:
    definition, options, labels, needs = row[3]
    target = Target(definition, _pairs(options), _pairs(labels), needs and decode_needs(needs))
    name, timing, policy = name_in_row(row[0]), Timing(*row[1]), Policy(*row[2])
    one = Schedule(name, timing, policy, target, row[4], _author(row[5]), *row[6:14])
    run, problem, backfill = row[14:17]
    if len(row) > 17:
        one.earlier = tuple([(Timing(*old), end_ms) for old, end_ms in row[17]])
    one.is_manual = len(row) > 18 and row[18]
    one.paused_by = row[19] if len(row) > 19 else None
    one.older_runs = tuple([Run(*older) for older in row[21]]) if len(row) > 21 else ()
    if len(row) > 20 and row[20] is not None:
        queues, applications, siblings, retired_ms = row[20]
        one.declarer = Declarer(tuple(queues), tuple(applications), tuple(siblings), retired_ms)
    if run is not None:
        one.last_run = Run(*run)
    if problem is not None:
        refusal = Rejected(Reason(problem[0]), problem[1], _pairs(problem[2]))
        one.problem = Problem(refusal, problem[3])
    if backfill is not None:
        original = Timing(*backfill[5]) if len(backfill) > 5 else None
        begun = Backfill(backfill[0], backfill[1], _author(backfill[2]), *backfill[3:5])
        one.backfill = begun._replace(timing=original)
    share_settings(one)
    return name, one


def _run_row(run: Run | None) -> Row | None:
    return None if run is None else tuple(run)[: 5 if run.is_inherited else 4]


def _plain(record: Author | Declarer | None) -> Row | None:
    return None if record is None else tuple(record)


def _author(row: GivenRow | None) -> Author | None:
    return None if row is None else Author(*row)


def _pairs(rows: Any) -> Pairs:
    return tuple([(key, value) for key, value in rows])
