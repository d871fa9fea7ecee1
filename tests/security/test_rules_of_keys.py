"""Rules by range, where etcd has had holes: inside nested transactions, by comparisons, and by the
old values that a write returns."""

from __future__ import annotations

import pytest

from coord.core.auth.records import Binding, Rule
from coord.core.auth.users import Bootstrap, PutRole, PutUser
from coord.core.base.access import INTERNAL, Principal, Span
from coord.core.base.refusal import Reason, Rejected
from coord.core.batch import Batch, Command, Reply, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.kv.comparisons import CompareResult, CompareTarget, KvCompare
from coord.core.kv.reads import KvRange
from coord.core.kv.transactions import KvOp, KvTxn
from coord.core.kv.writes import KvCompact, KvDelete, KvPut
from coord.core.machine import Machine

EVE = Principal("user", "eve")
SECRET, OPEN, DROP = b"secret/1", b"open/1", b"drop/1"


def only_if(key: bytes, range_end: bytes = b"") -> KvCompare:
    """A comparison, whose outcome says something about the values."""
    return KvCompare(key, CompareTarget.VALUE, CompareResult.EQUAL, b"x", range_end)


def txn(
    *success: KvOp, compare: tuple[KvCompare, ...] = (), failure: list[KvOp] | None = None
) -> KvTxn:
    return KvTxn(list(compare), list(success), failure or [])


@pytest.fixture
def machine() -> Machine:
    """Eve may read and write what begins with open/, and write, but not read, what begins with
    drop/."""
    machine = Machine()
    rules = tuple(
        [
            Rule(verb, "key", Span(first, end))
            for verb, first, end in (
                ("read", b"open/", b"open0"),
                ("write", b"open/", b"open0"),
                ("write", b"drop/", b"drop0"),
            )
        ]
    )
    commands: list[Command] = [
        RaiseLevel(5),
        Bootstrap(bytes(32)),
        PutRole("own", rules),
        PutUser("eve", (Binding("own", "*"),)),
        *[KvPut(key, b"x") for key in (SECRET, OPEN, DROP)],
    ]
    replies = ask(machine, *commands, principal=INTERNAL)
    assert not any(isinstance(reply, Rejected) for reply in replies)
    return machine


def ask(machine: Machine, *commands: Command, principal: Principal = EVE) -> list[Reply]:
    requests = [Request(command, None, principal) for command in commands]
    return machine.apply(Batch(1, 1, requests)).replies


FORBIDDEN: dict[str, Command] = {
    "put": KvPut(SECRET, b"y"),
    "old value of a put": KvPut(DROP, b"y", prev_kv=True),
    "put that needs an old value": KvPut(DROP, b"", ignore_value=True),
    "put that needs an old lease": txn(KvPut(DROP, b"y", ignore_lease=True)),
    "delete": KvDelete(SECRET),
    "range that begins before": KvDelete(b"ope", b"open/2"),
    "range that ends behind": KvDelete(OPEN, b"p"),
    "range to the last key": KvDelete(OPEN, b"\0"),
    "old values of a delete": KvDelete(b"drop/", b"drop0", prev_kv=True),
    "read": txn(KvRange(SECRET)),
    "read in the branch that is not taken": txn(KvPut(OPEN, b"y"), failure=[KvRange(SECRET)]),
    "keys only": txn(KvRange(b"a", b"z", keys_only=True)),
    "count only": txn(KvRange(b"\0", b"\0", count_only=True)),
    "comparison": txn(KvPut(OPEN, b"y"), compare=(only_if(SECRET),)),
    "comparison of a range": txn(KvPut(OPEN, b"y"), compare=(only_if(OPEN, b"\0"),)),
    "comparison of what one may write": txn(compare=(only_if(DROP),)),
    "nested": txn(txn(txn(KvPut(SECRET, b"y")))),
    "nested comparison": txn(txn(compare=(only_if(SECRET),))),
    "nested old value": txn(failure=[txn(KvPut(DROP, b"y", prev_kv=True))]),
    "put with a lease": KvPut(SECRET, b"y", lease=1),
    "compaction": KvCompact(1),
}

ALLOWED: dict[str, Command] = {
    "put": KvPut(OPEN, b"y", prev_kv=True),
    "put without the old value": KvPut(DROP, b"y"),
    "delete": KvDelete(b"drop/", b"drop0"),
    "range": txn(KvRange(b"open/", b"open0")),
    "comparison": txn(KvPut(DROP, b"y"), compare=(only_if(b"open/", b"open0"),)),
    "nested": txn(txn(KvPut(OPEN, b"y"), failure=[KvDelete(DROP)])),
}


@pytest.mark.parametrize("name", FORBIDDEN)
def test_nothing_gets_around_the_ranges(machine: Machine, name: str) -> None:
    before = machine.state.kv.range(KvRange(b"\0", b"\0"), machine.revision)
    (reply,) = ask(machine, FORBIDDEN[name])
    assert isinstance(reply, Rejected)
    assert reply.reason is Reason.PERMISSION_DENIED
    assert SECRET.decode() not in str(reply)
    assert machine.state.kv.range(KvRange(b"\0", b"\0"), machine.revision) == before


@pytest.mark.parametrize("name", ALLOWED)
def test_what_lies_within_is_allowed(machine: Machine, name: str) -> None:
    (reply,) = ask(machine, ALLOWED[name])
    assert not isinstance(reply, Rejected)
