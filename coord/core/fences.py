"""Fenced transactions: key-value transactions that apply only while a task's lease or a grant is
current. The check and the writes are one step, so a former holder cannot write after its
successor.

Such a transaction can also give prefixes to its task. Their keys and named blobs are then deleted
when the task is purged, however it has ended."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import field
from functools import partial
from itertools import islice
from typing import Any, Final

from coord.common.records import dataclass
from coord.core.base.access import Access, Need, Span, Verb, beginning_with
from coord.core.base.bounds import MAX_TOKEN, check_range, check_utf8_size, invalid, validate_name
from coord.core.base.context import Context
from coord.core.base.invariants import invariant
from coord.core.base.levels import PREFIXES_LEVEL
from coord.core.base.limits import LIMITS, Limits
from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.base.sentences import Values
from coord.core.base.table import Table
from coord.core.batch import Reply
from coord.core.domain import Chore, CommandSpec, Domain, Trim
from coord.core.kv.store import KvStore
from coord.core.kv.transactions import TXN, KvTxn
from coord.core.locks.state import LockTables, find_grant
from coord.core.locks.transitions import settle_token
from coord.core.state import State
from coord.core.tasks.attempts.leases import settle_task
from coord.core.tasks.prefixes import row_size
from coord.core.tasks.records import serial_of
from coord.core.tasks.tables import TaskTables

_MAX_PREFIXES: Final = 8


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
    own: list[str] = field(default_factory=list)
    disown: list[str] = field(default_factory=list)


class FenceTables:
    """The tables of the domains that fences join."""

    def __init__(self, parts: Mapping[str, Any]) -> None:
        self.kv: KvStore = parts["kv"]
        self.locks: LockTables = parts["locks"]
        self.tasks: TaskTables = parts["tasks"]

    def tables(self) -> list[Table[Any, Any]]:
        return [self.tasks.prefixes.rows]


def _validate(command: FencedTxn, level: int) -> Rejected | None:
    refused = check_range("the number of fences", len(command.fences), 1, LIMITS.max_fences)
    for fence in command.fences:
        refused = refused or _validate_fence(fence)
    return refused or _validate_prefixes(command) or TXN.validate(command.txn, level)


def _validate_prefixes(command: FencedTxn) -> Rejected | None:
    for name, prefixes in ("own", command.own), ("disown", command.disown):
        if prefixes and not command.fences[0].task_id:
            return invalid(name, f"{name} needs the lease of a task as the first fence")
        refused = check_range(f"the length of {name}", len(prefixes), 0, _MAX_PREFIXES)
        if refused is not None:
            return refused
        for prefix in prefixes:
            if not prefix.endswith("/"):
                return invalid(name, f"each prefix in {name} must end with a slash")
            refused = check_utf8_size(name, prefix, LIMITS.max_key_bytes)
            if refused is not None:
                return refused
    return None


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
    reply = TXN.handler(ctx, tables.kv, command.txn)
    if (command.own or command.disown) and not isinstance(reply, Rejected):
        serial, prefixes = serial_of(command.fences[0].task_id), tables.tasks.prefixes
        for prefix in command.own:
            prefixes.add((serial, prefix), ctx.namespace)
        for prefix in command.disown:
            prefixes.discard((serial, prefix))
    return reply


def _without_prefixes(command: FencedTxn) -> None:
    command.own, command.disown = [], []


def _has_left(tables: FenceTables) -> bool:
    return len(tables.tasks.prefixes.left_owners) > 0


def _delete_left(ctx: Context, tables: FenceTables, max_steps: int) -> int:
    """Delete the next keys and blobs of purged tasks, and return the number of steps."""
    prefixes, left = tables.tasks.prefixes, max_steps
    while left > 0 and _has_left(tables):
        serial = prefixes.left_owners.first()
        row = prefixes.first_of(serial)
        assert row is not None
        count = _delete_some(ctx, tables, prefixes.rows[row], row[1], left)
        if count < left:
            prefixes.discard(row)
            count += 1
            if prefixes.first_of(serial) is None:
                prefixes.left_owners.pop_first()
        left -= count
    return max_steps - left


def _delete_some(
    ctx: Context, tables: FenceTables, namespace: str, prefix: str, at_most: int
) -> int:
    (low, high), blobs = beginning_with(prefix), tables.tasks.blobs
    keys = list(islice(tables.kv.live.keys_between(low, high), at_most))
    for key in keys:
        tables.kv.write(ctx, key, None)
    end = prefix[:-1] + "0"  # the character after the slash
    span = blobs.named.keys_between((namespace, prefix), (namespace, end), inclusive=(True, False))
    names = list(islice(span, at_most - len(keys)))
    for name in names:
        blobs.count(blobs.named.remove(name), -1)
    return len(keys) + len(names)


def _fenced_off(values: Values) -> str:
    what = repr(values["lock"]) if "lock" in values else f"task {values['task_id']}"
    return (
        f"{what} is no longer held with fencing token {values['presented']}, so nothing was "
        "written: stop the work that depends on it"
    )


def _spans(need: Need, state: State, namespace: str, command: FencedTxn) -> Iterable[Span]:
    assert need.spans is not None
    owned = command.own + command.disown if need.verb is Verb.WRITE else []
    return [*need.spans(state, namespace, command.txn), *map(beginning_with, owned)]


def _cost(state: State, namespace: str, command: FencedTxn) -> int:
    assert TXN.cost is not None
    return TXN.cost(state, namespace, command.txn) + 5 * len(command.fences)


def _grows(command: FencedTxn) -> bool:
    return bool(command.own) or (TXN.grows is not None and TXN.grows(command.txn))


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
    trims=(Trim(PREFIXES_LEVEL, _without_prefixes, optional=True),),
)


def _make_tables(limits: Limits, parts: Mapping[str, Any]) -> FenceTables:
    return FenceTables(parts)


def _purged_owners(tasks: TaskTables) -> list[int]:
    owners = {key[0] for key, _ in tasks.prefixes.rows.items()}
    return sorted([serial for serial in owners if serial not in tasks.tasks])


def _rebuild(ctx: Context, tables: FenceTables) -> None:
    prefixes = tables.tasks.prefixes
    prefixes.size = sum([row_size(key) for key, _ in prefixes.rows.items()])
    prefixes.left_owners.update(_purged_owners(tables.tasks))


def _check(state: State) -> None:
    prefixes, left = state.task_tables.prefixes, _purged_owners(state.task_tables)
    invariant(list(prefixes.left_owners) == left, "prefixes go with their tasks", left)
    size = sum([row_size(key) for key, _ in prefixes.rows.items()])
    invariant(prefixes.size == size, "bytes of owned prefixes", (prefixes.size, size))


def _size(tables: FenceTables) -> int:
    return tables.tasks.prefixes.size


FENCES: Final = Domain(
    "fences",
    tables=_make_tables,
    commands=(FENCED_TXN,),
    rebuild=_rebuild,
    check=_check,
    size=_size,
    sentences={(Reason.STALE_FENCING_TOKEN, "fence"): _fenced_off},
    chore=Chore(234, _has_left, _delete_left),
)
