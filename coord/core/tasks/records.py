"""The records of tasks and their leases, and the rows that store them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field
from functools import cache, lru_cache
from typing import Any, Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.names import Name, name_in_row, name_row
from coord.core.base.request import Labels, labels_in_row
from coord.core.base.table import GivenRow, Row
from coord.core.base.values import Value
from coord.core.scheduling.lanes import MAJOR_SHIFT
from coord.core.scheduling.limits.breakers import Result
from coord.core.scheduling.needs import Needs, decode_needs, encode_needs
from coord.core.tasks.attempts.spending import Spending, spending_in, spending_row
from coord.core.tasks.spec import StoredOptions
from coord.core.tasks.states import FINISHED, TaskState

TASK_TIMER: Final = 4  # ident: serial
RETENTION_TIMER: Final = 5  # ident: (queue name, retention_ms); among `TaskTables.retention_timers`

VALUE_COLUMNS: Final[tuple[int, ...]] = (2, 19, 21)  # of a row: payload, checkpoint and result

_SERIAL_MASK: Final = (1 << 64) - 1
_SHARED_SIZES: Final = 65_536  # bounds their cache
_LEVEL_1_OPTIONS: Final = 11  # how many fields of `StoredOptions` the first format has
_LEVEL_3_OPTIONS: Final = 14  # and the second
_DEFAULT_OPTIONS: Final[Row] = tuple(StoredOptions())


def task_id_of(serial: int) -> str:
    """Return the public id of the task that revision `serial` created."""
    return f"t{serial}"


def serial_of(task_id: str) -> int:
    """Return the number in a task id, or 0 if the id is malformed. No task has the serial 0."""
    digits = task_id[1:]
    if task_id[:1] != "t" or not digits.isascii() or not digits.isdigit():
        return 0
    # No serial is longer; leading zeros would give one task several names.
    if len(digits) > 20 or digits[0] == "0":
        return 0
    return int(digits)


def rank_key(serial: int, priority: int) -> int:
    """Return one integer that sorts tasks by (priority descending, submission ascending).

    Priority 0, nearly every task, gives the serial itself, so the index shares its object."""
    return serial - (priority << MAJOR_SHIFT) if priority else serial


def serial_of_rank(key: int) -> int:
    """Return the serial in a `rank_key`."""
    return key & _SERIAL_MASK


class Hints(NamedTuple):
    """A task's hints for the order of its queue. It should be done `deadline_ms` after its
    submission, but nothing ends it then. For `weight` and `size`, see the policy `cost`."""

    deadline_ms: int
    weight: int
    size: int


NO_HINTS: Final = Hints(0, 0, 0)


class LimitUse(NamedTuple):
    """What a running task has taken of a named limit. `since` is the revision at which it did, by
    which a breaker recognizes it. With `is_request`, it is reserved for a model request.
    For `is_itemized`, see `coord.core.tasks.attempts.itemized`."""

    cost: int
    since: int
    is_request: bool = False
    is_itemized: bool = False

    @property
    def estimate(self) -> int:
        """What a budget is charged unless the worker reports otherwise. A request has its own."""
        return 0 if self.is_request else self.cost


class LastAttempt(NamedTuple):
    """The previous holder of a task, and how its attempt ended. The task's error says why, unless
    the holder released it: then `returned` is the reason, and `cause` its `ReturnCause`."""

    worker: str
    attempt: int  # 0: it was below HANDOVER_LEVEL, and nothing is known
    ended_wall_ms: int
    returned: str | None
    cause: str = ""


class GivenBack(NamedTuple):
    """Who has returned a task with a reason, and when."""

    worker: str
    reason: str
    wall_ms: int
    cause: str = ""  # a `ReturnCause`


class Wait(NamedTuple):
    """What a task waits or has waited for: a signal with one of these names, until `ends_at_ms` (0:
    indefinitely). `key` names the wait in the journal. With `keeps`, no other task gets its
    concurrency key meanwhile."""

    key: str
    names: tuple[str, ...]
    ends_at_ms: int
    keeps: bool


class ReleasePin(NamedTuple):
    """The state of a pinned task: see `coord.core.tasks.pinning`."""

    target: str = ""  # the release that its next claim will try
    former: str = ""  # the release to which it returns if it does not fit its present one
    is_new: bool = False  # it has recorded no call since its first claim or its restart
    refused: str = ""  # the release from which it has last returned, because it did not fit


class FlowPlace(NamedTuple):
    """The place of a task in a workflow.

    `workflow` is the workflow's serial, and `node` the node's position in the graph, or -1 for an
    `on_failure` or `on_exit` handler. `unit` identifies the task within its node: it is 0, the
    task's number within a map, or a `cleanup_unit`."""

    workflow: int
    node: int
    unit: int


def cleanup_unit(number: int) -> int:
    """Return the `unit` of a cleanup: the task that compensates task `number` of its node, or the
    workflow's handler with that number. It is stored as the complement, which is negative."""
    return ~number


def is_cleanup_unit(unit: int) -> bool:
    """Return whether a `unit` is that of a compensation or of a workflow's handler."""
    return unit < 0


def number_of_unit(unit: int) -> int:
    """Return the number in a `unit`, whether or not it is that of a cleanup."""
    return ~unit if unit < 0 else unit


UNKNOWN_ATTEMPT: Final = LastAttempt("", 0, 0, None)

UseKey = tuple[str, int]  # the name of the limit, and the number that the holder gave this use


@dataclass(slots=True)
class Lease:
    """A worker's hold on a claimed task. A deadline of 0 means none."""

    session_id: int
    worker: str
    ttl_ms: int
    expires_at_ms: int
    attempt_ends_at_ms: int
    progress_due_at_ms: int
    charged: int = 0  # to its tenant, as an estimate; 0: nothing that is to be corrected
    # ---- of an attempt that is about to end, for the limits that the task names
    result: Result = Result.NONE
    charges: Mapping[str, int] | None = None  # what it did cost, where its worker says so
    uses: dict[UseKey, LimitUse] | None = None
    # What its claim has pinned to a version: 1 for the task, and 1 for each workflow around it.
    pinned: int = 0
    dialect: str = ""  # of the journals that its worker writes
    wait: Wait | None = None  # see `coord.core.tasks.attempts.keeping_alive`
    queued_ms: int = field(default=0, compare=False)  # only for the response; not stored


@dataclass(slots=True)
class Task:
    serial: int  # the revision that created it; its id is "t" + serial
    queue: Name
    payload: Value
    priority: int
    type: str
    idempotency_key: str
    labels: Labels
    options: StoredOptions
    submitted_ms: int
    submitted_wall_ms: int
    state: TaskState
    mod_revision: int
    since_ms: int  # when it entered this state
    ready_at_ms: int  # SCHEDULED: not claimable before this; 0: waits for its calendar time only
    dies_at_ms: int  # end of the total time-out; 0: none
    attempt: int = 0  # attempts started that count, <= max_attempts
    token: int = 0  # of the last lease; 0: never claimed
    lease: Lease | None = None  # exactly while CLAIMED
    lost_leases: int = 0
    checkpoint: Value = b""
    progress_permille: int = 0
    result: Value = b""
    last_error: str = ""
    finished_wall_ms: int = 0
    given_back: GivenBack | None = None  # until it is claimed
    spec_digest: int = 0  # of what was asked for under its idempotency key; 0: not noted
    # Why it failed or ended without a word of its worker: a `coord.core.tasks.causes.Cause`, and
    # the number that it names.
    cause: tuple[int, int] | None = None
    needs: Needs | None = None  # beyond a free slot
    overloads: int = 0  # attempts that do not count, since what they call was overloaded
    hints: Hints | None = None
    last_attempt: LastAttempt | None = None  # that did not complete it
    wait: Wait | None = None  # until its outcome is in the journal
    flow: FlowPlace | None = None
    # SUSPENDED because it is held or its workflow is paused, and not because its handler waits.
    parked: bool = False
    spending: Spending | None = None
    trace: str = ""  # see `coord.core.base.traces`; that of a workflow is not copied here
    cache_key: bytes = b""  # the digest of its arguments, if it uses `coord.core.cache`
    cached_from: int = 0  # the serial of the task whose cached result completed it
    unshared: tuple[str, int] | None = (
        None  # why its result is not cached, and which task caused it
    )
    # The dialect of its journal, once a holder with one has written to it.
    dialect: str = ""
    release: str = ""  # see `coord.core.tasks.releases`
    is_behind: bool = False  # likewise
    is_bound: bool = False  # likewise
    stop_error: str = ""  # see `coord.core.tasks.attempts.stopping`
    pin: ReleasePin | None = None
    holds_key: bool = False  # it keeps its concurrency key while it is held
    # ---- derived
    kept: bool = False  # for its parent: see `coord.core.tasks.family`
    is_at_rest: bool = False  # as an orphan: see `coord.core.tasks.orphans`
    extended: bool = False  # beyond its retention period: see `coord.core.tasks.extensions`
    journal_size: int = 0  # a part of `size`
    journal_refs: int = 0  # the references in its journal
    journal_ref_bytes: int = 0  # the sum of their sizes
    size: int = 0  # as counted for its queue: see `coord.core.tasks.accounting`

    @property
    def task_id(self) -> str:
        return task_id_of(self.serial)

    @property
    def finished(self) -> bool:
        """Whether nothing more happens to the task by itself, except that it is purged."""
        return self.state in FINISHED

    @property
    def keeps_locks(self) -> bool:
        """Whether the task keeps its locks for its own sake."""
        return not (self.state in FINISHED or self.is_at_rest)


_STATES: Final = {int(state): state for state in TaskState}


def encode_task(_: int, t: Task) -> Row:
    """Encode a task. Fields that the first format lacks are in the row only where they are set."""
    row = _task_row(t)
    back = t.given_back and t.given_back[: 4 if t.given_back.cause else 3]
    last = t.last_attempt and t.last_attempt[: 5 if t.last_attempt.cause else 4]
    is_marked = t.cache_key or t.dialect or t.release or t.stop_error or t.holds_key
    if t.flow is not None or t.spending is not None or t.trace or t.parked or is_marked:
        needs = None if t.needs is None else encode_needs(t.needs)
        hints = None if t.hints is None else tuple(t.hints)
        wait = None if t.wait is None else tuple(t.wait)
        rest = (back, t.spec_digest, t.cause, needs, hints, t.overloads, last, wait)
        row = (*row, *rest, None if t.flow is None else tuple(t.flow), t.parked)
        spending = None if t.spending is None else spending_row(t.spending)
        if is_marked:
            cached = (t.cache_key, t.cached_from, *(t.unshared or ())) if t.cache_key else None
            row = (*row, spending, t.trace, cached)
            if t.stop_error or t.pin or t.holds_key:
                row = (*row, t.dialect, t.release, t.is_behind, t.is_bound, t.stop_error)
                if t.holds_key:
                    return (*row, t.pin and tuple(t.pin), True)
                return (*row, tuple(t.pin)) if t.pin else row
            if t.release:
                row = (*row, t.dialect, t.release, t.is_behind)
                return (*row, True) if t.is_bound else row
            return (*row, t.dialect) if t.dialect else row
        if t.trace:
            return (*row, spending, t.trace)
        return row if spending is None else (*row, spending)
    if t.hints is not None or t.overloads or t.last_attempt is not None:
        needs = None if t.needs is None else encode_needs(t.needs)
        hints = None if t.hints is None else tuple(t.hints)
        row = (*row, back, t.spec_digest, t.cause, needs, hints)
        if t.last_attempt is not None:  # whoever waits has been at it before
            row = (*row, t.overloads, last)
            return row if t.wait is None else (*row, tuple(t.wait))
        return (*row, t.overloads) if t.overloads else row
    if t.needs is not None:
        return (*row, back, t.spec_digest, t.cause, encode_needs(t.needs))
    if t.cause is not None:
        return (*row, back, t.spec_digest, t.cause)
    if t.spec_digest:
        return (*row, back, t.spec_digest)
    return row if back is None else (*row, back)


@lru_cache(4_096)
def _options_row(options: StoredOptions) -> Row:
    """Return the row of a task's options. Those of later feature levels are included only if they
    differ from their defaults, so a new option does not change existing rows."""
    row: Row = tuple(options)
    if row[_LEVEL_1_OPTIONS:] == _DEFAULT_OPTIONS[_LEVEL_1_OPTIONS:]:
        return row[: _LEVEL_1_OPTIONS if options.max_lost_leases else _LEVEL_1_OPTIONS - 1]
    end = len(row)
    while end > _LEVEL_3_OPTIONS and row[end - 1] == _DEFAULT_OPTIONS[end - 1]:
        end -= 1
    return row[:end]


def _lease_row(lease: Lease) -> Row:
    """Encode a lease. Fields that the first format lacks are in the row only if they are set."""
    row = (
        lease.session_id,
        lease.worker,
        lease.ttl_ms,
        lease.expires_at_ms,
        lease.attempt_ends_at_ms,
        lease.progress_due_at_ms,
    )
    if lease.uses or lease.pinned or lease.dialect or lease.wait:
        uses = tuple([_use_row(key, use) for key, use in sorted((lease.uses or {}).items())])
        row_with_uses = (*row, lease.charged, uses)
        if lease.wait:
            return (*row_with_uses, lease.pinned, lease.dialect, tuple(lease.wait))
        if lease.dialect:
            return (*row_with_uses, lease.pinned, lease.dialect)
        return (*row_with_uses, lease.pinned) if lease.pinned else row_with_uses
    return (*row, lease.charged) if lease.charged else row


def _use_row(key: UseKey, use: LimitUse) -> Row:
    row = (*key, use.cost, use.since)
    if use.is_itemized:
        return (*row, use.is_request, True)
    return (*row, True) if use.is_request else row


def _lease_in(row: GivenRow) -> Lease:
    lease = Lease(*row[:6])
    if len(row) > 6:
        lease.charged = row[6]
    if len(row) > 8:
        lease.pinned = row[8]
    if len(row) > 9:
        lease.dialect = _shared(row[9])
    if len(row) > 10:
        key, names, ends_at_ms, keeps = row[10]
        lease.wait = Wait(key, tuple(names), ends_at_ms, keeps)
    if len(row) > 7 and row[7]:
        lease.uses = {(name, number): LimitUse(*use) for name, number, *use in row[7]}
    return lease


def _task_row(t: Task) -> Row:
    lease = t.lease
    return (
        t.serial,
        name_row(t.queue),
        t.payload,
        t.priority,
        t.type,
        t.idempotency_key,
        t.labels,
        _options_row(t.options),
        t.submitted_ms,
        t.submitted_wall_ms,
        int(t.state),
        t.mod_revision,
        t.since_ms,
        t.ready_at_ms,
        t.dies_at_ms,
        t.attempt,
        t.token,
        lease and _lease_row(lease),
        t.lost_leases,
        t.checkpoint,
        t.progress_permille,
        t.result,
        t.last_error,
        t.finished_wall_ms,
    )


def decode_task(row: GivenRow) -> tuple[int, Task]:
    lease = row[17]
    task = Task(  # slices and unpacking would take twice as long
        row[0],
        _shared_name(row[1]) if type(row[1]) is str else name_in_row(row[1]),
        row[2],
        row[3],
        row[4],
        row[5],
        labels_in_row(row[6]) if row[6] else (),
        _shared_options(tuple(row[7])),  # one object for equal options: there may be a million
        row[8],
        row[9],
        _STATES[row[10]],
        row[11],
        row[12],
        row[13],
        row[14],
        row[15],
        row[16],
        lease and _lease_in(lease),
        row[18],
        row[19],
        row[20],
        row[21],
        row[22],
        row[23],
    )
    if len(row) > 24:
        _decode_later_fields(task, row)
    return task.serial, task


def _decode_later_fields(task: Task, row: GivenRow) -> None:
    """Set the fields that the first format lacks."""
    if row[24] is not None:
        task.given_back = GivenBack(*row[24])
    if len(row) > 25:
        task.spec_digest = row[25]
    if len(row) > 26 and row[26] is not None:
        cause, value = row[26]
        task.cause = (cause, value)
    if len(row) > 27 and row[27] is not None:
        task.needs = decode_needs(row[27])
    if len(row) > 28:
        task.hints = row[28] and Hints(*row[28])
    if len(row) > 29:
        task.overloads = row[29]
    if len(row) > 30:
        task.last_attempt = row[30] and LastAttempt(*row[30])
    if len(row) > 31 and row[31] is not None:
        key, names, ends_at_ms, keeps = row[31]
        task.wait = Wait(key, tuple(names), ends_at_ms, keeps)
        share_fields(task)
    if len(row) > 32:
        task.flow, task.parked = row[32] and FlowPlace(*row[32]), row[33]
        _decode_level_8_fields(task, row)


def _decode_level_8_fields(task: Task, row: GivenRow) -> None:
    if len(row) > 34 and row[34] is not None:
        task.spending = spending_in(row[34])
    if len(row) > 35:
        task.trace = row[35]
    if len(row) > 36 and row[36] is not None:
        task.cache_key, task.cached_from = row[36][:2]
        task.unshared = (row[36][2], row[36][3]) if len(row[36]) > 2 else None
    if len(row) > 37:
        task.dialect = _shared(row[37])
    if len(row) > 38:
        task.release, task.is_behind = _shared(row[38]), row[39]
        task.is_bound = len(row) > 40 and row[40]
        task.stop_error = row[41] if len(row) > 41 else ""
        task.pin = _shared(ReleasePin(*row[42])) if len(row) > 42 and row[42] else None
        task.holds_key = len(row) > 43


def share_fields(task: Task) -> None:
    """Replace fields of an idle task by equal objects that other tasks have. Its row stays the
    same, so the task need not come from `edit`."""
    task.type, task.since_ms = _shared(task.type), _shared(task.since_ms)
    task.submitted_ms = _shared(task.submitted_ms)
    task.submitted_wall_ms = _shared(task.submitted_wall_ms)
    if (last := task.last_attempt) is not None:
        worker = _shared(last.worker)
        last = LastAttempt(worker, last.attempt, last.ended_wall_ms, last.returned, last.cause)
        task.last_attempt = last if last.returned else _shared(last)
    if (wait := task.wait) is not None:
        key, names = _shared(wait.key), _shared(wait.names)
        task.wait = _shared(Wait(key, names, wait.ends_at_ms, wait.keeps))


def share_sizes(task: Task) -> None:
    """Do the same for the sizes of a task."""
    if task.size < _SHARED_SIZES:  # the others are parts of it
        task.size, task.journal_size = _shared_size(task.size), _shared_size(task.journal_size)
        task.journal_ref_bytes = _shared_size(task.journal_ref_bytes)


@cache
def _shared_size(size: int) -> int:
    return size


@lru_cache(4_096, typed=True)
def _shared(value: Any) -> Any:
    return value


_shared_name: Final = lru_cache(4_096)(name_in_row)


@lru_cache(4_096)
def _shared_options(values: tuple[Any, ...]) -> StoredOptions:
    return StoredOptions(*values)
