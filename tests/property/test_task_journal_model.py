"""Random histories of the journals of tasks: the core does what a slow and simple model does, also
after it was restored from a snapshot."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Reason
from coord.core.base.request import RequestId
from coord.core.base.values import ref_of
from coord.core.batch import Batch, Command, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.invariants import check_delta, check_state, mark
from coord.core.journal.commands import JournalItem, WriteJournal, Written
from coord.core.journal.queries import handover, journal_of
from coord.core.journal.state import EntryState
from coord.core.machine import Machine
from coord.core.sessions.commands import CloseSession, OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks, FailItem, FailTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.records import LastAttempt, Task
from coord.core.tasks.spec import TaskSpec
from tests.support.core_rows import read_rows
from tests.support.effort import examples
from tests.support.task_journals import STATES, Holder, JournalModel, ModelEntry

FEW = replace(
    LIMITS, max_journal_entries=6, max_journal_bytes=3_500, max_journal_plain_bytes=14_000
)
LEASE_MS = 3_600_000
LONG_MS = 2 * LEASE_MS  # finished tasks are forgotten by then
TASKS = 3
PICK = st.sampled_from([0, 1, 2, 2, 3, 5, 8])  # which of the latest holders
WRITES = st.tuples(
    PICK,
    st.sampled_from(STATES),
    st.sampled_from(["a", "b", "c", "d"]),
    st.sampled_from([b"", b"x", b"y" * 1_023, b"y" * 1_024, b"z" * 6_000]),
    st.booleans(),
)


class JournalsOfTasks(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.machine = Machine(limits=FEW)
        self.model = JournalModel(
            FEW.max_journal_entries, FEW.max_journal_bytes, FEW.max_journal_plain_bytes
        )
        self.now_ms = 1
        self.session_id = 0
        self.held: list[tuple[str, int]] = []  # every task with every token that it ever had
        self.do(RaiseLevel(HIGHEST_LEVEL))
        self.open()
        self.submit()

    def do(self, *commands: Command) -> Any:
        """Carry out commands in one entry; the first reply."""
        before = mark(self.machine.state)
        identity = RequestId(self.session_id, 0, 0) if self.session_id else None
        requests = [Request(command, identity) for command in commands]
        applied = self.machine.apply(Batch(self.now_ms, 1_000, requests))
        check_state(self.machine.state)
        check_delta(before, self.machine.state)
        return applied.replies[0] if applied.replies else None

    def open(self) -> None:
        self.session_id = 0
        self.session_id = self.do(OpenSession(86_400_000, b"%d" % self.machine.revision)).session_id

    def task(self, task_id: str) -> Task | None:
        return self.machine.state.tasks.get(int(task_id[1:]))

    def holder(self, task_id: str) -> Holder | None:
        task = self.task(task_id)
        if task is None or task.lease is None:
            return None
        return Holder(task.token, task.attempt, task.lease.worker)

    def submit(self) -> None:
        while len(self.model.journals) < TASKS:
            ((task_id, _, _),) = self.do(SubmitTasks([TaskSpec("q", b"", max_attempts=99)])).tasks
            self.model.journals[task_id] = []

    @rule(worker=st.sampled_from(["v", "w"]), max_bytes=st.sampled_from([0, 350, 65_536]))
    def claim(self, worker: str, max_bytes: int) -> None:
        self.now_ms += 1_000  # lost tasks come back within half a second
        self.do()
        for task_id, token, _, _ in self.do(ClaimTasks(("q",), TASKS, LEASE_MS, worker)).tasks:
            self.held.append((task_id, token))
            task = self.task(task_id)
            assert task is not None
            left = handover(self.machine.state, task, LastAttempt("", 0, 0, None), max_bytes)
            found = list(left.tail), list(left.open_effects)
            assert found == self.model.handed_over(task_id, max_bytes)
            assert left.length == len(self.model.journals[task_id])

    @rule(writes=st.lists(WRITES, min_size=5, max_size=15))
    def write(self, writes: list[tuple[int, EntryState, str, bytes, bool]]) -> None:
        """Write in several tasks, under present and earlier tokens."""
        items = []
        for pick, state, key, outcome, repeatable in writes if self.held else ():
            ends_well = state in (EntryState.STEP, EntryState.DONE)
            task_id, token = self.held[-1 - pick % len(self.held)]
            told = outcome if ends_well else b""
            items.append(JournalItem(task_id, token, key, state, told, repeatable))
        if items:
            expected = [self.model.write(item, self.holder(item.task_id)) for item in items]
            assert [came_of(one) for one in self.do(WriteJournal(items)).items] == expected

    @rule(pick=PICK, how=st.sampled_from(["complete", "fail", "fail", "lose"]))
    def end(self, pick: int, how: str) -> None:
        if how == "lose" or not self.held:
            self.do(CloseSession(self.session_id))
            self.open()
            return
        task_id, token = self.held[-1 - pick % len(self.held)]
        if how == "complete":
            self.do(CompleteTasks([CompleteItem(task_id, token, b"")]))
        else:
            self.do(FailTasks([FailItem(task_id, token, "", True, 0)]))

    @rule()
    def wait_long(self) -> None:
        """Finished tasks are forgotten, and their journals with them, a few entries at a time."""
        self.now_ms += LONG_MS
        self.open()
        while self.machine.has_chores:
            self.do()
        for task_id in [one for one in self.model.journals if self.task(one) is None]:
            del self.model.journals[task_id]
        self.submit()
        kept = {serial for serial, _ in journal_of(self.machine.state).entries}
        assert kept <= {int(task_id[1:]) for task_id in self.model.journals}

    @rule()
    def restore(self) -> None:
        digest = self.machine.digest()
        self.machine = Machine.from_rows(read_rows(self.machine), FEW)
        assert self.machine.digest() == digest

    @invariant()
    def the_journals_are_those_of_the_model(self) -> None:
        entries = journal_of(self.machine.state).entries
        for task_id, journal in self.model.journals.items():
            serial = int(task_id[1:])
            found = [one for at, one in entries.items() if at[0] == serial]
            stored = [
                replace(one, outcome=ref_of(one.outcome)) if len(one.outcome) >= 1_024 else one
                for one in journal
            ]
            assert stored == [
                ModelEntry(
                    one.key, one.state, one.outcome, Holder(one.token, one.attempt, one.worker)
                )
                for one in found
            ]


def came_of(written: Written) -> str:
    if written.rejected is not None:
        return "full" if written.rejected.reason is Reason.LIMIT_EXCEEDED else "refused"
    return "known" if written.known else "written"


TestJournalsOfTasks = JournalsOfTasks.TestCase
TestJournalsOfTasks.settings = settings(
    max_examples=examples(12),
    stateful_step_count=40,
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
)
