"""What a node can say of a lease from what it has applied itself."""

from __future__ import annotations

from coord.common.causes import REPORTED
from coord.core.base.request import RequestId
from coord.core.batch import Applied, Batch, Command, Request
from coord.core.machine import Machine
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.submit import CancelTask, SubmitTasks
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.states import TaskState
from coord.node.runtime.lease_watch import Ending, LeaseWatch, Lost
from tests.support.core_machine import new_machine
from tests.support.core_rows import read_view
from tests.support.core_scenario import CoreScenario


class Node:
    """A state machine, a watch over it, and what the watch has told."""

    def __init__(self) -> None:
        self.machine = new_machine()
        self.watch = LeaseWatch(lambda: self.machine.state)
        self.told: list[Lost | Ending] = []
        self.apply(OpenSession(60_000, b"n"))

    def apply(self, *commands: Command, now_ms: int = 1, session: int = 0) -> Applied:
        identity = RequestId(session, 0, 0) if session else None
        requests = [Request(command, identity) for command in commands]
        applied = self.machine.apply(Batch(now_ms, 1_000_000, requests))
        self.watch.dispatch(applied.events)
        return applied

    def tell(self, lost: Lost | Ending) -> None:
        self.told.append(lost)

    def claimed(self) -> tuple[str, int]:
        """A task that is held, and its token."""
        self.apply(SubmitTasks([TaskSpec("q", b"")]))
        self.apply(ClaimTasks(("q",), 1, 1_000, "w"), session=1)
        task = next(reversed(list(self.machine.state.tasks.values())))
        return task.task_id, task.token


def test_a_lost_lease_is_told_once_and_watched_no_more() -> None:
    node = Node()
    task_id, token = node.claimed()
    node.watch.watch(task_id, token, node.tell)
    assert (node.told, len(node.watch)) == ([], 1)
    node.apply(now_ms=2_000)
    lost = Lost(task_id, token, TaskState.SCHEDULED, "no heartbeat for 1000 ms", "NO_HEARTBEAT")
    assert (node.told, len(node.watch)) == ([lost], 0)
    node.apply(CancelTask(task_id, ""), now_ms=2_001)
    assert node.told == [lost]


def test_what_is_lost_already_is_told_at_once() -> None:
    node = Node()
    task_id, token = node.claimed()
    node.apply(CancelTask(task_id, "why"))
    node.watch.watch(task_id, token, node.tell)
    assert node.told == [Lost(task_id, token, TaskState.CANCELLED, "why", REPORTED)]


def test_a_claim_that_is_not_applied_here_yet_is_no_loss() -> None:
    """The leader handed the task out; this node is behind."""
    node = Node()
    node.apply(SubmitTasks([TaskSpec("q", b"")]))
    revision = node.machine.revision
    node.watch.watch(f"t{revision}", revision + 1, node.tell)
    node.watch.watch(f"t{revision + 2}", revision + 3, node.tell)
    assert node.told == []
    node.apply(ClaimTasks(("q",), 1, 1_000, "w"), session=1)
    node.apply(CancelTask(f"t{revision}", ""))
    assert [lost.task_id for lost in node.told] == [f"t{revision}"]


def test_a_replaced_state_is_looked_through() -> None:
    node = Node()
    task_id, token = node.claimed()
    kept, kept_token = node.claimed()
    node.watch.watch(task_id, token, node.tell)
    node.watch.watch(kept, kept_token, node.tell)
    ahead = Machine.from_rows(read_view(node.machine.freeze()))
    requests = [Request(CancelTask(task_id, ""), None)]
    ahead.apply(Batch(2, 1_000_000, requests))
    node.machine = ahead
    node.watch.look_everywhere()
    assert [(lost.task_id, lost.state) for lost in node.told] == [(task_id, TaskState.CANCELLED)]
    assert len(node.watch) == 1


def test_who_leaves_is_told_nothing() -> None:
    node = Node()
    task_id, token = node.claimed()
    node.watch.watch(task_id, token, node.tell)
    node.watch.unwatch(task_id, token, lambda _: None)  # somebody else's
    assert len(node.watch) == 1
    node.watch.unwatch(task_id, token, node.tell)
    node.apply(now_ms=2_000)
    assert (node.told, len(node.watch)) == ([], 0)


def test_a_second_watch_does_not_replace_that_of_the_holder() -> None:
    node, other = Node(), list[Lost | Ending]()
    task_id, token = node.claimed()
    node.watch.watch(task_id, token, node.tell)
    node.watch.watch(task_id, token, other.append)
    node.watch.unwatch(task_id, token, other.append)
    node.apply(now_ms=2_000)
    assert (len(node.told), other, len(node.watch)) == (1, [], 0)


def test_another_namespace_is_told_nothing_of_a_task() -> None:
    node = Node()
    task_id, token = node.claimed()
    told: list[Lost | Ending] = []
    node.watch.watch(task_id, token, node.tell)
    node.watch.watch(task_id, token, told.append, namespace="other")
    assert told == [Lost(task_id, token, 0, "the task no longer exists")]
    node.apply(CancelTask(task_id, "secret"))
    assert (len(told), len(node.told)) == (1, 1)


def test_a_task_of_a_stopped_workflow_is_told_of_before_it_is_lost() -> None:
    """Also to a worker that has just connected again."""
    flow, told = CoreScenario(), list[Lost | Ending]()
    for line in ("raise level=6", "open a ttl=80000000", "define name=w nodes=a"):
        flow.run(line)
    flow.run("start id=w1 name=w")
    flow.run("claim a queue=q ttl=80000000")
    (task,) = flow.machine.state.tasks.values()
    watch = LeaseWatch(lambda: flow.machine.state)
    watch.watch(task.task_id, task.token, told.append)
    assert told == []
    flow.run("cancel-workflow id=w1 reason=enough grace=5000")
    watch.dispatch(flow.machine.state.events)
    ending = Ending(task.task_id, task.token, 5_000, "cancelled: enough")
    assert told == [ending]
    flow.run("tick +4000")
    watch.watch(task.task_id, task.token, told.append)
    assert told[1:] == [ending._replace(grace_ms=1_000)]
    flow.run("tick +1000")
    watch.look_everywhere()
    assert isinstance(told[2], Lost)
    assert (len(told), len(watch)) == (3, 0)
