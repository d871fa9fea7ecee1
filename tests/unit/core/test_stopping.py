"""Locks and retries wait for the worker of an attempt that the cluster has ended."""

from dataclasses import replace

import pytest

from coord.core.auth.records import Binding
from coord.core.auth.users import Bootstrap, PutUser
from coord.core.base.access import INTERNAL, Principal
from coord.core.base.journal_blocks import LOCK_SIGNAL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Reason, Rejected
from coord.core.base.request import RequestId
from coord.core.batch import Request
from coord.core.bulk.commands import Action, BulkTasks
from coord.core.cluster.hold import RESTORED
from coord.core.erasure.commands import Erase
from coord.core.explain.task import explain_task
from coord.core.journal.calls import JournalCall
from coord.core.journal.resolving import ResolveTask
from coord.core.locks.blocks import block_in
from coord.core.locks.commands import ReleaseLock
from coord.core.locks.queries import get_lock
from coord.core.machine import Machine
from coord.core.run_locks.commands import EnterLock, ExitLock
from coord.core.scheduling.needs import Needs, Strategy
from coord.core.sessions.commands import CloseSession, OpenSession
from coord.core.tasks.commands import reports
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.queues import DeleteQueue
from coord.core.tasks.commands.submit import CancelTask, RetryTask, SubmitTasks
from coord.core.tasks.family import Parent
from coord.core.tasks.records import serial_of
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.states import READY, SCHEDULED, SUSPENDED
from coord.core.waits.commands import WaitTask
from tests.support.core_replicas import Replicas
from tests.support.core_rows import read_rows

LEASE_MS = 1_000
REPLACES = Needs(
    concurrency_key="k", concurrency_limit=1, concurrency_strategy=int(Strategy.CANCEL_OLDEST)
)


class World(Replicas):
    """An attempt is a task ID with a token."""

    caller = None

    @property
    def state(self):
        return self.machines[-1].state

    def do(self, command=None, session_id=0):
        if self.caller is None or command is None:
            reply = super().do(command, session_id)
        else:
            identity = RequestId(session_id, 0, 0) if session_id else None
            (reply,) = self.apply([Request(command, identity, principal=self.caller)])
        assert not isinstance(reply, Rejected), reply
        return reply

    def start(self, *locks, shared=False, queue="q", parent=None, **options):
        spec = TaskSpec(queue, b"", **options)
        self.do(SubmitTasks([spec], parent=parent and Parent(*parent, called=True)))
        attempt = self.do(ClaimTasks((queue,), 1, LEASE_MS, "w1"), self.first).tasks[0][:2]
        for name in locks:
            self.do(EnterLock(name, shared, None, JournalCall(*attempt, name)))
        return attempt

    def task(self, attempt):
        return self.state.tasks[serial_of(attempt[0])]

    def holder(self, name="a"):
        return get_lock(self.state, name).holder.partition("/")[0]

    def renew(self, attempt, error=""):
        item = reports.HeartbeatItem(*attempt, stop_error=error)
        return self.do(reports.HeartbeatTasks([item])).items[0].rejected

    def confirm(self, attempt):
        return self.do(reports.ReleaseTasks([reports.ReleaseItem(*attempt)])).items[0].rejected

    def force(self, name="a"):
        self.do(ReleaseLock(name, get_lock(self.state, name).fencing_token))


def cancel(world, attempt):
    world.do(CancelTask(attempt[0]))


def time_out(world, attempt):
    world.wait(100)


def delete_in_bulk(world, attempt):
    for action in Action.CANCEL, Action.DELETE:
        assert world.do(BulkTasks(int(action), attempt[:1], world.state.revision)).changed


def erase(world, attempt):
    for step in "cancel", "remove":
        assert not world.do(Erase(step, "tasks", (str(serial_of(attempt[0])),))).pending
    assert serial_of(attempt[0]) not in world.state.tasks


def retry_from_the_start(world, attempt):
    cancel(world, attempt)
    ended = world.task(attempt).mod_revision
    world.do(ResolveTask(attempt[0], 0, True, (1,), foreseen="{}", ended_revision=ended))


INTERRUPTIONS = {
    "cancellation": (cancel, {}),
    "retention": (cancel, {"retention_ms": 1_000}),
    "attempt timeout": (time_out, {"attempt_timeout_ms": 100, "max_attempts": 1}),
    "progress timeout": (time_out, {"progress_timeout_ms": 100, "max_attempts": 1}),
    "total timeout": (time_out, {"total_timeout_ms": 100}),
    "replacement": (lambda world, _: world.start(needs=REPLACES), {"needs": REPLACES}),
    "queue deletion": (lambda world, _: world.do(DeleteQueue("q", True, 10)), {}),
    "bulk deletion": (delete_in_bulk, {}),
    "erasure": (erase, {}),
    "retry from a step": (retry_from_the_start, {}),
}


@pytest.mark.slow
@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("how", INTERRUPTIONS)
def test_a_lock_waits_for_the_confirmation(how, shared):
    world, (interrupt, options) = World(), INTERRUPTIONS[how]
    old, new = world.start("a", shared=shared, **options), world.start("a", queue="other")
    interrupt(world, old)
    world.add_restored_node()
    for _ in range(3):
        assert world.renew(old)
        world.wait(LEASE_MS - 1)
    world.do(reports.CompleteTasks([reports.CompleteItem(*old, b"")]))
    world.do(reports.FailTasks([reports.FailItem(*old, "late", True)]))
    world.confirm((old[0], old[1] - 1))
    assert world.holder() == old[0]
    assert "to stop an interrupted attempt" in explain_task(world.state, new[0]).summary
    assert world.confirm(old)
    assert world.holder() == new[0]


def restore(world):
    world.machines = [Machine.from_rows([*read_rows(world.machines[0]), (RESTORED, ())])]
    world.do()


@pytest.mark.parametrize(
    "end",
    [lambda w: w.wait(LEASE_MS), lambda w: w.do(CloseSession(w.first)), World.force, restore],
    ids=["expiry", "session", "operator", "restore"],
)
@pytest.mark.parametrize("is_retried", [False, True])
def test_the_wait_ends_without_a_confirmation(end, is_retried):
    world = World()
    cancel(world, old := world.start("a"))
    if is_retried:
        assert world.do(RetryTask(old[0])).state == SCHEDULED
    end(world)
    assert world.task(old).state is READY if is_retried else not world.holder()


@pytest.mark.parametrize(("backoff_ms", "state"), [(10, READY), (3_000, SCHEDULED)])
def test_a_retry_waits_for_both_its_worker_and_its_backoff(backoff_ms, state):
    world = World()
    old = world.start("a", attempt_timeout_ms=100, backoff_initial_ms=backoff_ms)
    for _ in range(3):
        world.wait(LEASE_MS - 1)
        assert world.renew(old).reason is Reason.STALE_FENCING_TOKEN
        assert world.task(old).state is SCHEDULED
    world.confirm(old)
    assert world.task(old).state is state
    world.wait(2_000)
    assert (world.task(old).state, world.holder()) == (READY, old[0])


def test_a_forced_release_leaves_the_other_locks_protected():
    world = World()
    old = world.start("a", "b")
    world.force("a")
    assert (world.holder("a"), world.holder("b"), world.task(old).state) == ("", old[0], SCHEDULED)
    world.force("b")
    assert world.task(old).state is READY


def test_an_attempt_that_only_waits_for_a_lock_is_not_awaited():
    world = World()
    world.start("a")
    cancel(world, waiter := world.start("a"))
    assert not get_lock(world.state, "a").waiter_count
    assert world.do(RetryTask(waiter[0])).state == READY


@pytest.mark.parametrize("budget", [4, 500])
def test_the_lock_of_a_cancelled_parent_waits_for_its_descendants(budget):
    world = World(limits=replace(LIMITS, max_expiries_per_batch=budget))
    parent = world.start("a")
    world.do(SubmitTasks([TaskSpec("idle", b"")] * 9, parent=Parent(*parent, called=True)))
    child = world.start(parent=parent)
    grandchild = world.start(parent=child)
    world.do(WaitTask(*parent, "wait", ("never",), None))
    cancel(world, parent)
    world.add_restored_node()
    world.finish_chores()
    world.confirm(child)
    assert world.holder() == parent[0]
    assert f"its descendant {grandchild[0]}" in explain_task(world.state, parent[0]).summary
    world.confirm(grandchild)
    world.finish_chores()
    assert not world.holder()


def test_a_lock_does_not_wait_for_a_child_that_started_before_it():
    world = World()
    child = world.start(parent=(parent := world.start()))
    world.do(EnterLock("a", False, None, JournalCall(*parent, "a")))
    cancel(world, child)
    assert not get_lock(world.state, "a").stopping


def test_a_block_that_its_parent_leaves_waits_for_the_child_without_a_deadlock():
    world = World()
    parent = world.start("a")
    cancel(world, child := world.start(parent=parent))
    serial, first = block_in(get_lock(world.state, "a").holder)
    world.do(ExitLock(first, JournalCall(*parent, "exit")))
    world.do(EnterLock("a", False, None, JournalCall(*parent, "again")))
    second = world.state.lock_tables.blocks.of(serial)[-1][1]
    world.do(WaitTask(*parent, "wait", (f"{LOCK_SIGNAL}{second}",), None))
    assert world.task(parent).state is SUSPENDED
    world.confirm(child)
    assert block_in(get_lock(world.state, "a").holder) == (serial, second)


def test_only_the_user_of_the_attempt_prolongs_or_confirms():
    world = World()
    world.caller = INTERNAL
    world.do(Bootstrap(b"s" * 32))
    for name in "ann", "bob":
        world.do(PutUser(name, (Binding("admin", "*"),)))
    world.caller = Principal("user", "ann")
    world.first = world.do(OpenSession(60_000, b"ann")).session_id
    cancel(world, old := world.start("a"))
    world.wait(LEASE_MS - 1)
    world.renew(old)
    world.caller = Principal("user", "bob")
    world.wait(LEASE_MS - 1)
    world.renew(old, "not mine")
    world.confirm(old)
    assert (world.holder(), world.task(old).stop_error) == (old[0], "")
    world.wait(1)
    assert not world.holder()


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_a_stop_error_stays_with_the_task(is_cancelled):
    world = World()
    old = world.start("a")
    if is_cancelled:
        cancel(world, old)
    world.renew(old, "x" * 5_000)
    world.renew(old)
    world.do(reports.CompleteTasks([reports.CompleteItem(*old, b"")]))
    world.confirm(old)
    world.add_restored_node()
    world.renew(old, "too late")
    assert (world.task(old).stop_error, world.task(old).is_bound) == ("x" * 1_024, False)
    assert explain_task(world.state, old[0]).reasons[:2] == ("FINISHED", "STOP_ERROR")


def test_level_11_neither_waits_nor_stores_a_stop_error():
    world = World(11)
    old = world.start("a")
    assert not world.renew(old, "stuck")
    cancel(world, old)
    assert (world.holder(), world.task(old).stop_error) == ("", "")
