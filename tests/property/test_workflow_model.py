"""Random workflows: the core does what a slow and simple model does, with few steps an entry, and
also after it was restored from a snapshot."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import HealthCheck, event, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    precondition,
    rule,
    run_state_machine_as_test,
)

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.names import DEFAULT_NAMESPACE
from coord.core.base.refusal import Rejected
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Command, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.invariants import check_delta, check_state, mark
from coord.core.machine import Machine
from coord.core.sessions.commands import CloseSession, OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks, FailItem, FailTasks
from coord.core.tasks.commands.submit import CancelTask
from coord.core.tasks.records import Task, task_id_of
from coord.core.tasks.states import TaskState
from coord.core.workflows.definitions.model import Approval, Guards
from coord.core.workflows.operations.approvals import Decide
from coord.core.workflows.operations.control import (
    ControlNode,
    ControlWorkflow,
    NodeControl,
    SignalWorkflow,
    WorkflowControl,
)
from coord.core.workflows.operations.definitions import PutDefinition
from coord.core.workflows.operations.fork import ForkWorkflow
from coord.core.workflows.operations.redrive import RedriveWorkflow
from coord.core.workflows.operations.start import StartWorkflow
from coord.core.workflows.queries.views import get_workflow, request_id_of, workflow_nodes
from tests.support.core_rows import read_rows
from tests.support.flow_definitions import SIGNALS, commits, definitions, digest_of
from tests.support.flow_model import TERMINAL
from tests.support.flow_records import Flow
from tests.support.flow_resuming import ResumingModel

LEASE_MS = 86_400_000
MOST_FLOWS = 4
GUARDS = Guards(max_repeats=100)  # the model has no guards, and added nodes may nest four deep
Key = tuple[str, str, int]
"""A task, by its workflow, its node and its number there."""

PICK = st.integers(0, 30)


class Workflows(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.machine = Machine()
        self.model = ResumingModel()
        self.now_ms = self.session_id = 0
        self.tokens: dict[Key, int] = {}

    @initialize(steps=st.sampled_from([1, 2, 5, 200, 200]), data=st.data())
    def begin(self, steps: int, data: st.DataObject) -> None:
        """`steps`: what one entry may do of the evaluation. With few, others are told of ends in
        another order, and that shows if a failure stops the workflow in the middle of it."""
        self.is_exact = steps == 200
        self.limits = replace(LIMITS, max_workflow_steps=steps)
        self.machine = Machine(limits=self.limits)
        self.do(RaiseLevel(HIGHEST_LEVEL))
        self.open_session()
        inner = data.draw(definitions("inner", []))._replace(guards=GUARDS)
        outer = data.draw(definitions("outer", [digest_of(inner)]))._replace(guards=GUARDS)
        for one in (inner, outer):
            self.model.definitions[digest_of(one)] = one
            # Stored definitions may ignore decisions, so any node may follow an approval here.
            put = PutDefinition(one, repr(one).encode(), digest_of(one), is_spared=True)
            assert not isinstance(self.do(put), Rejected)
        self.start(1)

    # ---- the core

    def do(self, command: Command | None = None) -> Any:
        """Carry out a command, and what later entries do of its consequences; its reply."""
        replies = self.apply([] if command is None else [command])
        entries = 0
        while self.machine.has_chores:
            self.apply([])
            entries += 1
            assert entries < 2_000
        return replies[0] if replies else None

    def apply(self, commands: list[Command]) -> Any:
        before = mark(self.machine.state)
        identity = RequestId(self.session_id, 0, 0) if self.session_id else None
        requests = [Request(command, identity) for command in commands]
        applied = self.machine.apply(Batch(self.now_ms, 1_000 + self.now_ms, requests))
        check_state(self.machine.state)
        check_delta(before, self.machine.state)
        return applied.replies

    def open_session(self) -> None:
        self.session_id = 0
        self.session_id = self.do(OpenSession(LEASE_MS, b"%d" % self.machine.revision)).session_id

    def key_of(self, task: Task) -> Key:
        assert task.flow is not None
        found, unit = self.machine.state.task_tables.flows.place_of(task), task.flow.unit
        return found.workflow_id, found.node, unit

    def task(self, key: Key) -> Task:
        found = [task for task in self.machine.state.tasks.values() if not task.finished]
        return next(task for task in found if self.key_of(task) == key)

    def held(self, pick: int) -> Key | None:
        keys = sorted(key for key, held in self.model.live().items() if held)
        return keys[pick % len(keys)] if keys else None

    def flow(self, pick: int) -> str:
        names = list(self.model.flows)
        return names[pick % len(names)]

    # ---- what happens

    @precondition(lambda self: sum("/" not in one for one in self.model.flows) < MOST_FLOWS)
    @rule(pick=st.sampled_from([0, 1, 1, 1]))
    def start(self, pick: int) -> None:
        digest, definition = list(self.model.definitions.items())[pick]
        name = f"w{len(self.model.flows)}"
        reply = self.do(StartWorkflow(name, digest, b"", (), 10 * LEASE_MS))
        assert reply.id == name
        self.model.start(name, definition, None)

    @rule(most=st.sampled_from([1, 2, 1_000, 1_000]))
    def claim(self, most: int) -> None:
        """A worker gets every task that can be done, and no other."""
        self.pass_time(1_000)
        expected = {
            key
            for key in self.model.claimable()
            if self.task(key).state is not TaskState.SCHEDULED  # after a failure
        }
        found = self.do(ClaimTasks(("q",), most, LEASE_MS, "worker")).tasks
        keys = [self.key_of(self.machine.state.tasks[int(one[0][1:])]) for one in found]
        assert set(keys) <= expected
        assert len(keys) == min(most, len(expected))
        for key, one in zip(keys, found, strict=True):
            self.tokens[key] = one[1]
            self.model.hold(key, True)

    @rule(picks=st.lists(PICK, min_size=1, max_size=6), data=st.data())
    def complete(self, picks: list[int], data: st.DataObject) -> None:
        if not self.held(0):
            self.claim(1_000)
        for pick in picks:
            key = self.held(pick)
            if key is not None:
                self.complete_one(key, data)

    def complete_one(self, key: Key, data: st.DataObject) -> None:
        node = self.model.flows[key[0]].working()[key[1]]
        can_grow = key[2] >= 0 and len(node.spec.name) < 8
        is_part = node.spec.map is not None
        commit = data.draw(commits(grows=can_grow, is_part=is_part)) if key[2] >= 0 else None
        item = CompleteItem(task_id_of(self.task(key).serial), self.tokens[key], b"r", None, commit)
        (outcome,) = self.do(CompleteTasks([item])).items
        assert outcome.rejected is None
        self.model.task_ended(key, "COMPLETED", commit)

    @rule(pick=PICK, retryable=st.booleans())
    def fail(self, pick: int, retryable: bool) -> None:
        key = self.held(pick)
        if key is None:
            return
        item = FailItem(task_id_of(self.task(key).serial), self.tokens[key], "", retryable)
        (outcome,) = self.do(FailTasks([item])).items
        assert outcome.rejected is None
        if retryable:
            self.model.hold(key, False)
        else:
            self.model.task_ended(key, "DEAD", None)
        self.model.settle()

    @rule(pick=PICK)
    def cancel_task(self, pick: int) -> None:
        keys = sorted(self.model.live())
        if keys:
            key = keys[pick % len(keys)]
            assert not isinstance(self.do(CancelTask(task_id_of(self.task(key).serial))), Rejected)
            self.model.task_ended(key, "CANCELLED", None)

    @rule()
    def lose_the_worker(self) -> None:
        self.do(CloseSession(self.session_id))
        for key, held in sorted(self.model.live().items()):
            if held:
                self.model.hold(key, False)
        self.open_session()

    @precondition(lambda self: self.model.flows)
    @rule(pick=PICK, name=st.sampled_from(SIGNALS), number=st.integers(0, 9))
    def signal(self, pick: int, name: str, number: int) -> None:
        flow = self.flow(pick)
        reply = self.do(SignalWorkflow(flow, name, b"v", f"s{number}"))
        assert self.model.signal(flow, name, f"s{number}") != isinstance(reply, Rejected)

    @rule(pick=PICK, approve=st.sampled_from([True, True, False]), user=st.sampled_from("ab"))
    def decide(self, pick: int, approve: bool, user: str) -> None:
        asked = [
            (flow.id, name)
            for flow in self.model.flows.values()
            for name in flow.open()
            if isinstance(flow.nodes[name].spec.does, Approval)
        ]
        if asked:
            flow, node = asked[pick % len(asked)]
            request_id = request_id_of(self.machine.state, flow, node, DEFAULT_NAMESPACE)
            self.do(Decide(flow, node, approve, b"", user, request_id))
            self.model.decide(flow, node, approve, user)

    @precondition(lambda self: self.model.flows)
    @rule(pick=PICK, how=st.sampled_from([*WorkflowControl, WorkflowControl.RESUME]))
    def control(self, pick: int, how: WorkflowControl) -> None:
        flow = self.flow(pick)
        self.do(ControlWorkflow(flow, how, "", 5_000))
        if how is WorkflowControl.PAUSE:
            self.model.pause(flow)
        elif how is WorkflowControl.RESUME:
            self.model.resume(flow)
        else:
            self.model.cancel(flow, 5_000)

    @precondition(lambda self: self.model.flows)
    @rule(pick=PICK, at=PICK, how=st.sampled_from([*NodeControl, NodeControl.RETRY]))
    def control_node(self, pick: int, at: int, how: NodeControl) -> None:
        flow = self.model.flows[self.flow(pick)]
        asking = [
            name
            for name, node in flow.nodes.items()
            if any(task.asks for task in node.tasks.values())
        ]
        names = asking or list(flow.nodes)
        node = names[at % len(names)]
        if how is NodeControl.RETRY and not self.is_known(flow):
            return
        reply = self.do(ControlNode(flow.id, node, how, b"", (("n", 2),)))
        if how is NodeControl.RETRY:
            done = self.model.retry(flow.id, node)
        else:
            state = "SKIPPED" if how is NodeControl.SKIP else "DONE"
            done = self.model.finish_node(flow.id, node, state, {"n": 2})
        assert done != isinstance(reply, Rejected)

    @rule(pick=PICK)
    def redrive(self, pick: int) -> None:
        flow = self.model.flows[self.flow(pick)]
        if self.is_known(flow):
            ids = {self.key_of(one): one.serial for one in self.machine.state.tasks.values()}
            reply = self.do(RedriveWorkflow(flow.id))
            assert self.model.redrive(flow.id) != isinstance(reply, Rejected), reply
            for key in self.model.live().keys() & ids.keys():
                node = self.model.flows[key[0]].working()[key[1]]
                is_same = node.spec.loop is not None or self.task(key).serial == ids[key]
                assert is_same or key[2] < 0, f"a resume keeps task ids: {key}"

    @rule(pick=PICK, at=PICK)
    def fork(self, pick: int, at: int) -> None:
        flow, new_id = self.model.flows[self.flow(pick)], f"fork{len(self.model.flows)}"
        if self.is_known(flow) and sum("/" not in one for one in self.model.flows) < MOST_FLOWS:
            node = list(flow.nodes)[at % len(flow.nodes)]
            reply = self.do(ForkWorkflow(flow.id, node, new_id))
            assert self.model.fork(flow.id, node, new_id) != isinstance(reply, Rejected), reply

    def is_known(self, flow: Flow) -> bool:
        """Return whether the model knows where a workflow and its relatives have stopped."""
        root = flow.id.partition("/")[0]
        family = [one for one in self.model.flows.values() if one.id.partition("/")[0] == root]
        return self.is_exact or not any(one.torn for one in family)

    @rule(seconds=st.sampled_from([1, 5, 30]))
    def wait(self, seconds: int) -> None:
        self.pass_time(seconds * 1_000)

    def pass_time(self, duration_ms: int) -> None:
        until_ms = self.now_ms + duration_ms
        while 0 < (due_ms := self.model.next_due_ms()) <= until_ms:
            self.now_ms = due_ms
            self.do()
            self.model.pass_time(due_ms)
        self.now_ms = until_ms
        self.do()
        self.model.pass_time(until_ms)

    @rule()
    def restore(self) -> None:
        digest = self.machine.digest()
        self.machine = Machine.from_rows(read_rows(self.machine), self.limits)
        assert self.machine.digest() == digest

    # ---- what must hold

    @invariant()
    def nodes_are_those_of_the_model(self) -> None:
        state = self.machine.state
        for flow in self.model.flows.values():
            if not self.is_exact and self.is_torn(flow):
                continue
            found, shown = get_workflow(state, flow.id), workflow_nodes(state, flow.id, 1_000)
            assert not isinstance(found, Rejected)
            assert not isinstance(shown, Rejected)
            ends = flow.state in TERMINAL
            expected = {
                name: "CANCELLED" if ends and node.state == "BLOCKED" else node.state
                for name, node in flow.nodes.items()
            }
            assert {node.name: node.state.name for node in shown[0]} == expected, flow.id
            assert found.state.name == flow.state, flow.id
            handlers = {one.name: one.state.name for one in found.handlers}
            assert handlers == {name: one.state for name, one in flow.handlers.items()}, flow.id
            facts = {node.name: dict(node.facts) for node in shown[0]}
            assert facts == {name: node.facts for name, node in flow.nodes.items()}, flow.id

    def is_torn(self, flow: Flow) -> bool:
        """Return whether a workflow, or one above it, was stopped in the middle of that."""
        return flow.torn or (
            flow.parent is not None and self.is_torn(self.model.flows[flow.parent[0]])
        )

    @invariant()
    def tasks_are_those_of_the_model(self) -> None:
        tasks = [task for task in self.machine.state.tasks.values() if not task.finished]
        found = {self.key_of(task): task.state is TaskState.CLAIMED for task in tasks}
        assert len(found) == len(tasks)
        assert found == self.model.live()

    def teardown(self) -> None:
        for flow in self.model.flows.values():
            event(f"a workflow is {flow.state} at the end")


def run(examples: int, steps: int) -> None:
    few = settings(
        max_examples=examples,
        stateful_step_count=steps,
        deadline=None,
        suppress_health_check=list(HealthCheck),
    )
    run_state_machine_as_test(Workflows, settings=few)


@pytest.mark.slow
def test_workflows_do_what_the_model_does() -> None:
    run(15, 30)


@pytest.mark.long
def test_many_workflows_do_what_the_model_does() -> None:
    run(3_000, 60)
