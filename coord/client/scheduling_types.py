"""The types of scheduling that users of the client see: limits, workers, and what holds tasks."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from coord.client.durations import Duration, Share, to_ms, to_permille


def _set_fields(frozen: object, **values: int) -> None:
    for name, value in values.items():
        object.__setattr__(frozen, name, value)


@dataclass(frozen=True, slots=True, init=False)
class Rate:
    """A rate: `count` in every `period_ms`, evenly spread. `burst` is how much may come at once; 0
    means what the rate allows in a tenth of a second, and at least 1."""

    count: int
    period_ms: int = 1_000
    burst: int = 0

    def __init__(self, count: int, period_ms: Duration = 1_000, burst: int = 0) -> None:
        _set_fields(self, count=count, period_ms=to_ms(period_ms), burst=burst)


@dataclass(frozen=True, slots=True)
class Charges:
    """The running totals of one lease, by the names of limits. `new` is what no other run of the
    handler repeats, such as charges inside steps. `replayed` is what the handler charges again
    whenever it restarts: it counts once for each attempt."""

    new: Mapping[str, int]
    replayed: Mapping[str, int]


@dataclass(frozen=True, slots=True, init=False)
class Budget:
    """An amount that may be spent in every period of wall time, in whole units of your choice. 0 as
    the period means that the amount is for ever."""

    amount: int
    period_ms: int = 0

    def __init__(self, amount: int, period_ms: Duration = 0) -> None:
        _set_fields(self, amount=amount, period_ms=to_ms(period_ms))


@dataclass(frozen=True, slots=True, init=False)
class Breaker:
    """A circuit breaker. It opens for `open_ms` when `failures_permille` (thousandths) of at least
    `min_calls` calls in the last `window_ms` have failed. Then one task tries whether things are
    better."""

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
    """A named limit as the cluster knows it. A part that is None does not limit anything."""

    name: str
    slots: int | None
    in_use: int  # what running tasks have of it
    rate: Rate | None
    budget: Budget | None
    spent: int  # of the budget, in this period
    breaker: Breaker | None
    breaker_state: str  # closed, open or half_open; empty without a breaker
    paused_ms: int  # until the pause is over
    opens_in_ms: int  # until a task of cost 1 may begin, as far as time decides
    by: str = ""  # a label of tasks: each of its values has a limit of its own, which is a key
    keys_in_use: int = 0  # keys that running tasks have
    changing: bool = False  # tasks are being given other keys, and nothing begins meanwhile


@dataclass(frozen=True, slots=True)
class LimitKey:
    """One key of a limit: a value of the label that the limit goes by. The other fields are as in
    `LimitInfo`."""

    key: str  # empty: tasks without the label
    in_use: int
    spent: int
    breaker_state: str
    paused_ms: int
    opens_in_ms: int


@dataclass(frozen=True, slots=True)
class Blocker:
    """A reason why ready tasks are not handed out. `kind` is placement, limit, rate, budget,
    breaker, pause, concurrency or order. `since_ms` is in cluster time."""

    kind: str
    name: str  # of the label, resource, limit, key or queue
    since_ms: int
    unblocks_when: str  # in words


@dataclass(frozen=True, slots=True)
class ResourceInfo:
    """A resource of a worker. More than the total is used if the worker offers less than before."""

    total: int
    used: int


@dataclass(frozen=True, slots=True)
class WorkerInfo:
    """A worker and its offer. No `types` means that it handles all types."""

    session_id: int
    name: str
    queues: tuple[str, ...]
    types: tuple[str, ...] = ()
    labels: Mapping[str, str] = field(default_factory=dict)
    resources: Mapping[str, ResourceInfo] = field(default_factory=dict)
    slots: int = 0
    busy: int = 0
    stuck: tuple[str, ...] = ()  # tasks whose handlers do not end although they were told to
    draining: bool = False


@dataclass(frozen=True, slots=True)
class QueueForWorker:
    """The ready tasks of a queue, as one worker sees them. `takeable` is how many of them it could
    take now."""

    queue: str
    ready: int
    takeable: int
    blocked_by: tuple[Blocker, ...] = ()


@dataclass(frozen=True, slots=True)
class QueueStats:
    """The load of a queue and of its workers. The figures of started tasks are those of the last
    `window_ms`, as far as the node that answers has seen."""

    queue: str
    ready: int
    running: int
    backlog_age_ms: int  # of the longest waiting ready task
    started: int
    start_p50_ms: int  # half of them were handed out within this time after they became ready
    start_p99_ms: int
    window_ms: int
    workers: int
    slots: int  # of all workers together
    wanted_slots: int  # what would run at once with enough workers
    wanted_workers: int


@dataclass(frozen=True, slots=True)
class WorkerExplanation:
    """The explanation why a worker is given nothing: one sentence, and each of its queues."""

    summary: str
    queues: tuple[QueueForWorker, ...]
