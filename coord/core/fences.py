"""Fenced transactions: key-value transactions that apply only while a task's lease or a grant is
current. The check and the writes are one step, so a former holder cannot write after its
successor."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any, Final

from coord.common.records import dataclass
from coord.core.base.access import Access, Need, Span
from coord.core.base.bounds import MAX_TOKEN, check_range, invalid, validate_name
from coord.core.base.context import Context
from coord.core.base.limits import LIMITS, Limits
from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.base.sentences import Values
from coord.core.base.table import Table
from coord.core.batch import Reply
from coord.core.domain import CommandSpec, Domain
from coord.core.kv.transactions import TXN, KvTxn
from coord.core.locks.state import LockTables, find_grant
from coord.core.locks.transitions import settle_token
from coord.core.state import State
from coord.core.tasks.attempts.leases import settle_task
from coord.core.tasks.records import serial_of
from coord.core.tasks.tables import TaskTables


@dataclass(slots=True)
class Fence:
    """The lease of a task, or a grant of any kind by its name."""

    task_id: str
    name: str
    fencing_token: int


@dataclass(slots=True)
class FencedTxn:
    fences: list[Fence]
    txn: KvTxn


class FenceTables:
    """The tables of the domains that fences join. They have no rows of their own."""

    def __init__(self, parts: Mapping[str, Any]) -> None:
        self.kv: Any = parts["kv"]
        self.locks: LockTables = parts["locks"]
        self.tasks: TaskTables = parts["tasks"]

    def tables(self) -> list[Table[Any, Any]]:
        return []


def _validate(command: FencedTxn, level: int) -> Rejected | None:
    refused = check_range("the number of fences", len(command.fences), 1, LIMITS.max_fences)
    for fence in command.fences:
        refused = refused or _validate_fence(fence)
    return refused or TXN.validate(command.txn, level)


def _validate_fence(fence: Fence) -> Rejected | None:
    if bool(fence.task_id) == bool(fence.name):
        return invalid("fences", "a fence must have either a task_id or a name")
    return validate_name(
        "fence.name" if fence.name else "fence.task_id", fence.name or fence.task_id
    ) or check_range("fence.fencing_token", fence.fencing_token, 1, MAX_TOKEN)


def _settle(ctx: Context, tables: FenceTables, command: FencedTxn) -> None:
    for fence in command.fences:
        if fence.name:
            settle_token(ctx, tables.locks, ctx.name(fence.name), fence.fencing_token)
        else:
            settle_task(ctx, tables.tasks, serial_of(fence.task_id))
    if TXN.settle is not None:
        TXN.settle(ctx, tables.kv, command.txn)


def _holds(ctx: Context, tables: FenceTables, fence: Fence) -> bool:
    if fence.name:
        return find_grant(tables.locks, ctx.name(fence.name), fence.fencing_token) is not None
    task = tables.tasks.tasks.get(serial_of(fence.task_id))
    if task is None or task.queue[0] != ctx.namespace:
        return False
    return task.lease is not None and task.token == fence.fencing_token


def _transact(ctx: Context, tables: FenceTables, command: FencedTxn) -> Reply:
    for fence in command.fences:
        if not _holds(ctx, tables, fence):
            # The current token is left out, because the caller may have no right to read it.
            pairs = [("of", "fence"), ("presented", str(fence.fencing_token))]
            pairs.append(("lock", fence.name) if fence.name else ("task_id", fence.task_id))
            return refuse(Reason.STALE_FENCING_TOKEN, *sorted(pairs))
    return TXN.handler(ctx, tables.kv, command.txn)


def _fenced_off(values: Values) -> str:
    what = ascii(values["lock"]) if "lock" in values else f"task {values['task_id']}"
    return (
        f"{what} is no longer held with fencing token {values['presented']}, so nothing was "
        "written: stop the work that depends on it"
    )


def _spans(need: Need, state: State, namespace: str, command: FencedTxn) -> Iterable[Span]:
    assert need.spans is not None
    return need.spans(state, namespace, command.txn)


def _cost(state: State, namespace: str, command: FencedTxn) -> int:
    assert TXN.cost is not None
    return TXN.cost(state, namespace, command.txn) + 5 * len(command.fences)


def _grows(command: FencedTxn) -> bool:
    return TXN.grows is not None and TXN.grows(command.txn)


FENCED_TXN: Final = CommandSpec(
    FencedTxn,
    _transact,
    access=Access(
        "coord.v1.Fences/Txn",
        tuple([Need(one.verb, one.thing, partial(_spans, one)) for one in TXN.access.needs]),
    ),
    validate=_validate,
    settle=_settle,
    cost=_cost,
    grows=_grows,
)


def _make_tables(limits: Limits, parts: Mapping[str, Any]) -> FenceTables:
    return FenceTables(parts)


def _check(state: State) -> None:
    """Fences keep no state."""


def _size(tables: FenceTables) -> int:
    return 0


FENCES: Final = Domain(
    "fences",
    tables=_make_tables,
    commands=(FENCED_TXN,),
    check=_check,
    size=_size,
    sentences={(Reason.STALE_FENCING_TOKEN, "fence"): _fenced_off},
)
