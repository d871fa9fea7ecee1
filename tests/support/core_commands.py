"""The commands of core scenarios, by their words (`tests.support.core_scenario`)."""

from __future__ import annotations

from dataclasses import fields
from typing import Any

from coord.core.cluster.commands import RaiseLevel, ResumeCluster, SetQuota
from coord.core.idle_queues.domain import SetIdleQueueRetention
from coord.core.journal.commands import JournalItem, WriteJournal
from coord.core.journal.state import EntryState
from coord.core.kv.comparisons import CompareResult, CompareTarget, KvCompare
from coord.core.kv.transactions import KvTxn
from coord.core.kv.writes import KvCompact, KvDelete, KvPut
from coord.core.locks.commands import AcquireLock, CancelLockWait, RefreshLock, ReleaseLock
from coord.core.scheduling.affinity import DEFAULT_WAIT_MS
from coord.core.scheduling.commands import DeleteLimit, PauseLimit, SetLimit, SetWorker
from coord.core.scheduling.limits.breakers import Result
from coord.core.scheduling.needs import Demands, Needs, Op, Strategy, Term
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.limits import ReturnLimit, TakeLimit
from coord.core.tasks.commands.queues import DeleteQueue, PauseQueue, RedriveQueue, SetQueue
from coord.core.tasks.commands.reports import (
    CompleteItem,
    CompleteTasks,
    ErrorClass,
    FailItem,
    FailTasks,
    HeartbeatItem,
    HeartbeatTasks,
    ReleaseItem,
    ReleaseTasks,
)
from coord.core.tasks.commands.submit import CancelTask, RetryTask, SubmitTasks
from coord.core.tasks.spec import TaskSpec
from coord.core.waits.commands import SignalTask, WaitTask
from tests.support.core_workflows import commit_of, parent_of

SPEC_FIELDS = {field.name: field.type for field in fields(TaskSpec)}

Args = dict[str, str]


def arguments_of(words: list[str]) -> tuple[list[str], Args]:
    names, arguments = [], {}
    for word in words:
        key, equals, value = word.partition("=")
        if equals:
            arguments[key] = value
        elif word.startswith("+"):
            arguments["+"] = word[1:]
        else:
            names.append(word)
    return names, arguments


def listed(arguments: Args, key: str, default: str = "") -> list[str]:
    return [part for part in arguments.get(key, default).split(",") if part]


def _labels(arguments: Args) -> dict[str, str]:
    return dict(part.split("=") for part in listed(arguments, "labels"))


def _amounts(arguments: Args, key: str) -> dict[str, int]:
    found = {}
    for part in listed(arguments, key):
        name, _, amount = part.partition(":")
        found[name] = int(amount or "1")
    return found


def _numbers(arguments: Args, key: str) -> list[int]:
    """As `rate=5/1000`; empty without the key."""
    return [int(part) for part in arguments.get(key, "").split("/") if part]


# ---- commands


def open_session(a: Args) -> OpenSession:
    return OpenSession(
        ttl_ms=int(a.get("ttl", "10000")),
        nonce=a["nonce"].encode(),
        kind=a.get("kind", "client"),
        name=a.get("name", ""),
        labels=_labels(a),
        queues=tuple(listed(a, "queues")),
        slots=int(a.get("slots", "0")),
    )


def _submit(a: Args) -> SubmitTasks:
    count, parent = int(a.pop("count", "1")), parent_of(a)
    values: dict[str, Any] = {"payload": a.pop("payload", "p").encode()}
    values["payload"] *= int(a.pop("times", "1"))
    values["needs"] = _needs(a)
    values["labels"] = _labels(a)
    a.pop("labels", None)
    for key, value in a.items():
        values[key] = value if SPEC_FIELDS[key] == "str" else int(value)
    return SubmitTasks([TaskSpec(**values) for _ in range(count)], parent=parent)


def _needs(a: Args) -> Needs | None:
    """Take the needs of a task out of its arguments."""
    terms = tuple(_term(text) for text in listed(a, "where"))
    resources, limits = (
        sorted(_amounts(a, "resources").items()),
        sorted(_amounts(a, "limits").items()),
    )
    demands = Demands(terms, tuple(resources), tuple(limits))
    key, _, most = a.get("key", "").partition(":")
    strategy = Strategy[a.get("strategy", "queue").upper().replace("-", "_")]
    tenant = a.get("tenant", "")
    affinity, _, wait_ms = a.get("affinity", "").partition(":")
    waits = (affinity, int(wait_ms or DEFAULT_WAIT_MS) if affinity else 0)
    others = (key, int(most or "0"), tenant, strategy, *waits)
    needs = Needs(demands if any(demands) else None, *others)
    for name in ("where", "resources", "limits", "key", "tenant", "strategy", "affinity"):
        a.pop(name, None)
    return needs if any(needs) else None


def _term(text: str) -> Term:
    for sign, op in (("!=", Op.NOT_EQUAL), (">=", Op.AT_LEAST), ("=", Op.EQUAL)):
        label, found, value = text.partition(sign)
        if found:
            values = tuple(value.split("|"))
            return Term(label, Op.IN if len(values) > 1 else op, values)
    return Term(text, Op.EXISTS, ())


def _claim(a: Args) -> ClaimTasks:
    return ClaimTasks(
        tuple(listed(a, "queue")),
        int(a.get("max", "1")),
        int(a.get("ttl", "1000")),
        a.get("worker", ""),
    )


def _items(a: Args) -> list[tuple[str, int]]:
    return list(zip(listed(a, "task"), map(int, listed(a, "token")), strict=True))


def _heartbeat(a: Args) -> HeartbeatTasks:
    checkpoint = a["checkpoint"].encode() if "checkpoint" in a else None
    progress = int(a["progress"]) if "progress" in a else None
    return HeartbeatTasks([HeartbeatItem(*item, checkpoint, progress) for item in _items(a)])


def _complete(a: Args) -> CompleteTasks:
    result = a.get("result", "done").encode()
    charges = _amounts(a, "charges") or None
    commit = commit_of(a)
    return CompleteTasks([CompleteItem(*item, result, charges, commit) for item in _items(a)])


def _fail(a: Args) -> FailTasks:
    retryable = a.get("retryable", "yes") == "yes"
    after = int(a["retry_after"]) if "retry_after" in a else None
    error, charges = a.get("error", "boom"), _amounts(a, "charges") or None
    known = ErrorClass[a.get("class", "unknown").upper()]
    return FailTasks(
        [
            FailItem(*item, error, retryable, after, charges, "fault" in a, error_class=known)
            for item in _items(a)
        ]
    )


def _release(a: Args) -> ReleaseTasks:
    delay = int(a.get("delay", "0"))
    reason = a.get("reason", "")
    return ReleaseTasks([ReleaseItem(*item, delay, reason) for item in _items(a)])


def _journal(state: EntryState) -> Any:
    def build(a: Args) -> WriteJournal:
        outcome = a.get("outcome", "").encode() * int(a.get("times", "1"))
        return WriteJournal(
            [
                JournalItem(*item, key, int(state), outcome, "repeatable" in a)
                for item in _items(a)
                for key in listed(a, "key")
            ]
        )

    return build


def _acquire(a: Args) -> AcquireLock:
    return AcquireLock(
        a["lock"], a.get("holder", "h"), int(a.get("ttl", "0")), int(a.get("wait", "0"))
    )


def _txn(a: Args) -> KvTxn:
    """If the key's mod_revision is `mod`, put `value`, else nothing."""
    key = a["key"].encode()
    compare = KvCompare(key, CompareTarget.MOD, CompareResult.EQUAL, int(a["mod"]))
    return KvTxn([compare], [KvPut(key, a["value"].encode())], [])


def _set_queue(a: Args) -> SetQueue:
    tasks = int(a["tasks"]) if "tasks" in a else None
    size = int(a["bytes"]) if "bytes" in a else None
    weights = _amounts(a, "weights") or None
    return SetQueue(
        a["queue"],
        tasks,
        size,
        int(a.get("policy", "0")),
        weights,
        retries_per_minute=int(a["retries"]) if "retries" in a else None,
        order=int(a.get("order", "0")),
        ageing_ms=int(a["ageing"]) if "ageing" in a else None,
        speeds=tuple(map(int, listed(a, "speeds"))),
        fairness_charge=int(a.get("charge", "0")),
    )


def _set_limit(a: Args) -> SetLimit:
    """rate=COUNT/PERIOD budget=AMOUNT/PERIOD breaker=PERMILLE/MIN_CALLS/OPEN/WINDOW"""
    command = SetLimit(a["limit"], int(a["slots"]) if "slots" in a else None, by=a.get("by", ""))
    if rate := _numbers(a, "rate"):
        command.has_rate, command.burst = True, int(a.get("burst", "0"))
        command.rate, command.period_ms = rate
    if budget := _numbers(a, "budget"):
        command.budget, command.budget_period_ms = budget
    if breaker := _numbers(a, "breaker"):
        command.has_breaker = True
        command.failures_permille, command.min_calls, command.open_ms, command.window_ms = breaker
    return command


def _set_worker(a: Args) -> SetWorker:
    slots = int(a["slots"]) if "slots" in a else None
    return SetWorker(tuple(listed(a, "types")), _labels(a), _amounts(a, "resources"), slots)


def _wait(a: Args) -> WaitTask:
    ((task_id, token),) = _items(a)
    timeout_ms = int(a["for"]) if "for" in a else None
    names, length = tuple(listed(a, "signals")), int(a["seen"]) if "seen" in a else None
    return WaitTask(task_id, token, a.get("key", ""), names, timeout_ms, "keep" in a, length)


BUILDERS: dict[str, Any] = {
    "submit": _submit,
    "claim": _claim,
    "heartbeat": _heartbeat,
    "complete": _complete,
    "fail": _fail,
    "release": _release,
    "step": _journal(EntryState.STEP),
    "begin": _journal(EntryState.BEGUN),
    "end": _journal(EntryState.DONE),
    "undo": _journal(EntryState.NOT_DONE),
    "wait": _wait,
    "signal": lambda a: SignalTask(
        a["task"], a["name"], a.get("value", "").encode(), a.get("id", f"{a['name']}-1")
    ),
    "cancel": lambda a: CancelTask(a["task"], a.get("reason", "")),
    "retry": lambda a: RetryTask(a["task"]),
    "redrive": lambda a: RedriveQueue(a["queue"], int(a.get("limit", "10"))),
    "pause": lambda a: PauseQueue(a["queue"], True),
    "resume": lambda a: PauseQueue(a["queue"], False),
    "acquire": _acquire,
    "unlock": lambda a: ReleaseLock(a["lock"], int(a["token"])),
    "refresh": lambda a: RefreshLock(a["lock"], int(a["token"])),
    "cancel-wait": lambda a: CancelLockWait(a["lock"], a.get("holder", "h")),
    "put": lambda a: KvPut(a["key"].encode(), a["value"].encode()),
    "del": lambda a: KvDelete(a["key"].encode()),
    "txn": _txn,
    "compact": lambda a: KvCompact(int(a["revision"])),
    "set-queue": _set_queue,
    "delete-queue": lambda a: DeleteQueue(a["queue"], "force" in a, int(a.get("limit", "10"))),
    "set-limit": _set_limit,
    "delete-limit": lambda a: DeleteLimit(a["limit"]),
    "pause-limit": lambda a: PauseLimit(a["limit"], int(a["for"]), a.get("key")),
    "set-worker": _set_worker,
    "take-limit": lambda a: TakeLimit(
        a["task"], int(a["token"]), a["limit"], int(a.get("use", "1")), int(a.get("cost", "1"))
    ),
    "return-limit": lambda a: ReturnLimit(
        a["task"],
        int(a["token"]),
        a["limit"],
        int(a.get("use", "1")),
        Result[a.get("outcome", "success").upper()],
        int(a["charge"]) if "charge" in a else None,
    ),
    "resume-cluster": lambda a: ResumeCluster(),
    "keep-idle-queues": lambda a: SetIdleQueueRetention(int(a["for"])),
    "set-quota": lambda a: SetQuota(int(a["bytes"])),
    "raise": lambda a: RaiseLevel(int(a["level"])),
}
