"""The index of debounced tasks is derived data, so a node must rebuild it from a snapshot."""

from coord.core.batch import Batch, Request
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.scheduling.needs import Needs
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.spec import TaskSpec
from tests.support.core_machine import new_machine
from tests.support.core_scenario import _rows_of


def test_a_node_that_loads_a_snapshot_continues_a_burst():
    steady, restarted = new_machine(), new_machine()
    needs = Needs(concurrency_key="k", concurrency_limit=1)
    for now_ms in range(100, 149, 7):
        restarted = Machine.from_rows(_rows_of(restarted), restarted.state.limits)
        for machine in steady, restarted:
            spec = TaskSpec("q", b"", needs=needs, debounce_ms=10, debounce_max_wait_ms=30)
            machine.apply(Batch(now_ms, now_ms, [Request(SubmitTasks([spec]), None)]))
            check_state(machine.state)
        assert restarted.digest() == steady.digest()
    waiting = [one for one in restarted.state.tasks.values() if not one.finished]
    assert sorted(one.submitted_ms for one in waiting) == [128, 142]
