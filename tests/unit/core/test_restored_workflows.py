"""A node that has loaded a snapshot runs and purges workflows like one that never stopped."""

import pytest

from coord.core.base.limits import Limits
from coord.core.base.refusal import Rejected
from coord.core.erasure.commands import Erase
from coord.core.journal.commands import JournalItem, WriteJournal
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.queues import DeleteQueue
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks, FailItem, FailTasks
from coord.core.tasks.commands.submit import RetryTask, SubmitTasks
from coord.core.tasks.declared.commands import DeclareTaskTypes
from coord.core.tasks.declared.records import TaskType
from coord.core.tasks.flows import Commit, CommittedItem
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.data.lost_results import is_task_deleted
from coord.core.workflows.definitions.model import Cleanup, Definition
from coord.core.workflows.operations.definitions import PutDefinition
from coord.core.workflows.operations.fork import ForkWorkflow
from coord.core.workflows.operations.redrive import RedriveWorkflow
from coord.core.workflows.operations.start import StartWorkflow
from coord.core.workflows.queries.views import get_workflow
from coord.core.workflows.state.records import WorkflowState
from coord.core.workflows.state.tables import flow_tables
from tests.support.core_replicas import Replicas
from tests.support.core_workflows import digest_of, node_of


class Nodes(Replicas):
    def run(self, command):
        reply = self.do(command, self.first)
        assert not isinstance(reply, Rejected), reply
        self.finish_chores()
        return reply

    def define(self, name, *nodes, **options):
        nodes = tuple(node_of(one) if isinstance(one, str) else one for one in nodes)
        self.run(PutDefinition(Definition(name, nodes, **options), b"", digest_of(name)))

    def start(self, *nodes, **options):
        self.define("root", *nodes, **options)
        self.run(StartWorkflow("w", "root", b"", (), 60_000))

    def claim(self, queue):
        return [task[:2] for task in self.run(ClaimTasks((queue,), 1_000, 600_000)).tasks]

    def complete(self, queue, items=0):
        commit = Commit(items=(CommittedItem(b"1"),) * items) if items else None
        tasks = self.claim(queue)
        self.run(CompleteTasks([CompleteItem(*task, b"1", None, commit) for task in tasks]))

    def fail(self, tasks):
        self.run(FailTasks([FailItem(*task, "", False) for task in tasks]))

    def delete(self, queue):
        self.run(DeleteQueue(queue, force=True, limit=100))

    @property
    def workflow(self):
        return next(flow_tables(self.machines[-1].state).workflows.values())


def test_a_map_over_deleted_results_fails():
    nodes = Nodes()
    nodes.start("plan", "a/<plan/map=plan/queue=m", "gate/<a", "b/<gate+a/map=a.")
    nodes.complete("q", items=2)
    nodes.complete("m")
    nodes.delete("m")

    nodes.add_restored_node()
    nodes.complete("q")
    assert nodes.workflow.state is WorkflowState.FAILED


def test_a_task_that_the_deletion_has_cancelled_is_not_taken_for_a_deleted_result():
    nodes = Nodes()
    tolerant = ["a/<plan/map=plan:10:1000/queue=a", "b/<a/map=a.:1:1000/queue=b"]
    nodes.start("plan", *tolerant, "c/<b/map=b./queue=c")
    nodes.complete("q", items=3)
    first, *others = nodes.claim("a")
    nodes.fail([first])
    nodes.run(CompleteTasks([CompleteItem(*task, b"1") for task in others]))
    nodes.delete("b")  # this cancels the task of the second item

    nodes.add_restored_node()
    nodes.complete("b")
    nodes.complete("c")
    assert nodes.workflow.state is WorkflowState.COMPLETED


@pytest.mark.parametrize(("completed", "ending"), [(0, "COMPLETED"), (1, "FAILED")])
@pytest.mark.parametrize("reader", ["map=a.", "map=a*"], ids=["results", "flattened"])
def test_a_map_after_a_failed_one_fails_only_if_a_result_was_deleted(completed, ending, reader):
    nodes = Nodes()
    nodes.start("plan", "a/<plan/map=plan/queue=a", f"b/<a*/{reader}/queue=b")
    nodes.complete("q", items=2)
    for task in nodes.claim("a")[:completed]:
        nodes.run(CompleteTasks([CompleteItem(*task, b"[1]")]))
    nodes.delete("a")

    nodes.add_restored_node()
    nodes.finish_chores()
    assert nodes.workflow.state.name == ending


@pytest.mark.parametrize("deleted", ["b", "other"])
def test_items_without_tasks_neither_hide_deleted_results_nor_count_as_such(deleted):
    nodes = Nodes()
    maps = ["a/<plan/map=plan:10:1000/queue=a", "b/<a/map=a./queue=b"]
    nodes.start("plan", "other/queue=other", *maps, "gate/<b", "c/<gate+b/map=b./queue=c")
    nodes.complete("other")
    nodes.complete("q", items=5)
    first, *middle, last = nodes.claim("a")
    nodes.fail([first, last])
    nodes.run(CompleteTasks([CompleteItem(*task, b"1") for task in middle]))
    nodes.complete("b")
    nodes.delete(deleted)

    nodes.add_restored_node()
    nodes.complete("q")
    outcome = nodes.workflow.state.name, len(nodes.claim("c"))
    assert outcome == (("FAILED", 0) if deleted == "b" else ("RUNNING", 3))


@pytest.mark.parametrize(("level", "ending"), [(9, "COMPLETED"), (10, "FAILED")])
@pytest.mark.parametrize("reader", ["map=a.:1", "map=a*:1"], ids=["results", "flattened"])
def test_a_map_over_deleted_results_of_added_nodes_fails(level, ending, reader):
    nodes = Nodes(level)
    nodes.start("plan", "a/<plan/map=plan/queue=a", "gate/<a", f"b/<gate+a/{reader}/queue=b")
    nodes.complete("q", items=2)
    adds = Commit(children=(node_of("added/queue=added"),))
    nodes.run(CompleteTasks([CompleteItem(*task, b"1", None, adds) for task in nodes.claim("a")]))
    nodes.complete("added")
    nodes.delete("added")

    nodes.add_restored_node()
    nodes.complete("q")
    assert nodes.workflow.state.name == ending


@pytest.mark.parametrize(("deleted", "is_missed"), [("last", True), ("first", False)])
def test_the_output_and_a_fork_miss_deleted_results_of_added_nodes(deleted, is_missed):
    nodes = Nodes()
    nodes.start("plan", "a/<plan/map=plan/queue=a", "other/queue=other", output="a")
    nodes.complete("q", items=2)
    for queue, added in [("a", "first/queue=first"), ("first", "last/queue=last")]:
        adds = Commit(children=(node_of(added),))
        tasks = nodes.claim(queue)
        nodes.run(CompleteTasks([CompleteItem(*task, b"1", None, adds) for task in tasks]))
    nodes.complete("last")
    nodes.complete("other")
    nodes.delete(deleted)

    nodes.add_restored_node()
    shown = get_workflow(nodes.machines[-1].state, "w")
    assert ("deleted with its queue" in shown.no_result) == is_missed
    assert isinstance(nodes.do(ForkWorkflow("w", "other"), nodes.first), Rejected) == is_missed


def test_a_redrive_does_not_take_a_deleted_task_for_an_item_that_needed_none():
    nodes = Nodes()
    nodes.start("plan", "a/<plan/map=plan/queue=m", "b/<a/map=a./queue=m")
    nodes.complete("q", items=1)
    nodes.complete("m")
    nodes.fail(nodes.claim("m"))
    nodes.delete("m")

    nodes.add_restored_node()
    nodes.do(RedriveWorkflow("w"), nodes.first)
    nodes.finish_chores()
    assert nodes.workflow.state is WorkflowState.FAILED


def test_a_map_fails_if_the_first_item_of_its_source_was_deleted_while_it_ran():
    nodes = Nodes()
    nodes.start("plan", "a/<plan/map=plan:1:1000/queue=a", "b/<a/map=a./queue=b")
    nodes.complete("q", items=3)
    nodes.claim("a")
    nodes.delete("a")

    nodes.add_restored_node()
    for _ in range(2):
        nodes.complete("a")
    assert nodes.workflow.state is WorkflowState.FAILED


def test_a_deleted_map_does_not_count_as_undone_although_its_items_are_gone_too():
    nodes = Nodes()
    nodes.start("plan", "a/<plan/map=plan/queue=m", "b/<a/map=a./queue=m/undo=u", "last/<b")
    nodes.complete("q", items=2)
    nodes.complete("m")
    nodes.complete("m")
    nodes.delete("m")

    nodes.add_restored_node()
    nodes.fail(nodes.claim("q"))
    state = nodes.machines[-1].state
    assert "COMPENSATION_FAILED" in [one.state.name for one in flow_tables(state).nodes.values()]


def test_a_map_tells_its_deleted_task_from_items_that_never_had_one():
    nodes = Nodes()
    tolerant = ["a/<plan/map=plan:20:1000/queue=a", "b/<a/map=a.:1:1000/queue=b"]
    nodes.start("plan", *tolerant, "last/<b")
    nodes.complete("q", items=11)
    first, *others = nodes.claim("a")
    nodes.fail([first, *others[:8]])
    nodes.run(CompleteTasks([CompleteItem(*task, b"1") for task in others[8:]]))
    nodes.delete("b")  # this cancels the task of the tenth item

    nodes.add_restored_node()
    nodes.complete("b")
    for machine in nodes.machines:
        tables = flow_tables(machine.state)
        (workflow,) = tables.workflows.values()
        place = tables.graph(workflow).places["b"]
        assert [unit for unit in range(11) if is_task_deleted(tables, workflow, place, unit)] == [9]


def test_a_workflow_reacts_to_a_chore_in_an_entry_without_requests():
    nodes = Nodes()
    nodes.start(node_of("a")._replace(does=TaskSpec("q", b"", type="t")))
    worker = nodes.do(OpenSession(600_000, b"w", "worker", "w", {}, ("q",))).session_id
    options = TaskSpec("", b"", max_attempts=2, schedule_to_start_timeout_ms=1_000)
    nodes.do(DeclareTaskTypes("q", "", "f", (TaskType("t", options),)), worker)
    nodes.wait(5_000)

    nodes.add_restored_node()
    nodes.finish_chores()
    assert nodes.workflow.state is WorkflowState.FAILED


@pytest.mark.parametrize("deletes_queue", [False, True])
def test_an_erasure_aborts_a_retried_handler(deletes_queue):
    nodes = Nodes()
    nodes.start("a", cleanup=Cleanup(TaskSpec("failure", b""), TaskSpec("exit", b"")))
    nodes.fail(nodes.claim("q"))
    (handler,) = nodes.claim("failure")
    nodes.fail([handler])
    nodes.complete("exit")
    nodes.run(RetryTask(handler[0]))
    if deletes_queue:
        nodes.delete("exit")

    nodes.add_restored_node()
    assert not nodes.run(Erase("abort", "workflows", (str(nodes.workflow.serial),))).pending


def test_an_erasure_wipes_after_a_journal_has_used_up_the_budget_of_an_entry_exactly():
    nodes = Nodes()
    nodes.run(SubmitTasks([TaskSpec("q", b"")]))
    (task,) = nodes.claim("q")
    for part in range(4):
        nodes.run(WriteJournal([JournalItem(*task, f"{part}:{n}", 1, b"1") for n in range(500)]))
    nodes.fail([task])
    nodes.delete("q")

    nodes.add_restored_node()
    assert nodes.run(Erase("wipe")).wipe_revision


def test_a_purge_releases_children_that_have_completed_out_of_order():
    nodes = Nodes(limits=Limits(max_workflow_steps=2))
    for name in ("fast", "slow"):
        nodes.define(name, f"a/undo=u/queue={name}")
    nodes.start("plan", "first/child=slow", "each/<plan/map=plan/child=fast")
    nodes.complete("q", items=30)
    for queue in ("fast", "slow"):
        nodes.complete(queue)
    assert nodes.workflow.state is WorkflowState.COMPLETED

    nodes.add_restored_node()
    nodes.wait(60_000)
    assert any(nodes.workflow.undoable.values()), "the replicas were compared during the purge"
