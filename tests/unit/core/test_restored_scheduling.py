"""A node that has loaded a snapshot schedules tasks like one that never stopped."""

import pytest

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.request import RequestId
from coord.core.batch import Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.scheduling.commands import DeleteLimit, DrainWorker, SetLimit
from coord.core.scheduling.needs import Demands, Needs
from coord.core.sessions.commands import CloseSession, OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.match import MatchTasks, WaitingClaim
from coord.core.tasks.commands.queues import DeleteQueue, SetQueue
from coord.core.tasks.commands.reports import FailItem, FailTasks
from coord.core.tasks.commands.submit import CancelTask, SubmitTasks
from coord.core.tasks.spec import TaskSpec
from tests.support.core_replicas import Replicas


def limited(queue, tenant, count, gang=False):
    needs = Needs(Demands(limits=(("model", 1),)))
    spec = TaskSpec(queue, b"", needs=needs, labels={"tenant": tenant})
    return SubmitTasks([spec] * count, gang=gang)


class Nodes(Replicas):
    def submit(self, needs=None):
        self.do(SubmitTasks([TaskSpec("q", b"", max_attempts=3, needs=needs)]))

    def finish_rekeying(self):
        assert self.machines[0].state.parts["scheduling"].rekeyings
        while self.machines[0].state.parts["scheduling"].rekeyings:
            self.do()

    def claim(self, session_id):
        (task,) = self.do(ClaimTasks(("q",), 1, 600_000), session_id).tasks
        return task[:2]


def test_a_task_whose_affinity_is_over_returns_to_an_empty_queue():
    nodes, sticky = Nodes(), Needs(affinity_key="chat", affinity_wait_ms=100)
    nodes.do(SetQueue("q", weights={"paying": 2}))
    nodes.submit(sticky)
    nodes.claim(nodes.first)
    nodes.submit(sticky)
    nodes.wait(200)
    task = nodes.claim(nodes.second)
    nodes.do(FailTasks([FailItem(*task, "", True, 5_000)]))
    nodes.submit()
    nodes.claim(nodes.first)

    nodes.add_restored_node()
    nodes.wait(60_000)
    assert nodes.claim(nodes.second)[0] == task[0]


def test_a_floor_that_level_9_has_left_without_accounts_goes_with_its_queue():
    nodes = Nodes(level=9)
    nodes.submit(Needs(affinity_key="chat", affinity_wait_ms=100))
    nodes.wait(200)
    nodes.do(FailTasks([FailItem(*nodes.claim(nodes.second), "", True, 5_000)]))
    nodes.submit()
    nodes.do(SetQueue("q", weights={"": 1}))
    nodes.claim(nodes.first)
    nodes.wait(60_000)
    nodes.claim(nodes.second)
    nodes.do(RaiseLevel(HIGHEST_LEVEL))

    nodes.add_restored_node()
    nodes.do(DeleteQueue("q", force=True, limit=100))
    assert not any(len(one.state.parts["scheduling"].floors) for one in nodes.machines)


@pytest.mark.slow
def test_a_task_is_pinned_while_a_session_takes_several_batches_to_end():
    nodes, sticky = Nodes(), Needs(affinity_key="chat", affinity_wait_ms=60_000)
    busy = nodes.do(OpenSession(10_000, b"w", "worker", "w", {}, ("q", "o"))).session_id
    held = LIMITS.max_expiries_per_batch - 1  # the worker's own row takes the rest of the budget
    nodes.do(SubmitTasks([TaskSpec("o", b"", max_attempts=3)] * held))
    assert len(nodes.do(ClaimTasks(("o",), held, 600_000), busy).tasks) == held
    for sequence in range(1, 17):  # replies, which the session keeps
        nodes.apply([Request(SubmitTasks([TaskSpec("x", b"")]), RequestId(busy, sequence, 0))])
    nodes.do(DrainWorker(busy, True))
    nodes.submit(sticky)
    nodes.claim(nodes.first)

    nodes.add_restored_node()
    submit = SubmitTasks([TaskSpec("q", b"", needs=sticky)])
    nodes.apply([Request(CloseSession(busy), None), Request(submit, None)])
    assert busy in nodes.machines[0].state.sessions


def test_dropping_the_keys_of_a_limit_does_not_change_a_digest_in_progress():
    nodes = Nodes()
    nodes.do(SetLimit("model", has_rate=True, rate=1, period_ms=60_000, by="tenant"))
    nodes.finish_rekeying()
    nodes.do(limited("q", "a", 1))
    nodes.do(FailTasks([FailItem(*nodes.claim(nodes.first), "", False, 0)]))
    (machine,) = nodes.machines
    before, slices = machine.digest(), machine.digest_slices()

    nodes.do(SetLimit("model", slots=1))
    nodes.finish_rekeying()
    assert list(slices)[-1] == before


def test_a_limit_loses_its_label():
    nodes = Nodes()
    nodes.do(SetLimit("model", slots=1, by="tenant"))
    nodes.finish_rekeying()
    nodes.do(limited("q", "a", 130))
    nodes.do(SetLimit("model", slots=1))

    nodes.add_restored_node()
    nodes.finish_rekeying()
    assert len(nodes.do(ClaimTasks(("q",), 10, 60_000), nodes.first).tasks) == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("slots", "change", "begun"),
    [
        (1, SetLimit("model", slots=2, by="tenant"), 2),
        (2, SetLimit("model", slots=1, by="tenant"), 0),
        (1, DeleteLimit("model"), 2),
    ],
)
def test_a_gang_sees_the_change_of_a_limit_before_it_has_reached_its_key(slots, change, begun):
    nodes = Nodes()
    worker = nodes.do(OpenSession(600_000, b"w", "worker", "w", {}, ("q",), 4)).session_id
    claim = WaitingClaim(RequestId(worker, 0, 0), ClaimTasks(("q",), 4, 60_000))
    nodes.do(SetLimit("model", slots=slots, by="tenant"))
    nodes.finish_rekeying()
    nodes.do(limited("other", "a", 250))
    nodes.do(limited("q", "b", 2, gang=True))
    nodes.do(change)

    nodes.add_restored_node()
    assert len(nodes.do(MatchTasks("q", (claim,))).replies[0].tasks) == begun
    nodes.finish_rekeying()


def test_a_gang_keeps_its_reserved_slots_while_a_limit_is_being_changed():
    nodes = Nodes()
    worker = nodes.do(OpenSession(600_000, b"w", "worker", "w", {}, ("q",), 4)).session_id
    nodes.do(SetLimit("model", slots=100, by="tenant"))
    nodes.finish_rekeying()
    nodes.do(limited("other", "a", 300))
    nodes.do(limited("q", "b", 4, gang=True))
    nodes.submit()
    nodes.do(SetLimit("model", slots=101, by="tenant"))

    assert not nodes.do(ClaimTasks(("q",), 1, 60_000), worker).tasks
    nodes.finish_rekeying()


@pytest.mark.parametrize(("before", "after", "begun"), [(1, 2, 2), (2, 1, 0)])
def test_a_key_learns_of_a_change_although_its_older_task_has_left(before, after, begun):
    nodes = Nodes()
    worker = nodes.do(OpenSession(600_000, b"w", "worker", "w", {}, ("q",), 4)).session_id
    claim = WaitingClaim(RequestId(worker, 0, 0), ClaimTasks(("q",), 4, 60_000))
    nodes.do(SetLimit("model", slots=before, by="tenant"))
    nodes.finish_rekeying()
    older = nodes.do(limited("q", "b", 1)).tasks[0][0]
    change = SetLimit("model", slots=after, by="tenant")
    nodes.apply([Request(one) for one in (change, limited("q", "b", 2, True), CancelTask(older))])
    nodes.finish_rekeying()

    nodes.add_restored_node()
    assert len(nodes.do(MatchTasks("q", (claim,))).replies[0].tasks) == begun
