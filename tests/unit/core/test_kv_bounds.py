"""A key-value request may touch so many rows and bytes, whatever the number of its operations."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS, Limits
from coord.core.base.refusal import Reason, Rejected
from coord.core.base.table import Table
from coord.core.batch import Batch, Command, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.domains import REGISTRY, text_of
from coord.core.kv import store as kv_module
from coord.core.kv.comparisons import CompareResult, CompareTarget, KvCompare
from coord.core.kv.keys import KeyValue
from coord.core.kv.reads import KvRange, KvRangeReply, SortOrder, SortTarget
from coord.core.kv.store import KvStore
from coord.core.kv.transactions import KvOp, KvTxn, check_rows
from coord.core.kv.writes import KvDelete, KvPut
from coord.core.legacy import before_level_2
from coord.core.machine import Machine
from tests.support.kv_commands import apply_to

KEYS = 40
FEW = replace(
    LIMITS, max_txn_rows=30, max_reply_bytes=2_000, max_range_keys=20, max_answer_bytes=2_000
)
WRITES = FEW.max_txn_rows // FEW.row_weight_written


def key(number: int) -> bytes:
    return b"k%03d" % number


def some(count: int, **fields: Any) -> KvRange:
    return KvRange(key(0), key(count), **fields)


def txn(*ops: KvOp, compare: tuple[KvCompare, ...] = ()) -> KvTxn:
    return KvTxn(list(compare), list(ops), [])


def compare(count: int, target: CompareTarget = CompareTarget.VERSION) -> KvCompare:
    operand: int | bytes = b"\xff" if target is CompareTarget.VALUE else 9
    return KvCompare(key(0), target, CompareResult.LESS, operand, key(count))


def stored(size: int = 10, level: int = HIGHEST_LEVEL, limits: Limits = FEW) -> Machine:
    machine = Machine(limits=limits)
    if level:
        do(machine, RaiseLevel(level))
    for number in range(KEYS):
        do(machine, KvPut(key(number), b"v" * size))
    return machine


def do(machine: Machine, command: Command) -> Any:
    state = machine.state
    return machine.apply(Batch(state.now_ms + 1, 1, [Request(command)])).replies[0]


def assert_refused(machine: Machine, command: Command, bound: str, limit: int) -> None:
    """Definitely: nothing is changed, and the answer says what to do."""
    revision = machine.revision
    before = [list(table.items()) for table in machine.state.kv.tables()]
    reply = do(machine, command)
    assert isinstance(reply, Rejected), reply
    assert reply.reason is Reason.TOO_LARGE
    told = dict(reply.metadata)
    assert (told["bound"], told["limit"]) == (bound, str(limit))
    assert dict(before_level_2(reply, REGISTRY.wording).metadata)["advice"] in text_of(reply)
    assert machine.revision == revision
    assert [list(table.items()) for table in machine.state.kv.tables()] == before


ROWS = FEW.max_txn_rows
AT_THE_LIMIT: dict[str, tuple[Command, Command]] = {
    "delete": (KvDelete(key(0), key(WRITES)), KvDelete(key(0), key(WRITES + 1))),
    "delete in a transaction": (
        txn(KvDelete(key(0), key(WRITES))),
        txn(KvDelete(key(0), key(WRITES + 1))),
    ),
    "range": (txn(some(ROWS, count_only=False)), txn(some(ROWS + 1))),
    "several ranges": (txn(some(20), some(10)), txn(some(20), some(11))),
    "a limit bounds a plain range": (txn(some(40, limit=30)), txn(some(40, limit=31))),
    "a sorted range is walked whole": (
        txn(some(ROWS, limit=1, sort_target=SortTarget.MOD, sort_order=SortOrder.ASCEND)),
        txn(some(ROWS + 1, limit=1, sort_target=SortTarget.MOD, sort_order=SortOrder.ASCEND)),
    ),
    "unless it has a limit and no order": (
        txn(some(40, limit=ROWS - 1, sort_target=SortTarget.MOD)),
        txn(some(40, limit=ROWS, sort_target=SortTarget.MOD)),
    ),
    "a limit bounds a descending range": (
        txn(some(40, limit=ROWS, sort_order=SortOrder.DESCEND)),
        txn(some(40, limit=ROWS + 1, sort_order=SortOrder.DESCEND)),
    ),
    "a filtered range is walked whole": (
        txn(some(ROWS, limit=1, min_mod_revision=1_000)),
        txn(some(ROWS + 1, limit=1, min_mod_revision=1_000)),
    ),
    "comparison": (txn(compare=(compare(ROWS),)), txn(compare=(compare(ROWS + 1),))),
    "comparison and range": (
        txn(some(10), compare=(compare(20),)),
        txn(some(11), compare=(compare(20),)),
    ),
    "nested": (txn(txn(some(15)), txn(some(15))), txn(txn(some(15)), txn(some(16)))),
    "the branch that is not taken": (
        KvTxn([], [], [some(ROWS)]),
        KvTxn([], [], [some(ROWS + 1)]),
    ),
    "puts": (
        txn(*[KvPut(b"n%d" % number, b"") for number in range(WRITES)]),
        txn(*[KvPut(b"n%d" % number, b"") for number in range(WRITES + 1)]),
    ),
    "ranges over what the transaction has put": (
        txn(*[KvPut(b"n%d" % n, b"") for n in range(5)], *[KvRange(b"n", b"o")] * 3),
        txn(*[KvPut(b"n%d" % n, b"") for n in range(5)], *[KvRange(b"n", b"o")] * 4),
    ),
}


@pytest.mark.parametrize("name", AT_THE_LIMIT)
def test_rows(name: str) -> None:
    within, beyond = AT_THE_LIMIT[name]
    assert_refused(stored(), beyond, "max_txn_rows", ROWS)
    assert not isinstance(do(stored(), within), Rejected)


@pytest.mark.parametrize("name", AT_THE_LIMIT)
def test_level_0_carries_out_what_it_always_did(name: str) -> None:
    assert not isinstance(do(stored(level=0), AT_THE_LIMIT[name][1]), Rejected)


def test_level_14_walks_a_descending_range_whole() -> None:
    last = txn(some(ROWS + 1, limit=1, sort_order=SortOrder.DESCEND))
    assert_refused(stored(level=14), last, "max_txn_rows", ROWS)


def test_counting_costs_one_row_whatever_it_counts() -> None:
    machine = stored()
    counted = do(machine, txn(*[some(KEYS, count_only=True)] * 30))
    assert [one.total for one in counted.responses] == [KEYS] * 30


PAIR = 100 + 4 + 48  # value, key, and what a pair takes beside them
BYTES = FEW.max_reply_bytes
AT_THE_BYTES: dict[str, tuple[Command, Command]] = {
    "range": (txn(some(BYTES // PAIR)), txn(some(BYTES // PAIR + 1))),
    "what several steps answer": (
        txn(some(7), some(6)),
        txn(some(7), some(7)),
    ),
    "previous pairs of a deletion": (
        KvDelete(key(0), key(5), prev_kv=True),
        txn(some(10), KvDelete(key(0), key(5), prev_kv=True)),
    ),
    "previous pairs of puts": (
        txn(some(12), KvPut(key(0), b"", prev_kv=True)),
        txn(some(13), KvPut(key(0), b"", prev_kv=True)),
    ),
    "what the transaction itself has put": (
        txn(KvPut(b"n", b"x" * 1_900), KvRange(b"n")),
        txn(KvPut(b"n", b"x" * 1_900), KvRange(b"n"), KvRange(key(0))),
    ),
    "values that are sorted and not shown": (
        txn(some(20, sort_target=SortTarget.VALUE, keys_only=True)),
        txn(some(21, sort_target=SortTarget.VALUE, keys_only=True)),
    ),
}


@pytest.mark.parametrize("name", AT_THE_BYTES)
def test_bytes(name: str) -> None:
    within, beyond = AT_THE_BYTES[name]
    assert_refused(stored(100), beyond, "max_reply_bytes", BYTES)
    assert not isinstance(do(stored(100), within), Rejected)


def test_keys_without_values_are_small() -> None:
    assert not isinstance(do(stored(1_000), txn(some(30, keys_only=True))), Rejected)


def test_the_largest_value_can_be_read_and_replaced_in_a_transaction() -> None:
    machine = Machine()
    do(machine, RaiseLevel(HIGHEST_LEVEL))
    largest = KvPut(b"k" * LIMITS.max_key_bytes, bytes(LIMITS.max_value_bytes), prev_kv=True)
    do(machine, largest)
    reply = do(machine, txn(largest))
    assert len(reply.responses[0].prev_kv.value) == LIMITS.max_value_bytes


@pytest.mark.parametrize("level", [0, HIGHEST_LEVEL])
def test_a_read_is_refused_and_never_cut(level: int) -> None:
    machine = stored(level=level)
    kv, revision = machine.state.kv, machine.revision
    assert len(kv.range(some(20), revision).kvs) == 20  # type: ignore[union-attr]
    reply = kv.range(some(21), revision)
    assert isinstance(reply, Rejected)
    assert dict(reply.metadata)["bound"] == "max_range_keys"
    page = kv.range(some(KEYS, limit=20), revision)
    assert isinstance(page, KvRangeReply)
    assert (len(page.kvs), page.more, page.total) == (20, True, KEYS)


def test_a_read_of_large_values_is_refused_even_with_a_limit() -> None:
    machine = stored(400)
    kv, revision = machine.state.kv, machine.revision
    assert len(kv.range(some(KEYS, limit=4), revision).kvs) == 4  # type: ignore[union-attr]
    reply = kv.range(some(KEYS, limit=5), revision)
    assert isinstance(reply, Rejected)
    assert dict(reply.metadata)["bound"] == "max_answer_bytes"


def test_pages_of_the_past_cost_what_has_changed_since() -> None:
    machine = stored()
    then = machine.revision
    for number in range(15):
        do(machine, KvPut(key(number * 2), b"new"))
    found: list[bytes] = []
    low = key(0)
    while True:
        read = KvRange(low, b"l", limit=5, revision=then)
        page = machine.state.kv.range(read, machine.revision)
        assert isinstance(page, KvRangeReply)
        found += [kv.key for kv in page.kvs]
        assert {kv.value for kv in page.kvs} == {b"v" * 10}
        if not page.more:
            break
        low = page.kvs[-1].key + b"\0"
    assert found == [key(number) for number in range(KEYS)]


def test_the_edge_refuses_the_rows_that_apply_would_refuse() -> None:
    for within, beyond in AT_THE_LIMIT.values():
        kv = stored().state.kv
        assert isinstance(within, KvDelete | KvTxn)
        assert isinstance(beyond, KvDelete | KvTxn)
        assert check_rows(kv, within) is None
        seen = check_rows(kv, beyond)
        # Not all can be told without carrying it out.
        assert seen is None or seen.reason is Reason.TOO_LARGE
    whole = check_rows(stored().state.kv, KvDelete(b"k", b"l"))
    assert whole is not None


# ---- counted, not believed


class CountingTable(Table[bytes, KeyValue]):
    """Counts the rows that are touched."""

    touched = 0

    def keys_between(self, *bounds: Any, **more: Any) -> Iterator[bytes]:
        for found in super().keys_between(*bounds, **more):
            self.touched += 1
            yield found

    def get(self, key: bytes) -> KeyValue | None:
        self.touched += 1
        return super().get(key)

    def insert(self, key: bytes, record: KeyValue) -> None:
        self.touched += 1
        super().insert(key, record)

    def edit(self, key: bytes) -> KeyValue:
        self.touched += 1
        return super().edit(key)


HEAVY: dict[str, Command] = {
    "512 ranges": txn(*[KvRange(b"k", b"l")] * 512),
    "512 sorted ranges": txn(*[KvRange(b"k", b"l", limit=1, sort_order=SortOrder.DESCEND)] * 512),
    "512 comparisons": KvTxn(
        [KvCompare(b"k", CompareTarget.MOD, CompareResult.GREATER, 0, b"l")] * 512, [], []
    ),
    "nested ranges": txn(*[txn(KvRange(b"k", b"l"))] * 256),
    "deletion": KvDelete(b"k", b"l", prev_kv=True),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", HEAVY)
def test_a_small_request_touches_few_rows_of_a_large_store(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(kv_module, "Table", CountingTable)
    rows = 100
    store = KvStore(replace(LIMITS, max_txn_rows=rows))
    live: Any = store.live
    keys = 4 * rows
    for number in range(keys):
        live.insert(b"k%06d" % number, KeyValue(b"k%06d" % number, b"v", 1, 1, 1, 0))
    live.touched = 0
    reply, changed = apply_to(store, HEAVY[name], 10, 1)
    assert isinstance(reply, Rejected)
    assert not changed
    assert live.touched <= 2 * rows
    assert (apply_to(store, HEAVY[name], 10, 0)[1] != ()) == (name == "deletion")
    assert live.touched > 2 * rows
