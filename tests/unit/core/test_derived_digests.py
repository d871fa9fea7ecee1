"""Digests that follow from the fields of commands, and the legacy ones that outlive an upgrade."""

from dataclasses import field, make_dataclass, replace
from enum import IntEnum

import pytest

from coord.core.base.digests import digest_of
from coord.core.base.refusal import Reason
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.kv.writes import KvPut
from coord.core.machine import Machine
from coord.core.scheduling.needs import Needs
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.spec import TaskSpec

SPEC = TaskSpec("q", b"x", 3, "key", labels={"a": "é"}, needs=Needs(fairness_key="f"))


def test_stored_digests_do_not_change():
    assert digest_of(SubmitTasks([SPEC])) == 0x14A801CEC


def test_a_new_field_counts_only_when_it_is_set():
    before = make_dataclass("Order", ["name"])
    after = make_dataclass("Order", ["name", ("tags", list, field(default_factory=list))])
    assert digest_of(after("a")) == digest_of(before("a"))
    assert digest_of(after("a", ["b"])) != digest_of(before("a"))


def test_values_of_different_types_and_shapes_differ():
    values = [0, False, 0.0, None, "", b"", (), 1, True, 1.0, "1", b"1", (1,), ((1,),), (1, 1), 11]
    record = make_dataclass("Fact", ["value"])
    assert len({digest_of(record(value)) for value in values}) == len(values)


def test_a_member_of_an_enumeration_counts_as_its_number():
    record = make_dataclass("Fact", ["value"])
    assert digest_of(record(IntEnum("Order", "FIFO LIFO").LIFO)) == digest_of(record(2))


@pytest.mark.parametrize("first_level", [1, 7, 8])
def test_retries_are_recognized_after_an_upgrade(first_level):
    machine = Machine()

    def apply(command, request_id=None):
        return machine.apply(Batch(0, 0, [Request(command, request_id)])).replies[0]

    apply(RaiseLevel(first_level))
    first = RequestId(apply(OpenSession(1_000, b"n")).session_id, 1, 0)
    spec = replace(SPEC, needs=None)
    put = apply(KvPut(b"k", b"v"), first)
    apply(SubmitTasks([spec]))
    apply(RaiseLevel(8))

    assert apply(KvPut(b"k", b"v"), first) == put
    assert apply(KvPut(b"k", b"other"), first).reason is Reason.SEQUENCE_REUSED
    revision = machine.revision
    assert not hasattr(apply(SubmitTasks([spec])), "reason")
    assert apply(SubmitTasks([replace(spec, priority=4)])).reason is Reason.IDEMPOTENCY_CONFLICT
    assert machine.revision == revision
