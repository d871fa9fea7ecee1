"""Types for scheduling: limits, workers, and the reasons why tasks are blocked."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import Any, Literal

from coord.client.durations import Duration, Share, to_ms, to_permille
from coord.common.records import dataclass


def _set_fields(frozen: object, **values: object) -> None:
    for name, value in values.items():
        object.__setattr__(frozen, name, value)


@dataclass(frozen=True, slots=True, init=False)
class Rate:
    """A rate limit of `count` per `period_ms`, spread evenly. `burst` is the most that may start at
    the same moment; 0 means 100 ms worth of the rate, and at least 1."""

    count: int
    period_ms: int = 1_000
    burst: int = 0

    def __init__(self, count: int, period_ms: Duration = 1_000, burst: int = 0) -> None:
        _set_fields(self, count=count, period_ms=to_ms(period_ms), burst=burst)


@dataclass(frozen=True, slots=True)
class Charges:
    """The running totals spent under one lease, by limit name. `new` holds charges that a replay
    does not repeat, such as those inside steps. `replayed` holds charges that the handler repeats
    on every restart, which count once per attempt. Each of the `calls` has the fields of a
    coord.v1.ModelCall. `paid_uses` has the `itemized` uses of limits that owe nothing if the lease
    ends now. The cluster keeps the list with the highest `paid_uses_version`."""

    new: Mapping[str, int]
    replayed: Mapping[str, int]
    calls: Sequence[Mapping[str, Any]] = ()
    paid_uses: Sequence[int] = ()
    paid_uses_version: int = 0


@dataclass(frozen=True, slots=True, init=False)
class LimitBudget:
    """The amount that may be spent per period of wall-clock time, in whole units of your choice.
    With `per="month"`, it resets on the first of the month in `timezone`, an IANA name that
    defaults to UTC. With no period, it never resets. `Budget` is an alias.

    By default, the budget is checked before each metered model request, which reserves its expected
    cost. With `hard=True`, a request reserves the most that it can cost. With `hard=False`, the
    budget is *soft*: it keeps tasks from starting, but running ones can overspend it."""

    amount: int
    period_ms: int = 0
    per: Literal["", "month"] = ""
    timezone: str = ""
    hard: bool | None = None

    def __init__(
        self,
        amount: int,
        period_ms: Duration = 0,
        *,
        per: Literal["", "month"] = "",
        timezone: str = "",
        hard: bool | None = None,
    ) -> None:
        if per not in ("", "month"):
            raise ValueError(f'per must be "month", not {per!r}: for other periods, use period_ms')
        if per and period_ms:
            raise ValueError('a budget takes either period_ms or per="month", not both')
        if timezone and not per:
            raise ValueError('timezone requires per="month": other periods are counted in UTC')
        _set_fields(
            self, amount=amount, period_ms=to_ms(period_ms), per=per, timezone=timezone, hard=hard
        )


Budget = LimitBudget


@dataclass(frozen=True, slots=True, init=False)
class Breaker:
    """Circuit breaker settings. The breaker opens for `open_ms` when the last `window_ms` had at
    least `min_calls` calls and `failures_permille` thousandths of them failed. It then lets one
    task through as a probe."""

    failures_permille: int
    min_calls: int
    open_ms: int
    window_ms: int = 60_000

    def __init__(
        self,
        failures_permille: Share,
        min_calls: int,
        open_ms: Duration,
        window_ms: Duration = 60_000,
    ) -> None:
        _set_fields(
            self,
            failures_permille=to_permille(failures_permille),
            min_calls=min_calls,
            open_ms=to_ms(open_ms),
            window_ms=to_ms(window_ms),
        )


@dataclass(frozen=True, slots=True)
class LimitInfo:
    """The settings and current state of a named limit. A part that is None is not limited."""

    name: str
    slots: int | None
    in_use: int  # units held by running tasks
    rate: Rate | None
    budget: LimitBudget | None
    spent: int  # budget spent in the current period
    breaker: Breaker | None
    breaker_state: str  # closed, open or half_open; empty without a breaker
    paused_ms: int  # time left in the pause
    opens_in_ms: int  # time-based delay before a task of cost 1 may start
    by: str = ""  # a task label; the limit applies separately to each of its values (keys)
    keys_in_use: int = 0  # keys held by running tasks
    changing: bool = False  # tasks are being rekeyed, and none start until that finishes
    resets_at_unix_ms: int = 0  # when the budget next resets; 0 if it never does
    origin: str = ""  # of its rate or budget: "declaration", "operator", or else unknown


@dataclass(frozen=True, slots=True)
class LimitKey:
    """The state of a limit for one value of its `by` label. See `LimitInfo` for the other
    fields."""

    key: str  # empty for tasks without the label
    in_use: int
    spent: int
    breaker_state: str
    paused_ms: int
    opens_in_ms: int
    budget: int | None = None  # the key's amount per period
    overridden: bool = False  # that amount was set for this key
    blocked: bool = False  # it has no capacity left, or too little for one of its ready tasks
    resets_at_unix_ms: int = 0


@dataclass(frozen=True, slots=True)
class Blocker:
    """A reason why ready tasks cannot start. `kind` is placement, limit, rate, budget, breaker,
    pause, concurrency or order, and dependency or lock for a suspended task. `since_ms` is
    in cluster time."""

    kind: str
    name: str  # of the label, resource, limit, key or queue
    since_ms: int
    unblocks_when: str  # human-readable
    reason: str = field(default="", compare=False)  # as in `TaskExplanation.reasons`


@dataclass(frozen=True, slots=True)
class ResourceInfo:
    """A worker's resource. Usage can exceed the total if the worker has reduced its offer."""

    total: int
    used: int


@dataclass(frozen=True, slots=True)
class WorkerLoad:
    """What a worker process and its subprocesses use. A capacity is that use plus what their
    machine and container have left, or 0 if it is unknown."""

    cpu_millicores: int = 0  # thousandths of a core
    cpu_capacity_millicores: int = 0
    memory_bytes: int = 0
    memory_capacity_bytes: int = 0
    loop_lag_ms: int = 0
    slots: int = 0  # the current slots with `--slots auto`, otherwise 0
    limited_by: str = ""  # why such a worker adds no slots: "cpu", "memory" or "loop_lag"


@dataclass(frozen=True, slots=True)
class WorkerInfo:
    """A worker and what it offers. Empty `types` means that it handles all task types."""

    session_id: int
    name: str
    queues: tuple[str, ...]
    types: tuple[str, ...] = ()
    labels: Mapping[str, str] = field(default_factory=dict)
    resources: Mapping[str, ResourceInfo] = field(default_factory=dict)
    slots: int = 0
    busy: int = 0
    stuck: tuple[str, ...] = ()  # tasks whose handlers ignore cancellation
    draining: bool = False
    load: WorkerLoad | None = None  # None without a recent report


@dataclass(frozen=True, slots=True)
class QueueForWorker:
    """A queue's ready tasks from one worker's perspective. `takeable` is how many of them the
    worker could claim now."""

    queue: str
    ready: int
    takeable: int
    blocked_by: tuple[Blocker, ...] = ()


@dataclass(frozen=True, slots=True)
class QueueStats:
    """The load on a queue and its workers. Figures for started tasks cover the last `window_ms`, as
    observed by the responding node."""

    queue: str
    ready: int
    running: int
    backlog_age_ms: int  # how long the oldest ready task has waited
    started: int
    start_p50_ms: int  # median time from ready to claimed
    start_p99_ms: int
    window_ms: int
    workers: int
    slots: int  # total across all workers
    wanted_slots: int  # tasks that would run concurrently with enough workers
    wanted_workers: int
    only_parked: bool = False  # only parked tasks could run, which want one slot in all


@dataclass(frozen=True, slots=True)
class ActivityPoint:
    """An interval of `length_ms` that ended at `unix_ms`. `submitted`, `completed` and `dead` count
    tasks during the interval; `ready` and `running` count them at its end."""

    unix_ms: int
    length_ms: int
    submitted: int
    completed: int
    dead: int
    ready: int
    running: int


@dataclass(frozen=True, slots=True)
class WorkerExplanation:
    """Why a worker receives no tasks: a one-sentence summary, and details for each queue."""

    summary: str
    queues: tuple[QueueForWorker, ...]
    task_ids: tuple[str, ...] = ()  # the tasks that it holds; at most 100
    load: WorkerLoad | None = None  # None without a recent report
