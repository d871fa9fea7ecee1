"""Commands about tasks and queues, and what they are answered."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import IntEnum
from typing import NamedTuple

from coord.core.base.principal import ANONYMOUS, Principal
from coord.core.base.refusal import Rejected
from coord.core.base.request import RequestId
from coord.core.tasks.commits import Commit
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.spending import Charges


class Parent(NamedTuple):
    """The task whose holder submits children: see `coord.core.tasks.family.Link`."""

    task_id: str
    fencing_token: int
    called: bool = False
    hedged: bool = False


@dataclass(slots=True)
class SubmitTasks:
    tasks: list[TaskSpec]
    refuse_infeasible: bool = False  # see `coord.core.scheduling.feasibility`
    gang: bool = False  # all of them begin at once: see `coord.core.scheduling.gangs`
    parent: Parent | None = None  # from level 8 on
    version: str = ""  # of the submitter; from level 8 on


@dataclass(slots=True)
class ClaimTasks:
    """Claim ready tasks. A worker may change any field when it repeats a claim."""

    queues: tuple[str, ...] = field(hash=False)
    max_tasks: int = field(hash=False)
    lease_ttl_ms: int = field(hash=False)
    worker: str = field(default="", hash=False)


class WaitingClaim(NamedTuple):
    """A claim that waits at the leader, as its worker has sent it."""

    request_id: RequestId
    command: ClaimTasks
    principal: Principal = ANONYMOUS


@dataclass(slots=True)
class MatchTasks:
    """Hand out ready tasks of one queue to claims that wait, the one that came first first. Only
    leaders propose it."""

    queue: str
    claims: tuple[WaitingClaim, ...]


@dataclass(slots=True)
class HeartbeatItem:
    task_id: str
    fencing_token: int
    checkpoint: bytes | None = None
    progress_permille: int | None = None


@dataclass(slots=True)
class HeartbeatTasks:
    items: list[HeartbeatItem]


@dataclass(slots=True)
class CompleteItem:
    task_id: str
    fencing_token: int
    result: bytes
    charges: dict[str, int] | None = None
    commit: Commit | None = None  # from level 6 on


@dataclass(slots=True)
class CompleteTasks:
    items: list[CompleteItem]


@dataclass(slots=True)
class FailItem:
    task_id: str
    fencing_token: int
    error: str
    retryable: bool
    retry_after_ms: int | None = None
    charges: dict[str, int] | None = None
    fault: bool = False  # of what the limits of the task protect
    error_class: int = 0  # an `ErrorClass`; if it is known, it decides about the two before


@dataclass(slots=True)
class FailTasks:
    items: list[FailItem]


@dataclass(slots=True)
class ReleaseItem:
    task_id: str
    fencing_token: int
    delay_ms: int = 0
    reason: str = ""
    rejected_by: str = ""  # see `coord.core.tasks.unfit_payloads`; from level 8 on


@dataclass(slots=True)
class ReleaseTasks:
    items: list[ReleaseItem]


@dataclass(slots=True)
class TakeLimit:
    """Take a named limit for a part of a running task. `use`: a number by which its holder tells
    its uses of one limit apart; a repeated request takes nothing more."""

    task_id: str
    fencing_token: int
    name: str
    use: int
    cost: int


@dataclass(slots=True)
class ReturnLimit:
    """Give back what `TakeLimit` took. `result`: a `coord.core.scheduling.limits.breakers.Result`.
    `charge`: what it did cost of a budget, if that is not what it was expected to."""

    task_id: str
    fencing_token: int
    name: str
    use: int
    result: int = 0
    charge: int | None = None


@dataclass(slots=True)
class ChargeTask:
    """Report what a task has spent under a lease, which may have ended."""

    task_id: str
    fencing_token: int
    totals: Charges


@dataclass(slots=True)
class CancelTask:
    task_id: str
    reason: str = ""


@dataclass(slots=True)
class RetryTask:
    task_id: str


@dataclass(slots=True)
class RedriveQueue:
    queue: str
    limit: int


@dataclass(slots=True)
class PauseQueue:
    queue: str
    paused: bool


@dataclass(slots=True)
class SetQueue:
    """None, no speeds, and 0 for `policy` (a `RetentionPolicy`), `order`, `fairness_charge` and
    `placement` leave as it is. A quota of 0 is none, and so are 0 retries a minute."""

    queue: str
    quota_tasks: int | None = None
    quota_bytes: int | None = None
    policy: int = 0
    weights: dict[str, int] | None = None  # by tenant
    retries_per_minute: int | None = None
    order: int = 0  # an `OrderPolicy`
    ageing_ms: int | None = None  # 0: none
    speeds: tuple[int, ...] = ()
    fairness_charge: int = 0  # a `FairnessCharge`
    placement: int = 0  # a `PlacementPolicy`
    placement_seed: int | None = None


@dataclass(slots=True)
class SetNamespaceQuota:
    """Limit what the tasks of a namespace take together; 0 is without a bound."""

    namespace: str
    tasks: int
    bytes: int


@dataclass(slots=True)
class DeleteQueue:
    """`force` cancels unfinished tasks. `limit`: so much in one step."""

    queue: str
    force: bool
    limit: int


class ErrorClass(IntEnum):
    """The kind of error that has ended an attempt. Numbers are those of coord.v1.ErrorClass."""

    UNKNOWN = 0
    PERMANENT = 1
    TRANSIENT = 2
    OVERLOAD = 3


class TaskState(IntEnum):
    """Numbers are those of coord.v1.TaskState."""

    SCHEDULED = 1
    READY = 2
    CLAIMED = 3
    COMPLETED = 4
    DEAD = 5
    CANCELLED = 6
    SUSPENDED = 7  # from level 4 on


class Submitted(NamedTuple):
    """One (task_id, revision, existed) per task, in order."""

    tasks: tuple[tuple[str, int, bool], ...]


class Claimed(NamedTuple):
    """One (task_id, fencing_token, attempt, lease_ttl_ms) per task handed out. The rest of what a
    worker needs is read from the task while its fencing token is still this one."""

    tasks: tuple[tuple[str, int, int, int], ...]


class Matched(NamedTuple):
    """One reply for each claim, as if it had been made by itself: `Claimed` or `Rejected`."""

    replies: tuple[Claimed | Rejected, ...]


class ItemOutcome(NamedTuple):
    """`rejected` None = done. `state` is the task's afterwards (0 = unknown task)."""

    state: int
    revision: int
    rejected: Rejected | None = None


class ItemOutcomes(NamedTuple):
    """One per item of the batch, in order."""

    items: tuple[ItemOutcome, ...]


class LimitTaken(NamedTuple):
    """Not `taken`: the limit has no room now, and nothing was changed."""

    taken: bool
    revision: int


class Charged(NamedTuple):
    """`uncounted`: the names in the report for which there is neither a budget nor a tenant."""

    uncounted: tuple[str, ...]


class TaskChanged(NamedTuple):
    state: int
    revision: int


class Redriven(NamedTuple):
    redriven: int
    revision: int


class QueueDeleted(NamedTuple):
    """One step of it. `remaining` 0: the queue is gone."""

    deleted: int
    remaining: int
    revision: int
