"""A node that has loaded a snapshot runs and purges workflows like one that never stopped."""

import pytest

from coord.core.base.limits import Limits
from coord.core.erasure.commands import Erase
from coord.core.journal.commands import JournalItem, WriteJournal
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.submit import RetryTask, SubmitTasks
from coord.core.tasks.declared.commands import DeclareTaskTypes
from coord.core.tasks.declared.records import TaskType
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.definitions.model import Cleanup
from coord.core.workflows.state.records import WorkflowState
from tests.support.core_workflows import node_of
from tests.support.workflow_replicas import Nodes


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


@pytest.mark.slow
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
