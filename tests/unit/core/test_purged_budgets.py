"""When the cluster deletes what a purged workflow has spent. Every entry is also applied to a node
that has just restored a snapshot."""

import pytest

from coord.core.base.invariants import InvariantViolation
from coord.core.base.levels import PURGED_BUDGETS_LEVEL
from coord.core.cluster.commands import RaiseLevel
from coord.core.invariants import check_state
from coord.core.scheduling.commands import DeleteLimit, SetLimit
from coord.core.scheduling.needs import Demands, Needs
from coord.core.scheduling.overrides import SetKeyBudget
from coord.core.sessions.commands import CloseSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.family import Parent
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.definitions.model import Definition, Node, Wait
from coord.core.workflows.operations.definitions import PutDefinition
from coord.core.workflows.operations.fork import ForkWorkflow
from coord.core.workflows.operations.start import StartWorkflow
from coord.core.workflows.state.tables import flow_tables
from tests.support.core_workflows import digest_of
from tests.unit.core.test_idle_queues import HOUR_MS, World

MINUTE_MS = 60_000
COSTS_SIX = Needs(demands=Demands(limits=(("budget", 6),)))


class Runs(World):
    """Each run of `flow` has a budget of 10, and spends 6. A sweep takes four steps per entry."""

    def __init__(self, level=PURGED_BUDGETS_LEVEL, by="workflow:flow", namespace=""):
        super().__init__(kept=1_000, level=level, namespace=namespace)
        self.do(SetLimit("budget", budget=10, by=by))
        self.define("flow", TaskSpec("q", b"", needs=COSTS_SIX))
        self.define("waiting", Wait(("go",)))
        self.tables = flow_tables(self.state)
        self.wait(10)

    @property
    def spent(self):
        keys = self.tables.tasks.scheduling.limit_keys
        return {name[2]: key.limit.budget.spent for name, key in keys.items()}

    def define(self, name, does):
        self.do(PutDefinition(Definition(name, (Node("n0", does),)), b"", digest_of(name)))

    def work(self, queue, child=None):
        """Complete a task, if one can start. `child` returns a command for it to send first."""
        session = self.open()
        claimed = self.do(ClaimTasks((queue,), 1, 9_000), session).tasks
        for task_id, token, *_ in claimed:
            if child is not None:
                self.do(child(Parent(task_id, token)), session)
            self.do(CompleteTasks([CompleteItem(task_id, token, b"")]))
        self.do(CloseSession(session))
        return bool(claimed)

    def run(self, run_id, retention_ms=1_000, child=None):
        self.do(StartWorkflow(run_id, "flow", b"", retention_ms=retention_ms))
        assert self.work("q", child)

    def plans_no_sweep(self):
        return self.tables.budget_sweep.get() is None


@pytest.mark.parametrize("namespace", ["", "team"])
def test_the_spending_goes_after_its_run(namespace):
    world = Runs(namespace=namespace)
    for run_id in "abc":
        world.run(run_id)
    world.run("kept", retention_ms=HOUR_MS)
    world.wait(2 * MINUTE_MS)
    assert world.spent == {"kept": 6}
    world.wait(HOUR_MS)
    assert world.spent == {}
    assert world.plans_no_sweep()


def test_a_reused_id_gets_a_whole_budget_and_keeps_its_override():
    world = Runs()
    world.do(SetKeyBudget("budget", "a", 7))
    for _ in range(2):
        world.run("a")
        world.wait(2 * MINUTE_MS)
    assert list(world.tables.tasks.scheduling.overrides.values()) == [7]


def test_a_detached_task_gets_no_new_budget():
    world = Runs()
    spec = TaskSpec("child", b"", needs=COSTS_SIX, retention_ms=1)
    world.run("a", child=lambda parent: SubmitTasks([spec], parent=parent))
    world.run("b")
    world.wait(3 * HOUR_MS)
    assert (world.spent, world.tables.workflows.size) == ({"a": 6}, 0)
    assert not world.work("child")
    world.do(SetKeyBudget("budget", "a", 12))
    world.wait(10)
    assert world.work("child")
    world.wait(HOUR_MS + MINUTE_MS)
    assert world.spent == {}
    assert world.plans_no_sweep()


def test_a_detached_workflow_without_tasks_keeps_the_spending():
    world = Runs()
    world.run("a", child=lambda parent: StartWorkflow("child", "waiting", b"", parent=parent))
    world.wait(3 * HOUR_MS)
    assert (world.spent, world.state.tasks.size) == ({"a": 6}, 0)


def test_a_fork_has_its_own_budget():
    world = Runs()
    world.run("a")
    world.do(ForkWorkflow("a", "n0", "fork"))
    world.wait(2 * MINUTE_MS)
    assert world.spent == {}
    assert world.work("q")
    assert world.spent == {"fork": 6}


@pytest.mark.parametrize("by", ["user", "workflow", "workflow:other"])
def test_keys_that_may_not_belong_to_one_run_stay(by):
    world = Runs(by=by)
    world.run("a")
    before = world.spent
    world.wait(3 * HOUR_MS)
    assert world.spent == before != {}
    assert world.plans_no_sweep()


def test_the_upgrade_deletes_what_older_releases_have_left():
    world = Runs(level=PURGED_BUDGETS_LEVEL - 1)
    world.run("a")
    world.wait(HOUR_MS)
    assert world.spent == {"a": 6}
    world.do(RaiseLevel(PURGED_BUDGETS_LEVEL))
    world.wait(2 * MINUTE_MS)
    assert world.spent == {}


def sweeping(steps):
    """Return a cluster whose sweep has run for so many entries, and has not reached the run "f"."""
    world = Runs()
    for run_id in "abcdef":
        world.run(run_id)
    world.wait(2_000)
    world.wait(world.tables.budget_sweep.get().due_ms - world.state.now_ms + steps - 1)
    assert world.spent["f"] == 6
    return world


@pytest.mark.parametrize("steps", [1, 2, 3])
def test_a_run_that_starts_during_a_sweep_keeps_its_key(steps):
    world = sweeping(steps)
    world.do(StartWorkflow("f", "waiting", b""))  # it has no task with the label yet
    world.wait(100)
    assert world.spent == {"f": 6}


def test_a_purge_during_a_sweep_plans_another():
    world = sweeping(1)
    world.run("0", retention_ms=1)
    world.wait(100)
    assert world.spent == {"0": 6}
    world.wait(2 * MINUTE_MS)
    assert world.spent == {}


def test_a_limit_can_be_deleted_during_a_sweep():
    world = sweeping(2)
    world.do(DeleteLimit("budget"))
    world.wait(100)
    assert world.spent == {}
    assert world.plans_no_sweep()


def test_the_invariants_notice_an_abandoned_sweep():
    world = sweeping(1)
    world.tables.budget_sweep.put(world.state.ctx, None)
    with pytest.raises(InvariantViolation, match="only a running sweep"):
        check_state(world.state)
