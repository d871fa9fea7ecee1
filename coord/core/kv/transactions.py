"""The transaction command, with the semantics and the validation of etcd v3.

All comparisons, including those of nested transactions, see the state before the transaction, and
so do the checks of its steps. The chosen steps then run on a draft, which is committed once the
whole transaction is known to be within its budget. All changes have the same revision, and reads
see the earlier writes of the transaction."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from typing import Final, assert_never

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import ALL_NAMES, Access, Need, Span, Thing, Verb
from coord.core.base.context import Context
from coord.core.base.invariants import InvariantViolation
from coord.core.base.levels import BOUNDS_LEVEL, ETCD_RULES_LEVEL, QUOTAS_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Reason, Rejected, limit_exceeded
from coord.core.domain import CommandSpec
from coord.core.kv import legacy
from coord.core.kv.budget import OverBudgetError, RequestBudget, write_budget
from coord.core.kv.comparisons import KvCompare, holds
from coord.core.kv.keys import Draft, interval, keys_in, rows_in, validate_keys
from coord.core.kv.reads import KvRange, KvRangeReply, read_range, validate_range
from coord.core.kv.store import KvStore, revision_compacted
from coord.core.kv.writes import (
    OP_US,
    ROW_US,
    KvDelete,
    KvDeleteReply,
    KvPut,
    KvPutReply,
    check_attached,
    check_kept_key,
    check_lease,
    delete_on,
    keys_of_lease,
    keys_read,
    keys_written,
    put_on,
    revision_of,
    validate_put,
)
from coord.core.state import State

_MAX_TXN_DEPTH: Final = 32
_RANGE_US: Final = 30  # the search for an interval, also in the history
_EMPTY_OP: Final = Rejected(Reason.KEY_NOT_FOUND, "etcdserver: key not found")

_DUPLICATE_KEY: Final = Rejected(
    Reason.DUPLICATE_KEY, "etcdserver: duplicate key given in txn request"
)


TOO_MANY_OPS: Final = Rejected(
    Reason.TOO_LARGE,
    "etcdserver: too many operations in txn request",
    (("limit", str(LIMITS.max_txn_ops)),),
)


@dataclass(slots=True)
class KvTxn:
    compare: list[KvCompare]
    success: list[KvOp]
    failure: list[KvOp]


@dataclass(slots=True)
class KvNothing:
    """An empty operation in a transaction, or one that this build does not know. It is refused."""


KvOp = KvRange | KvPut | KvDelete | KvTxn | KvNothing


class KvTxnReply(NamedTuple):
    succeeded: bool
    responses: tuple[KvRangeReply | KvPutReply | KvDeleteReply | KvTxnReply, ...]
    revision: int


# ---- access: every branch counts, at every depth


def _keys_read(state: State, namespace: str, op: KvOp) -> Iterator[Span]:
    if isinstance(op, KvTxn):
        for compare in op.compare:
            yield keys_in(compare.key, compare.range_end)
        for one in (*op.success, *op.failure):
            yield from _keys_read(state, namespace, one)
    elif isinstance(op, KvRange):
        yield keys_in(op.key, op.range_end)
    elif not isinstance(op, KvNothing):
        yield from keys_read(state, namespace, op)


def _keys_written(state: State, namespace: str, txn: KvTxn) -> list[Span]:
    """Return the keys that may change, and those of the leases that puts name. If the leases have
    more keys than a request may examine, the caller needs the right to write all keys."""
    writes = list(_write_steps(txn))
    spans: list[Span] = []
    for lease_id in {op.lease for op in writes if isinstance(op, KvPut)}:
        spans += keys_of_lease(state, lease_id)
        if len(spans) > state.limits.max_txn_rows:
            return [ALL_NAMES]
    for op in writes:
        spans += keys_written(state, namespace, op)
    return spans


def _write_steps(txn: KvTxn) -> Iterator[KvPut | KvDelete]:
    for op in (*txn.success, *txn.failure):
        if isinstance(op, KvTxn):
            yield from _write_steps(op)
        elif isinstance(op, KvPut | KvDelete):
            yield op


# ---- validation


def _validate(command: KvTxn, level: int) -> Rejected | None:
    if _deeper_than(_MAX_TXN_DEPTH, command):
        return Rejected(
            Reason.TOO_LARGE,
            f"transactions are nested deeper than {_MAX_TXN_DEPTH}",
            (("limit", str(_MAX_TXN_DEPTH)),),
        )
    if _op_count(command, level) > LIMITS.max_txn_ops:
        return TOO_MANY_OPS
    refused = _txn_form(command, level)
    if refused:
        return refused
    success = _writes(command.success, level)
    if success is None or (command.failure and _writes(command.failure, level) is None):
        return _DUPLICATE_KEY
    return None


def _deeper_than(levels: int, txn: KvTxn) -> bool:
    return levels == 0 or any(
        _deeper_than(levels - 1, op)
        for branch in (txn.success, txn.failure)
        for op in branch
        if isinstance(op, KvTxn)
    )


def _op_count(txn: KvTxn, level: int) -> int:
    """Return the number of operations of a transaction. A flat one counts as it does in etcd. A
    nested one counts with its whole content, so that nesting does not multiply the allowed work."""
    return max(len(txn.compare), _branch_ops(txn.success, level), _branch_ops(txn.failure, level))


def _branch_ops(ops: Sequence[KvOp], level: int) -> int:
    return len(ops) + sum([_nested_ops(op, level) for op in ops if isinstance(op, KvTxn)])


def _nested_ops(txn: KvTxn, level: int) -> int:
    """Count a nested transaction. Both branches are examined, whichever is taken; below
    BOUNDS_LEVEL, only the larger one counts."""
    if level < BOUNDS_LEVEL:
        return _op_count(txn, level)
    branches = _branch_ops(txn.success, level) + _branch_ops(txn.failure, level)
    return len(txn.compare) + branches


def _txn_form(txn: KvTxn, level: int) -> Rejected | None:
    for compare in txn.compare:
        refused = validate_keys(compare.key, compare.range_end)
        if refused:
            return refused
    for branch in (txn.success, txn.failure):
        for op in branch:
            refused = _op_form(op, level)
            if refused:
                return refused
    return None


def _op_form(op: KvOp, level: int) -> Rejected | None:
    match op:
        case KvRange():
            return validate_range(op, level)
        case KvPut():
            return validate_put(op, level)
        case KvDelete():
            return validate_keys(op.key, op.range_end)
        case KvTxn():
            return _txn_form(op, level)
        case KvNothing():
            return _EMPTY_OP
        case _:
            assert_never(op)


class _Writes:
    """The keys that the operations of one branch put and delete. Deleted intervals are kept merged
    and sorted, so that one search finds a key."""

    __slots__ = ("_begins", "_ends", "puts")

    def __init__(self) -> None:
        self.puts: set[bytes] = set()
        self._begins: list[bytes] = []
        self._ends: list[bytes | None] = []  # None: no end

    def delete(self, begin: bytes, end: bytes | None) -> None:
        """Add the interval begin <= key < end."""
        if end is not None and end <= begin:
            return
        begins, ends = self._begins, self._ends
        # Merge all intervals that overlap or touch the new one.
        first = bisect_right(begins, begin)
        if first and _reaches(ends[first - 1], begin):
            first -= 1
        last = first
        while last < len(begins) and (end is None or begins[last] <= end):
            begin = min(begin, begins[last])
            known = ends[last]
            end = None if end is None or known is None else max(end, known)
            last += 1
        begins[first:last] = [begin]
        ends[first:last] = [end]

    def deletes(self, key: bytes) -> bool:
        """Return whether an interval contains the key."""
        at = bisect_right(self._begins, key) - 1
        if at < 0:
            return False
        end = self._ends[at]
        return end is None or key < end

    def merge(self, other: _Writes) -> None:
        """Add the writes of another branch."""
        if len(other.puts) > len(self.puts):
            self.puts, other.puts = other.puts, self.puts
        self.puts |= other.puts
        if not self._begins:
            self._begins, self._ends = other._begins, other._ends
            return
        for begin, end in zip(other._begins, other._ends, strict=True):
            self.delete(begin, end)


def _reaches(end: bytes | None, begin: bytes) -> bool:
    return end is None or begin <= end


def _writes(ops: Sequence[KvOp], level: int) -> _Writes | None:
    """Return what the operations of one branch write, or None if a key is written twice.

    This is etcd's checkIntervals. Deletes may overlap each other. A key that is put must not be
    written by any other operation, except by the other branch of the same nested transaction."""
    found = _Writes()
    for op in ops:
        if isinstance(op, KvDelete):
            found.delete(*_interval(op, level))
    for op in ops:
        if isinstance(op, KvTxn) and not _merge_nested(op, found, level):
            return None
    for op in ops:
        if isinstance(op, KvPut):
            if op.key in found.puts or found.deletes(op.key):
                return None
            found.puts.add(op.key)
    return found


def _merge_nested(txn: KvTxn, found: _Writes, level: int) -> bool:
    """Add what a nested transaction may write to the writes of its siblings. Return False on a
    conflict."""
    success, failure = _writes(txn.success, level), _writes(txn.failure, level)
    if success is None or failure is None:
        return False
    for branch in (success, failure):
        if any(key in found.puts or found.deletes(key) for key in branch.puts):
            return False
    found.merge(success)
    found.merge(failure)
    return True


def _interval(op: KvDelete, level: int) -> tuple[bytes, bytes | None]:
    """Return the interval that a deletion covers when it is checked against puts. Here etcd takes a
    range_end of b"\\0" literally, as an end before all keys, so such a deletion conflicts with no
    put. Below ETCD_RULES_LEVEL, it covers every key from `key` on."""
    return (
        (op.key, op.range_end)
        if level >= ETCD_RULES_LEVEL and op.range_end
        else interval(op.key, op.range_end)
    )


# ---- cost and size


def _apply_cost(state: State, namespace: str, command: KvTxn) -> int:
    return _steps_us(command) + _rows_named(state.kv, command) * ROW_US


def _steps_us(txn: KvTxn) -> int:
    """Return the cost of the steps without their rows."""
    steps = [*txn.success, *txn.failure]
    ranges = sum([isinstance(step, KvRange) and step.range_end != b"" for step in steps])
    nested = sum([_steps_us(step) for step in steps if isinstance(step, KvTxn)])
    return (len(txn.compare) + len(steps)) * OP_US + ranges * _RANGE_US + nested


def check_rows(store: KvStore, command: KvDelete | KvTxn) -> Rejected | None:
    """Return why a deletion or a transaction would be refused for the number of rows it names, as
    far as that can be determined without applying it."""
    try:
        write_budget(store.limits, 1).require(_rows_named(store, command))
    except OverBudgetError as error:
        return error.refusal
    return None


def _rows_named(store: KvStore, op: KvOp) -> int:
    """Return the rows that an operation names. A transaction counts those of its comparisons and of
    its larger branch, and written rows weigh more. This takes two searches per interval."""
    return _rows_of(Draft(store.live), op, store.limits.row_weight_written)


def _rows_of(draft: Draft, op: KvOp, weight: int) -> int:
    match op:
        case KvPut():
            return weight
        case KvDelete():
            return weight * rows_in(draft, op.key, op.range_end)
        case KvRange():
            if op.count_only:
                return 1
            rows = rows_in(draft, op.key, op.range_end)
            return min(op.limit, rows) if op.limit > 0 else rows
        case KvTxn():
            compared = sum([rows_in(draft, one.key, one.range_end) for one in op.compare])
            success = sum([_rows_of(draft, one, weight) for one in op.success])
            failure = sum([_rows_of(draft, one, weight) for one in op.failure])
            return compared + max(success, failure)
        case KvNothing():
            return 0
        case _:
            assert_never(op)


def _grows(txn: KvTxn) -> bool:
    return _puts(txn) > 0


def _puts(txn: KvTxn) -> int:
    """Return the number of puts in the branch with more of them, as if every key were new."""
    return max(_puts_in(txn.success), _puts_in(txn.failure))


def _puts_in(steps: list[KvOp]) -> int:
    count = 0
    for step in steps:
        if isinstance(step, KvPut):
            count += 1
        elif isinstance(step, KvTxn):
            count += _puts(step)
    return count


# ---- execution


@dataclass(slots=True)
class _Plan:
    """The chosen branch of a transaction, in which nested branches are chosen too."""

    succeeded: bool
    steps: list[KvRange | KvPut | KvDelete | _Plan]


def _transact(ctx: Context, store: KvStore, command: KvTxn) -> Rejected | KvTxnReply:
    draft, budget = Draft(store.live), write_budget(store.limits, ctx.level)
    try:
        if ctx.level >= QUOTAS_LEVEL:
            limit = ctx.limits.max_keys
            free = max(0, limit - len(store))
            if (
                free < ctx.limits.max_txn_ops
                and _puts(command) > free
                and not ctx.has_reserve("keys", _puts(command))
            ):
                return limit_exceeded("keys", limit)
            budget.require(_rows_named(store, command))  # before iterating over any of them
        chosen = _plan(draft, command, budget)
        refused = _check_steps(ctx, store, chosen)
        if refused is not None:
            return refused
        reply = _run(draft, store, chosen, ctx.key_revision + 1, budget)
    except OverBudgetError as error:
        return error.refusal
    refused = check_attached(store, draft)
    if refused is not None:
        return refused
    store.commit(ctx, draft)
    return reply


def _plan(draft: Draft, txn: KvTxn, budget: RequestBudget) -> _Plan:
    succeeded = all(holds(draft, compare, budget) for compare in txn.compare)
    chosen = _Plan(succeeded, [])
    for op in txn.success if succeeded else txn.failure:
        if isinstance(op, KvNothing):
            raise InvariantViolation("a transaction was validated", op)
        chosen.steps.append(_plan(draft, op, budget) if isinstance(op, KvTxn) else op)
    return chosen


def _check_steps(ctx: Context, store: KvStore, chosen: _Plan) -> Rejected | None:
    """Return the first refusal. Puts are checked before reads, as in etcd; below ETCD_RULES_LEVEL,
    all steps are checked in their order."""
    of_reads: Rejected | None = None
    for step in _flatten(chosen):
        if isinstance(step, KvPut):
            refused = check_kept_key(step, step.key in store.live) or check_lease(ctx, store, step)
            if refused is not None:
                return refused
        elif isinstance(step, KvRange) and step.revision and of_reads is None:
            of_reads = _check_read(ctx, store, step.revision)
            if of_reads is not None and ctx.level < ETCD_RULES_LEVEL:
                break
    return of_reads


def _flatten(chosen: _Plan) -> Iterator[KvRange | KvPut | KvDelete]:
    for step in chosen.steps:
        if isinstance(step, _Plan):
            yield from _flatten(step)
        else:
            yield step


def _check_read(ctx: Context, store: KvStore, revision: int) -> Rejected | None:
    """Check the revision of a read in a transaction. Here a negative revision is before the first
    one, although a read outside a transaction treats it as the current one. (In etcd the first
    revision is -1 until a compaction.)"""
    if ctx.level >= ETCD_RULES_LEVEL and revision < store.history.first:
        return revision_compacted(store.compacted)
    return store.check_revision(revision, ctx.key_revision)


def _run(
    draft: Draft, store: KvStore, chosen: _Plan, revision: int, budget: RequestBudget
) -> KvTxnReply:
    replies: list[KvRangeReply | KvPutReply | KvDeleteReply | KvTxnReply] = []
    for step in chosen.steps:
        if isinstance(step, KvPut):
            replies.append(put_on(draft, step, revision, budget))
        elif isinstance(step, KvDelete):
            replies.append(delete_on(draft, step, revision, budget))
        elif isinstance(step, KvRange):
            now = revision_of(draft, revision)
            replies.append(read_range(draft, store.history, step, now, budget))
        else:
            replies.append(_run(draft, store, step, revision, budget))
    return KvTxnReply(chosen.succeeded, tuple(replies), revision_of(draft, revision))


TXN: Final = CommandSpec(
    KvTxn,
    _transact,
    access=Access(
        "etcdserverpb.KV/Txn",
        (Need(Verb.READ, Thing.KEY, _keys_read), Need(Verb.WRITE, Thing.KEY, _keys_written)),
    ),
    validate=_validate,
    cost=_apply_cost,
    grows=_grows,
    legacy_digest=legacy.txn_digest,
)
