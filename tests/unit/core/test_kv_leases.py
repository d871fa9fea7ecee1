"""Leases on keys in the state machine: limits, mass expiry, snapshots and restores."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Reason
from coord.core.batch import Batch, Command, Request
from coord.core.cluster.hold import RESTORED
from coord.core.invariants import check_state
from coord.core.kv.lease_commands import GrantLease, RenewLease, RevokeLease
from coord.core.kv.transactions import KvTxn
from coord.core.kv.writes import KvDelete, KvPut
from coord.core.machine import Machine
from tests.support.core_machine import new_machine

SMALL = replace(LIMITS, max_txn_rows=9, max_expiries_per_batch=20)  # three keys for each lease


def do(machine: Machine, *commands: Command, at_ms: int = 0) -> list[Any]:
    replies = machine.apply(Batch(at_ms, 1_000 + at_ms, [Request(one) for one in commands])).replies
    check_state(machine.state)
    return list(replies)


def with_leases(count: int) -> Machine:
    machine = new_machine(SMALL)
    for lease in range(1, count + 1):
        do(
            machine,
            GrantLease(5, lease),
            *[KvPut(b"%d/%d" % (lease, n), b"", lease) for n in range(3)],
        )
    return machine


def copy_of(machine: Machine, *more: Any) -> Machine:
    view, rows = machine.freeze(), []
    while (some := view.next_rows(100)) is not None:
        rows += some
    return Machine.from_rows([*rows, *more], SMALL)


def test_a_lease_has_no_more_keys_than_one_deletion_removes() -> None:
    machine = with_leases(1)
    extra = KvPut(b"extra", b"", 1)
    replies = do(machine, extra, KvTxn([], [extra], []))
    assert [reply.reason for reply in replies] == [Reason.LIMIT_EXCEEDED] * 2
    do(machine, KvPut(b"1/0", b"again", 1), KvTxn([], [KvDelete(b"1/1"), extra], []))
    revision = machine.revision
    do(machine, RevokeLease(1))
    assert machine.state.ctx.key_changes[0][2].value == b"again"
    changed = [change[:2] for change in machine.state.ctx.key_changes]
    assert changed == [(revision + 1, key) for key in (b"1/0", b"1/2", b"extra")]


def test_a_put_without_a_lease_detaches_its_key() -> None:
    machine = with_leases(1)
    do(machine, KvPut(b"1/0", b""), KvPut(b"1/1", b"", ignore_lease=True), RevokeLease(1))
    assert list(machine.state.kv.live) == [b"1/0"]


def test_mass_expiry_takes_bounded_steps_and_nothing_overdue_is_used() -> None:
    machine = with_leases(6)
    renewed, put = do(machine, RenewLease(6), KvPut(b"6/0", b"", 6), at_ms=5_000)
    assert (renewed.ttl_s, put.reason) == (0, Reason.LEASE_NOT_FOUND)
    left = [len(machine.state.kv)]
    while machine.next_deadline_ms(5_000) is not None:
        do(machine, at_ms=5_000)
        left.append(len(machine.state.kv))
    assert left == [12, 6, 0]


def test_a_snapshot_keeps_deadlines_and_keys() -> None:
    machine = with_leases(2)
    do(machine, RenewLease(2), GrantLease(60), at_ms=1_000)
    copy = copy_of(machine)
    for one in (machine, copy):
        do(one, GrantLease(60), at_ms=5_000)
    assert copy.digest() == machine.digest()
    assert list(copy.state.kv.live) == [b"2/0", b"2/1", b"2/2"]


def test_a_restore_ends_all_leases_and_reissues_no_id() -> None:
    machine = with_leases(5)
    do(machine, KvPut(b"plain", b""))
    restored = copy_of(machine, (RESTORED, ()))
    (lost,) = do(machine, GrantLease(5))
    while restored.state.ctx.restoring:
        do(restored, at_ms=1)
    assert (list(restored.state.kv.live), len(restored.state.kv.leases)) == ([b"plain"], 0)
    (granted,) = do(restored, GrantLease(2), at_ms=1)
    assert granted.lease_id > lost.lease_id
    do(restored, at_ms=2_001)
    assert restored.state.ctx.on_hold
    assert not len(restored.state.kv.leases), "leases expire on hold too"
