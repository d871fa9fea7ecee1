"""At each level, locks and keys pass on as in the release that introduced it."""

import pytest

from coord.core.base.request import RequestId
from coord.core.batch import Batch, Request
from coord.core.invariants import check_state
from coord.core.journal.calls import JournalCall
from coord.core.run_locks.commands import EnterLock
from coord.core.scheduling.needs import Needs
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks, FailItem, FailTasks
from coord.core.tasks.commands.submit import CancelTask, SubmitTasks
from coord.core.tasks.family import Parent
from coord.core.tasks.spec import TaskSpec
from tests.support.core_machine import new_machine


def machine_at(level):
    machine = new_machine(level=level)
    (opened,) = machine.apply(Batch(1, 1, [Request(OpenSession(9_000, b"a"))])).replies

    def apply(command):
        applied = machine.apply(Batch(1, 1, [Request(command, RequestId(opened.session_id, 0, 0))]))
        check_state(machine.state)
        return applied.replies[0]

    return machine, apply


@pytest.mark.parametrize("level", [12, 13])
def test_the_waits_begin_at_level_13(level):
    (machine, apply), waits = machine_at(level), level == 13
    needs = Needs(concurrency_key="k", concurrency_limit=1)
    apply(SubmitTasks([TaskSpec("q", b"", needs=needs, clean_up_after_ms=900_000)] * 2))
    held = apply(ClaimTasks(("q",), 1, 9_000)).tasks[0][:2]
    apply(EnterLock("a", False, None, JournalCall(*held, "lock")))
    ((_, block),) = machine.state.lock_tables.blocks.rows
    for parent in (
        Parent(*held, True, awaited=True, lock_blocks=(block,)),
        Parent(*held, cleanup=True),
    ):
        apply(SubmitTasks([TaskSpec("other", b"")], parent=parent))
    apply(FailTasks([FailItem(*held, "no capacity", False)]))
    assert machine.state.lock_tables.locks.size == waits
    assert machine.state.task_tables.family.controls.exiting.size == waits
    apply(CancelTask(held[0], ""))
    assert bool(apply(ClaimTasks(("q",), 1, 9_000)).tasks) != waits


@pytest.mark.parametrize("level", [13, 14])
@pytest.mark.parametrize("delay", [{"delay_ms": 300_000}, {"not_before_unix_ms": 300_001}])
def test_a_delayed_child_holds_the_key_only_at_level_13(level, delay):
    _, apply = machine_at(level)
    apply(
        SubmitTasks([TaskSpec("q", b"", needs=Needs(concurrency_key="k", concurrency_limit=1))] * 2)
    )
    held = apply(ClaimTasks(("q",), 1, 9_000)).tasks[0][:2]
    apply(SubmitTasks([TaskSpec("other", b"")], parent=Parent(*held, cleanup=True)))
    apply(SubmitTasks([TaskSpec("other", b"", **delay)], parent=Parent(*held, True)))
    apply(CompleteTasks([CompleteItem(*held, b"")]))
    assert bool(apply(ClaimTasks(("q",), 1, 9_000)).tasks) == (level == 14)
