"""Catalogs of task types in the state machine: sharing, bounds, snapshots and invalid input."""

import random
from dataclasses import replace

import pytest

from coord.core.base.invariants import InvariantViolation
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Reason
from coord.core.batch import Batch
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.scheduling.needs import Needs, Strategy
from coord.core.sessions.commands import CloseSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.declared.records import (
    NO_OPTIONS,
    ArgumentOption,
    ArgumentStep,
    Binding,
    Parameter,
    TaskType,
)
from coord.core.tasks.spec import TaskSpec
from tests.support.core_machine import new_machine
from tests.support.type_catalogs import build, do, join


def test_a_thousand_workers_share_one_catalog_and_send_only_its_fingerprint():
    machine, short = new_machine(), replace(build(1), types=())
    assert not join(machine, short)[1].declared
    join(machine, build(1))
    assert all(join(machine, short)[1].declared for _ in range(999))
    (catalog,) = machine.state.task_tables.declared.catalogs.values()
    assert catalog.workers == 1_000
    catalog.workers -= 1
    with pytest.raises(InvariantViolation):
        check_state(machine.state)


def test_random_deploys_follow_the_newest_live_build_across_snapshots():
    rng, machine, live, last = random.Random(1), new_machine(), {}, 0
    started = {}
    for step in range(150):
        number, session = rng.randint(1, 4), rng.choice([0, 0, *live])
        if not session:
            session, _ = join(machine, build(number))
            live[session], started[number] = number, step
        elif number != live[session] and rng.random() < 0.3:
            do(machine, build(number), session)
            live[session], started[number] = number, step
        else:
            do(machine, CloseSession(session))
            last = live.pop(session)
        serial = do(machine, SubmitTasks([TaskSpec("q", b"", type="t")])).tasks[0][1]
        expected = max(live.values(), key=started.get, default=last)
        assert machine.state.tasks[serial].priority == expected
        if step % 10 == 0:
            check_state(machine.state)
            view, rows = machine.freeze(), []
            while (some := view.next_rows(1_000)) is not None:
                rows += some
            machine = Machine.from_rows(rows)


def test_only_idle_catalogs_are_evicted_and_those_of_other_queues_only_when_stale():
    machine = new_machine(replace(LIMITS, max_declarations=1, max_declarations_per_queue=1))
    first, _ = join(machine, build(1))
    assert join(machine, build(2, name="u"))[1].reason is Reason.LIMIT_EXCEEDED
    do(machine, CloseSession(first))
    do(machine, CloseSession(join(machine, build(2, name="u"))[0]))
    assert list(machine.state.task_tables.declared.catalogs) == [("", "q", "2")]
    assert join(machine, build(3, "r"))[1].reason is Reason.LIMIT_EXCEEDED
    machine.apply(Batch(machine.now_ms + LIMITS.idle_declaration_ms, 0, []))
    assert join(machine, build(3, "r"))[1].declared
    check_state(machine.state)


def test_invalid_types_are_refused():
    def reading(option, *path):
        steps = tuple(map(ArgumentStep, path))
        return {"binding": Binding((Parameter("a"),), (ArgumentOption(option, steps),))}

    machine = new_machine()
    for change in [
        {"name": ""},
        {"aliases": ("t",)},
        {"options": TaskSpec("other", b"")},
        {"options": TaskSpec("", b"", max_attempts=10**6)},
        {"description": "x" * LIMITS.max_declaration_bytes},
        reading("priority", ("a",)),
        reading("labels.", ("a",)),
        reading("delay_ms"),
        reading("delay_ms", ("a",), ()),
        reading("delay_ms", ("b",)),
    ]:
        command = replace(build(1), types=(TaskType("t", NO_OPTIONS)._replace(**change),))
        assert join(machine, command)[1].reason in (Reason.INVALID_ARGUMENT, Reason.TOO_LARGE)


@pytest.mark.parametrize("strategy", [Strategy.REPLACE, Strategy.CANCEL_OLDEST])
def test_catching_up_holds_the_queue_survives_snapshots_and_spares_newer_tasks(strategy):
    machine, spec = new_machine(), TaskSpec("q", b"", type="t")
    do(machine, SubmitTasks([spec] * 300))
    needs = Needs(concurrency_key="k", concurrency_limit=1, concurrency_strategy=int(strategy))
    keyed = TaskType("t", replace(NO_OPTIONS, needs=needs))
    session, _ = join(machine, replace(build(1), types=(keyed,)))
    newest = do(machine, SubmitTasks([spec])).tasks[0][1]
    assert do(machine, ClaimTasks(("q",), 9, 5_000), session).tasks == ()
    while machine.has_chores:
        check_state(machine.state)
        view, rows = machine.freeze(), []
        while (some := view.next_rows(1_000)) is not None:
            rows += some
        machine = Machine.from_rows(rows)
        machine.apply(Batch(machine.now_ms, 0, []))
    assert not machine.state.tasks[newest].finished
    assert len(do(machine, ClaimTasks(("q",), 9, 5_000), session).tasks) == 1
