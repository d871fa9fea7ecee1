"""A node that has loaded a snapshot keeps the same accounts and pins as one that never stopped."""

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.machine import Machine
from coord.core.scheduling.commands import DrainWorker
from coord.core.scheduling.needs import Needs
from coord.core.sessions.commands import CloseSession, OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.queues import DeleteQueue, SetQueue
from coord.core.tasks.commands.reports import FailItem, FailTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.spec import TaskSpec
from tests.support.core_rows import read_rows


class Nodes:
    def __init__(self, level=HIGHEST_LEVEL):
        self.machines, self.now_ms = [Machine()], 1_000
        self.do(RaiseLevel(level))
        self.first, self.second = (
            self.do(OpenSession(600_000, nonce)).session_id for nonce in (b"1", b"2")
        )

    def do(self, command=None, session_id=0):
        identity = RequestId(session_id, 0, 0) if session_id else None
        requests = [] if command is None else [Request(command, identity)]
        replies = self.apply(requests)
        return replies[0] if requests else None

    def apply(self, requests):
        applied = [one.apply(Batch(self.now_ms, self.now_ms, requests)) for one in self.machines]
        assert len({one.digest() for one in self.machines}) == 1
        return applied[0].replies

    def add_restored_node(self):
        self.machines.append(Machine.from_rows(read_rows(self.machines[0])))

    def wait(self, duration_ms):
        self.now_ms += duration_ms
        self.do()

    def submit(self, needs=None):
        self.do(SubmitTasks([TaskSpec("q", b"", max_attempts=3, needs=needs)]))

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
