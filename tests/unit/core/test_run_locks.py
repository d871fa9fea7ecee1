"""The locks of runs in the state machine, where the SDK's tests cannot reach."""

import json
from dataclasses import replace

from coord.core.base.limits import LIMITS
from coord.core.cluster.hold import RESTORED
from coord.core.journal.calls import JournalCall
from coord.core.journal.queries import entry_of
from coord.core.locks.commands import AcquireLock
from coord.core.locks.of_runs import tokens_of
from coord.core.machine import Machine
from coord.core.run_locks.commands import EnterLock
from coord.core.sessions.commands import CloseSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.records import serial_of
from coord.core.tasks.spec import TaskSpec
from tests.support.core_replicas import Replicas
from tests.support.core_rows import read_rows


def enter(world, name):
    """Let a new task request a lock, and return the task's serial and the answer."""
    world.do(SubmitTasks([TaskSpec("q", b"")]))
    ((task_id, token, _, _),) = world.do(ClaimTasks(("q",), 1, 60_000), world.first).tasks
    number = world.do(EnterLock(name, False, None, JournalCall(task_id, token, "lock"))).number
    entry = entry_of(world.machines[0].state, serial_of(task_id), number)
    return serial_of(task_id), json.loads(entry.outcome)


def tokens(world, serial):
    return list(tokens_of(world.machines[0].state.lock_tables, serial).values())


def test_a_restore_takes_the_locks_from_their_holders_and_keeps_the_waiters():
    world = Replicas(limits=replace(LIMITS, max_expiries_per_batch=4))
    holders = [enter(world, f"lock {number}")[0] for number in range(9)]
    waiter, answer = enter(world, "lock 0")
    assert answer == {}
    before = world.machines[0]
    world.machines = [Machine.from_rows([*read_rows(before), (RESTORED, ())], before.state.limits)]
    while (
        world.machines[0].next_deadline_ms(world.now_ms) == world.machines[0].state.ctx.session_ms
    ):
        world.do()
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
