"""The locks of runs in the state machine, where the SDK's tests cannot reach."""

import json
from dataclasses import replace

import pytest

from coord.core.base.limits import LIMITS
from coord.core.cluster.commands import ResumeCluster
from coord.core.cluster.hold import RESTORED
from coord.core.journal.calls import JournalCall
from coord.core.journal.queries import entry_of
from coord.core.locks.commands import AcquireLock
from coord.core.locks.of_runs import tokens_of
from coord.core.machine import Machine
from coord.core.run_locks.commands import EnterLock
from coord.core.sessions.commands import CloseSession, OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.submit import CancelTask, RetryTask, SubmitTasks
from coord.core.tasks.records import serial_of
from coord.core.tasks.spec import TaskSpec
from tests.support.core_replicas import Replicas
from tests.support.core_rows import read_rows


def enter(world, name, survives=False):
    """Let a new task request a lock, and return the task's serial and the answer."""
    world.do(SubmitTasks([TaskSpec("q", b"")]))
    ((task_id, token, _, _),) = world.do(ClaimTasks(("q",), 1, 60_000), world.first).tasks
    number = world.do(
        EnterLock(name, False, None, JournalCall(task_id, token, "lock"), survives)
    ).number
    entry = entry_of(world.machines[0].state, serial_of(task_id), number)
    return serial_of(task_id), json.loads(entry.outcome)


def restore(world):
    before = world.machines[0]
    world.machines = [Machine.from_rows([*read_rows(before), (RESTORED, ())], before.state.limits)]
    while (
        world.machines[0].next_deadline_ms(world.now_ms) == world.machines[0].state.ctx.session_ms
    ):
        world.do()
    return before


def tokens(world, serial):
    return list(tokens_of(world.machines[0].state.lock_tables, serial).values())


def test_a_restore_takes_the_locks_from_their_holders_and_keeps_the_waiters():
    world = Replicas(limits=replace(LIMITS, max_expiries_per_batch=4))
    holders = [enter(world, f"lock {number}")[0] for number in range(9)]
    waiter, answer = enter(world, "lock 0")
    assert answer == {}
    before = restore(world)
    assert [tokens(world, one) for one in holders] == [[]] * 9
    assert tokens(world, waiter)[0] > before.revision + 1_000_000


def test_grants_beyond_the_budget_of_an_entry_survive_a_snapshot():
    world = Replicas(limits=replace(LIMITS, max_expiries_per_batch=8))
    names = [f"lock {number}" for number in range(7)]
    for name in names:
        world.do(AcquireLock(name, "", 0, 0), world.second)
    waiters = [enter(world, name)[0] for name in names]
    world.do(CloseSession(world.second))
    assert world.machines[0].has_chores
    world.add_restored_node()
    world.finish_chores()
    for serial in waiters:
        signal = entry_of(world.machines[1].state, serial, 2)
        assert [json.loads(signal.outcome)["fencing_token"]] == tokens(world, serial)


def test_a_lock_that_survives_a_restore_gets_a_new_token_and_keeps_its_waiter():
    world = Replicas(limits=replace(LIMITS, max_expiries_per_batch=4))
    *holders, waiter = [enter(world, f"lock {at % 9}", survives=True)[0] for at in range(10)]
    before = restore(world)
    assert all(tokens(world, one)[0] > before.revision + 1_000_000 for one in holders)
    assert tokens(world, waiter) == [0]


def test_no_lock_survives_a_restore_at_level_11():
    holder, _ = enter(world := Replicas(level=11), "lock", survives=True)
    restore(world)
    assert tokens(world, holder) == []


@pytest.mark.parametrize("other_holder", ["never", "before", "after"])
def test_a_retry_after_a_restore_gets_such_a_lock_back_unless_it_had_another_holder(other_holder):
    def hold_if(moment):
        session = world.do(OpenSession(600_000, moment.encode())).session_id
        if moment == other_holder:
            world.do(AcquireLock("lock", "", 0, 0), session)
        world.do(CloseSession(session))

    holder, _ = enter(world := Replicas(), "lock", survives=True)
    world.do(CancelTask(f"t{holder}"))
    world.do(CloseSession(world.first))
    world.now_ms += 61_000
    world.do()
    assert tokens(world, holder) == []
    hold_if("before")
    restore(world)
    hold_if("after")
    world.do(ResumeCluster())
    world.do(RetryTask(f"t{holder}"))
    session = world.do(OpenSession(600_000, b"worker")).session_id
    assert world.do(ClaimTasks(("q",), 1, 60_000), session).tasks
    assert bool(tokens(world, holder)) == (other_holder == "never")
