"""Cleanup in the state machine: across snapshots, in small steps, and across feature levels."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.domains import REGISTRY
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks, FailItem, FailTasks
from coord.core.tasks.flows import Commit, CommittedItem
from coord.core.tasks.records import serial_of
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.definitions.model import NO_CLEANUP, Cleanup, Definition, MapOver
from coord.core.workflows.operations.definitions import PutDefinition
from coord.core.workflows.operations.start import StartWorkflow
from coord.core.workflows.state.tables import flow_tables
from coord.node.codec.workflows.commands import ROWS, WorkflowKind
from coord.pb.workflow_pb2 import PutDefinitionRequest
from coord.workflow.files import read_text
from tests.support.core_machine import new_machine
from tests.support.core_rows import read_rows
from tests.support.core_workflows import digest_of, node_of

TASK = TaskSpec("q", b"")
HANDLERS = Cleanup(TASK, TASK)


def put(name: str, nodes: str, cleanup: Cleanup = NO_CLEANUP) -> PutDefinition:
    specs = tuple(node_of(one) for one in nodes.split(";"))
    return PutDefinition(Definition(name, specs, cleanup=cleanup), b"source", digest_of(name))


class World:
    """A state machine with one worker. With `restores`, it is restored after every entry."""

    def __init__(self, level: int = 8, steps: int = 200, *, restores: bool = False) -> None:
        self.limits, self.restores = replace(LIMITS, max_workflow_steps=steps), restores
        self.machine, self.now_ms, self.session = new_machine(self.limits, level), 0, 0
        self.session = self.do(OpenSession(80_000_000, b"s")).session_id

    def do(self, *commands: Any) -> Any:
        identity = RequestId(self.session, 0, 0) if self.session else None
        requests = [Request(one, identity) for one in commands]
        replies = self.machine.apply(Batch(self.now_ms, 1, requests)).replies
        if self.restores:
            self.machine = Machine.from_rows(read_rows(self.machine), self.limits)
        check_state(self.machine.state)
        while commands and self.machine.has_chores:
            self.do()
        return replies[0] if replies else None

    def work(self) -> list[str]:
        """Run all tasks, of which `fail` fails. Return the compensations and handlers."""
        cleanup = []
        while tasks := self.do(ClaimTasks(("q",), 1, 60_000, "worker")).tasks:
            state, (task_id, token, *_) = self.machine.state, tasks[0]
            place = state.task_tables.flows.place_of(state.tasks[serial_of(task_id)])
            if place.compensates or place.is_handler:
                cleanup.append(f"{place.workflow_id}:{place.node}")
            commit = Commit(items=(CommittedItem(b"1"),) * 2) if place.node == "plan" else None
            if place.node == "fail":
                self.do(FailTasks([FailItem(task_id, token, "", False)]))
            else:
                self.do(CompleteTasks([CompleteItem(task_id, token, b"1", None, commit)]))
        return cleanup


def start_nested(world: World) -> None:
    world.do(put("leaf", "a/undo=q"))
    world.do(put("middle", "plan;each/<plan/map=plan/child=leaf"))
    world.do(put("root", "m/child=middle;fail/<m"))
    world.do(StartWorkflow("w", "root", b""))


@pytest.mark.slow
@pytest.mark.parametrize("steps", [1, 200])
def test_a_restored_state_cleans_up_like_the_original(steps: int) -> None:
    digests = []
    for restores in (False, True):
        world = World(steps=steps, restores=restores)
        world.do(put("leaf", "a/undo=q"))
        world.do(put("middle", "plan;each/<plan/map=plan/child=leaf", HANDLERS))
        nodes = "m/child=middle;l/<m/child=leaf/loop=l.iteration=2:2;fail/<l"
        world.do(put("root", nodes, HANDLERS))
        world.do(StartWorkflow("w", "root", b"", (), 1_000))
        assert world.work() == [
            *("w/m:on_exit", "w/l/2:a", "w/l/1:a", "w/m/each/1:a", "w/m/each/0:a"),
            *("w:on_failure", "w:on_exit"),
        ]
        digests.append(world.machine.digest())
        world.now_ms += 1_000
        world.do(ClaimTasks(("q",), 1, 60_000, "worker"))
        assert not len(flow_tables(world.machine.state).workflows)
    assert digests[0] == digests[1]


def test_a_run_from_level_7_keeps_its_children_after_the_level_is_raised() -> None:
    world = World(level=7)
    start_nested(world)
    world.do(RaiseLevel(8))
    assert world.work() == []
    world.do(StartWorkflow("new", "root", b""))
    assert world.work() == ["new/m/each/1:a", "new/m/each/0:a"]


def _finishing_map() -> PutDefinition:
    command = put("w", "plan;each/<plan/map=plan")
    plan, each = command.definition.nodes
    nodes = (plan, each._replace(map=MapOver("plan", finish_all=True)))
    return replace(command, definition=command.definition._replace(nodes=nodes))


@pytest.mark.parametrize(
    "command",
    [
        put("w", "a", Cleanup(on_exit=TASK)),
        put("w", "a", Cleanup(keep_children=True)),
        put("w", "l/child=leaf/loop=l.iteration=2:2"),
        _finishing_map(),
    ],
)
def test_cleanup_options_need_level_8(command: PutDefinition) -> None:
    assert REGISTRY.newer_field(replace(command), 7) == ("definition", 8)
    assert REGISTRY.newer_field(put("w", "a"), 7) is None


def test_at_level_7_a_logged_definition_is_stored_as_older_builds_store_it() -> None:
    """An older leader logs the request as it came, with the fields that it does not know."""
    plain = "name: w\nnodes: {a: {queue: q, labels: {k: v}}, b: {queue: q, map: {over: a%s}}}\n"
    newer = plain % ", finish_all: true" + "on_exit: {queue: q}"
    (row,) = [one for one in ROWS if one.kind is WorkflowKind.PUT_DEFINITION]
    digests = set()
    for text in (plain % "", newer):
        world = World(level=7)
        world.do(row.decode(PutDefinitionRequest(definition=read_text(text).definition)))
        digests.add(world.machine.digest())
    assert len(digests) == 1


@pytest.mark.parametrize("level", [7, 8, 12, 13])
def test_a_cleanup_delay_is_part_of_a_logged_definition_from_level_13_on(level: int) -> None:
    text = "name: w\nnodes: {a: {queue: q%s}}\non_exit: {queue: q%s}"
    (row,) = [one for one in ROWS if one.kind is WorkflowKind.PUT_DEFINITION]
    digests, option = set(), ", clean_up_after_ms: 5"
    for options in ("", ""), (option, ""), ("", option):
        world = World(level=level)
        world.do(row.decode(PutDefinitionRequest(definition=read_text(text % options).definition)))
        digests.add(world.machine.digest())
    assert len(digests) == (3 if level == 13 else 1)


def test_a_task_cannot_add_a_finishing_map_at_level_7() -> None:
    world = World(level=7)
    world.do(put("w", "a"))
    world.do(StartWorkflow("w", "w", b""))
    task_id, token, *_ = world.do(ClaimTasks(("q",), 1, 60_000, "worker")).tasks[0]
    commit = Commit(children=_finishing_map().definition.nodes)
    (item,) = world.do(CompleteTasks([CompleteItem(task_id, token, b"", None, commit)])).items
    assert isinstance(item.rejected, Rejected)


def test_a_handler_commits_no_nodes() -> None:
    world = World()
    world.do(put("w", "t/wait=:1", Cleanup(on_exit=TASK)))
    world.do(StartWorkflow("w", "w", b""))
    world.now_ms += 1
    world.do()
    task_id, token, *_ = world.do(ClaimTasks(("q",), 1, 60_000, "worker")).tasks[0]
    commit = Commit(children=(node_of("x"),))
    (item,) = world.do(CompleteTasks([CompleteItem(task_id, token, b"", None, commit)])).items
    assert dict(item.rejected.metadata)["why"] == "handler"
