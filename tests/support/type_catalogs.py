"""Declaring task types in a state machine, and the cases for their limits."""

from dataclasses import replace
from functools import partial

from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Reason
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Request
from coord.core.sessions.commands import CloseSession, OpenSession
from coord.core.tasks.declared.commands import DeclareTaskTypes
from coord.core.tasks.declared.records import (
    TaskType,
    size_of_types,
)
from coord.core.tasks.spec import TaskSpec
from tests.support.core_machine import new_machine


def do(machine, command, session=0):
    request = Request(command, RequestId(session, 0, 0) if session else None)
    return machine.apply(Batch(machine.now_ms, 0, [request])).replies[0]


def join(machine, command):
    session = do(machine, OpenSession(10_000, b"%016d" % machine.revision)).session_id
    return session, do(machine, command, session)


def build(number, queue="q", name="t"):
    one = TaskType(name, TaskSpec("", b"", priority=number))
    return DeclareTaskTypes(queue, "", str(number), (one,))


def _holds_two(queues, **limit):
    machine = new_machine(replace(LIMITS, **limit))
    first, second, third = [join(machine, build(n, queue))[1] for n, queue in enumerate(queues, 1)]
    assert (first.declared, second.declared, third.reason) == (True, True, Reason.LIMIT_EXCEEDED)


def _declaration_bytes():
    def declare(length):
        types = (build(1).types[0]._replace(description="x" * length),)
        return join(new_machine(), replace(build(1), types=types))[1]

    longest = LIMITS.max_declaration_bytes - _SIZE
    assert declare(longest).declared
    assert declare(longest + 1).reason is Reason.TOO_LARGE


def _idle_time():
    machine = new_machine(replace(LIMITS, max_declarations=1))
    do(machine, CloseSession(join(machine, build(1))[0]))
    machine.apply(Batch(machine.now_ms + LIMITS.idle_declaration_ms - 1, 0, []))
    assert join(machine, build(2, "r"))[1].reason is Reason.LIMIT_EXCEEDED
    machine.apply(Batch(machine.now_ms + 1, 0, []))
    assert join(machine, build(2, "r"))[1].declared


_SIZE = size_of_types(build(1).types)
CATALOG_LIMITS = {
    "max_declarations": partial(_holds_two, "abc", max_declarations=2),
    "max_declarations_per_queue": partial(_holds_two, "qqq", max_declarations_per_queue=2),
    "max_declared_bytes": partial(_holds_two, "abc", max_declared_bytes=2 * _SIZE),
    "max_declaration_bytes": _declaration_bytes,
    "idle_declaration_ms": _idle_time,
}
