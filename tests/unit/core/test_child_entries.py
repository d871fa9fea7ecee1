"""The journal entries about a child that share a request with something else."""

import pytest

from coord.core.base.refusal import Rejected
from coord.core.journal.commands import JournalItem, WriteJournal
from coord.core.journal.queries import journal_of
from coord.core.journal.state import EntryState
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.submit import CancelTask, SubmitTasks
from coord.core.tasks.family import Parent
from coord.core.tasks.records import serial_of
from coord.core.tasks.spec import TaskSpec
from coord.core.waits.commands import SignalTask
from coord.core.workflows.queries.lookahead import opened_by
from tests.unit.core.test_covering_levels import machine_at

STEP, TAKEN, WAITED = EntryState.STEP, EntryState.TAKEN, EntryState.WAITED


class Holder:
    def __init__(self, level=15):
        self.machine, self.apply = machine_at(level)
        self.apply(SubmitTasks([TaskSpec("q", b"")]))
        self.held = self.apply(ClaimTasks(("q",), 1, 9_000)).tasks[0][:2]

    def submit(self, *tokens):
        specs = [TaskSpec("other", b"", idempotency_key=one) for one in tokens]
        return self.apply(SubmitTasks(specs, parent=Parent(*self.held, True, token_step="draw")))

    def end_wait(self, signal):
        return self.apply(WriteJournal([JournalItem(*self.held, "wait", int(WAITED), signal)]))

    def entries(self):
        entries = journal_of(self.machine.state).entries.of(serial_of(self.held[0]))
        return [(one.state, one.signal or one.outcome) for one in entries]


def test_the_child_of_a_pinned_run_is_expected_with_its_demands():
    machine, apply = machine_at(15)
    task_id = apply(SubmitTasks([TaskSpec("q", b"")], version="v1")).tasks[0][0]
    apply(SubmitTasks([TaskSpec("other", b"")]))
    apply(ClaimTasks(("other",), 1, 9_000))
    task = machine.state.tasks[serial_of(task_id)]
    parent = Parent(task_id, 0, True, token_step="draw")
    spec = TaskSpec("other", b"", idempotency_key="a")
    opened = opened_by(machine.state, "", SubmitTasks([spec], parent=parent, version="v1"))
    assert opened == {(("", "other"), ("", task.needs.demands)): 1}


def test_a_submit_records_its_token_once():
    parent = Holder()
    child = parent.submit("a").tasks[0][0]
    assert parent.submit("a").tasks[0][0] == child
    for tokens in ("b",), ("a", "b"), ("",):
        assert isinstance(parent.submit(*tokens), Rejected)
    assert parent.entries() == [(STEP, b'"a"')]
    assert len(parent.machine.state.tasks) == 2


@pytest.mark.parametrize("has_signal", [True, False])
def test_a_write_ends_the_wait_for_a_child_once(has_signal):
    parent = Holder()
    child = parent.submit("a").tasks[0][0]
    if has_signal:
        parent.apply(CancelTask(child))
    signal = f"$task:{child}"
    assert [parent.end_wait(signal.encode()).items[0].known for _ in range(2)] == [False, True]
    assert parent.entries()[1:] == [(TAKEN, signal), (WAITED, signal)]


@pytest.mark.parametrize(
    ("level", "signal"),
    [(14, b"$task:t9"), (14, b"go"), (15, b"$approval:1:pay"), (15, b"$task:\xff"), (15, b"")],
)
def test_a_write_ends_no_other_wait(level, signal):
    parent = Holder(level)
    assert isinstance(parent.end_wait(signal), Rejected)
    assert not parent.entries()


def test_a_write_takes_only_a_signal_that_has_arrived():
    holder = Holder()
    assert holder.end_wait(b"go").items[0].rejected is not None
    holder.apply(SignalTask(holder.held[0], "go", b"1", "first"))
    assert holder.end_wait(b"go").items[0].rejected is None
    assert holder.entries() == [(TAKEN, "go"), (WAITED, "go")]
