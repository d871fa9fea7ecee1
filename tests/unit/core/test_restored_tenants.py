"""A node that has loaded a snapshot keeps the same tenant accounts as one that never stopped."""

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.scheduling.needs import Needs
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.queues import SetQueue
from coord.core.tasks.commands.reports import FailItem, FailTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.spec import TaskSpec
from tests.support.core_rows import read_rows


class Nodes:
    def __init__(self):
        self.machines, self.now_ms = [Machine()], 1_000
        self.do(RaiseLevel(HIGHEST_LEVEL))
        self.first, self.second = (
            self.do(OpenSession(600_000, nonce)).session_id for nonce in (b"1", b"2")
        )

    def do(self, command=None, session_id=0):
        identity = RequestId(session_id, 0, 0) if session_id else None
        requests = [] if command is None else [Request(command, identity)]
        applied = [one.apply(Batch(self.now_ms, self.now_ms, requests)) for one in self.machines]
        for one in self.machines:
            check_state(one.state)
        assert len({one.digest() for one in self.machines}) == 1
        return applied[0].replies[0] if requests else None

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

    nodes.machines.append(Machine.from_rows(read_rows(nodes.machines[0])))
    nodes.wait(60_000)
    assert nodes.claim(nodes.second)[0] == task[0]
