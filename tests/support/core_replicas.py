"""State machines that apply the same entries, some of them after loading a snapshot."""

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.sessions.commands import OpenSession
from tests.support.core_rows import read_rows


class Replicas:
    """Every entry must leave all replicas valid and equal."""

    def __init__(self, level=HIGHEST_LEVEL, limits=LIMITS):
        self.machines, self.now_ms = [Machine(limits=limits)], 1_000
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
        for one in self.machines:
            check_state(one.state)
        return applied[0].replies

    def add_restored_node(self):
        live = self.machines[0]
        self.machines.append(Machine.from_rows(read_rows(live), live.state.limits))

    def wait(self, duration_ms):
        self.now_ms += duration_ms
        self.do()

    def finish_chores(self):
        while any(one.has_chores for one in self.machines):
            self.do()
