"""The hooks through which the task domain notifies and queries workflows.

A workflow has three kinds of tasks: those that do a node's work, those that compensate that work,
and its `on_failure` and `on_exit` handlers. The last two are its *cleanups*. `is_cleanup_unit` is
true for both, and `is_handler` only for handlers, which belong to no node."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import (
    EXACT_RESTORE_LEVEL,
    OUTLASTING_LEVEL,
    READERS_FAIL_LEVEL,
    RESUME_LEVEL,
)
from coord.core.base.refusal import Rejected
from coord.core.base.values import Value
from coord.core.tasks.causes import stored_error_text
from coord.core.tasks.controls import WORKFLOW_KEY, Turn
from coord.core.tasks.flows import Commit, Halt, TaskPlace
from coord.core.tasks.records import Lease, Task, is_cleanup_unit, number_of_unit
from coord.core.tasks.releases import Lineage
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.states import TaskState
from coord.core.workflows.data import legacy
from coord.core.workflows.data.declared import declared_task, read_by_declaration
from coord.core.workflows.data.digests import digest_of_input, may_have_used_board
from coord.core.workflows.data.inputs import input_size
from coord.core.workflows.data.lost_results import record_deletion
from coord.core.workflows.definitions.model import Child
from coord.core.workflows.errors import node_not_open, workflow_ended
from coord.core.workflows.evaluation.cleanup import (
    check_handler_retry,
    handler_ended,
    handler_input_size,
    handler_retried,
    place_of_handler,
)
from coord.core.workflows.evaluation.commits import carry_out, refuse_commit
from coord.core.workflows.evaluation.node_tasks import pin, unpin
from coord.core.workflows.evaluation.outcomes import task_ended
from coord.core.workflows.lifecycle.keys import line_name, line_of
from coord.core.workflows.lifecycle.origins import lineage_of, run_of_workflow
from coord.core.workflows.lifecycle.transitions import ITSELF, By
from coord.core.workflows.state.history import note, user_of
from coord.core.workflows.state.records import (
    GOES_ON,
    TERMINAL,
    EventKind,
    Job,
    JobKind,
    NodeState,
    Workflow,
    WorkflowState,
    is_handler,
)
from coord.core.workflows.state.tables import FlowTables, around, version_of

_MAX_ERROR: Final = 200  # characters of an error in a workflow's history
_FIRST_TASKS: Final = 16  # per workflow, in `first_tasks`


class Hooks:
    """The implementation of `coord.core.tasks.flows.Flows`."""

    __slots__ = ("_by", "_tables", "halted")

    def __init__(self, tables: FlowTables) -> None:
        self._tables = tables
        self.halted = tables.halted
        self._by = ITSELF  # who commits the result of the task that is about to end

    def halt_of(self, task: Task) -> Halt:
        """Return whether a task is paused or stopped with its workflow. Cleanups never are.

        A halted ancestor only pauses the task, even if that ancestor is being stopped, because the
        stop will reach the task's own workflow later."""
        assert task.flow is not None
        if is_cleanup_unit(task.flow.unit):
            return Halt.NONE
        workflow: Workflow | None = self._tables.workflows[task.flow.workflow]
        if workflow is not None and workflow.serial in self.halted:
            is_paused = workflow.state is WorkflowState.PAUSED
            return Halt.PAUSED if is_paused else Halt.STOPPED
        while workflow is not None:
            workflow = self._waiting_parent(workflow)
            if workflow is not None and workflow.serial in self.halted:
                return Halt.PAUSED
        return Halt.NONE

    def _waiting_parent(self, workflow: Workflow) -> Workflow | None:
        """Return the workflow that waits for this one, unless it may abandon it."""
        serial, place, _ = workflow.parent
        parent = self._tables.workflows.get(serial)
        if parent is None or workflow.abandoned:
            return None
        does = self._tables.graph(parent).nodes[place].does
        return None if isinstance(does, Child) and does.abandon else parent

    def set_aside(self, task: Task) -> None:
        """If a task is waiting again in a halted workflow, queue a job that applies the halt."""
        if task.flow is not None and self.halt_of(task) is not Halt.NONE:
            job = Job(JobKind.SET_ASIDE, task.flow.workflow, task.flow.node, task.serial)
            self._tables.jobs.append(job)

    def check_commit(self, ctx: Context, task: Task, commit: Commit) -> Rejected | None:
        """Return the reason for rejecting a whole commit, or None."""
        return refuse_commit(ctx, self._tables, task, commit)

    def commit(self, ctx: Context, task: Task, lease: Lease, commit: Commit | None) -> None:
        """Apply a commit that `check_commit` has accepted."""
        self._by = By(lease.worker, task.token)
        if task.pin is None:
            self.adopt_release(task, self._tables.tasks.releases.lineage(ctx.level, task))
        if commit is not None:
            carry_out(ctx, self._tables, task, commit, self._by)

    def ended(self, ctx: Context, task: Task) -> None:
        """Notify the workflow that one of its tasks has ended."""
        by, self._by = self._by, ITSELF
        if is_handler(task):
            handler_ended(ctx, self._tables, task, by)
        else:
            task_ended(ctx, self._tables, task, by)

    def forgotten(self, ctx: Context, task: Task) -> None:
        """Record that a task was deleted, because a restore finds only those that still exist."""
        assert task.flow is not None
        if not is_cleanup_unit(task.flow.unit) and ctx.level >= EXACT_RESTORE_LEVEL:
            workflow = self._workflow_of(task)
            record = record_deletion if ctx.level >= READERS_FAIL_LEVEL else legacy.record_deletion
            if workflow.retention_ms:
                record(self._tables, workflow, task)

    def check_retry(self, task: Task) -> Rejected | None:
        """Return why a dead or cancelled task cannot be retried, or None. A node accepts a retry
        only while it waits for a decision about its dead tasks (`on_exhausted: ask`)."""
        if is_handler(task):
            return check_handler_retry(self._tables, task)
        assert task.flow is not None
        serial, place, unit = task.flow
        workflow, node = self._tables.workflows[serial], self._tables.nodes[serial, place]
        if workflow.state not in GOES_ON:
            return workflow_ended(workflow)
        asks = node.state is NodeState.OPEN and node.asks and not node.is_to_redo(unit)
        if asks and task.state is TaskState.DEAD:
            return None
        name = self._tables.graph(workflow).nodes[place].name
        return node_not_open(workflow, name, node.state.name, "asks")

    def retried(self, ctx: Context, task: Task) -> None:
        """Record that a dead task is back in its queue, so that its node waits for it again."""
        if is_handler(task):
            handler_retried(ctx, self._tables, task)
            return
        assert task.flow is not None
        serial, place, _ = task.flow
        workflow = self._tables.workflows.edit(serial)
        node = self._tables.nodes.edit((serial, place))
        node.asks -= 1
        self._tables.index_question(workflow, place)
        node.live += 1
        detail = task.task_id
        note(ctx, self._tables, workflow, EventKind.RETRIED, place, user_of(ctx), detail=detail)
        node.mod_revision = ctx.revision

    def attempt_failed(self, ctx: Context, task: Task) -> None:
        """Record in the history of its workflow that a task gets another attempt."""
        assert task.flow is not None
        if ctx.level < RESUME_LEVEL:
            return
        workflow = self._tables.workflows.edit(task.flow.workflow)
        error = stored_error_text(task).partition("\n")[0][:_MAX_ERROR]
        detail = f"attempt {task.attempt} of {task.task_id}: {error}".removesuffix(": ")
        worker = "" if task.lease is None else task.lease.worker
        kind = EventKind.RETRYING
        note(ctx, self._tables, workflow, kind, task.flow.node, worker, task.token, detail)

    def place_of(self, task: Task) -> TaskPlace:
        """Return the place of a task by name, as clients see it."""
        if is_handler(task):
            return place_of_handler(self._tables, task)
        assert task.flow is not None
        serial, place, unit = task.flow
        workflow, node = self._tables.workflows[serial], self._tables.nodes.get((serial, place))
        spec = self._tables.graph(workflow).nodes[place]
        index = None if spec.map is None else number_of_unit(unit) * (spec.map.batch or 1)
        iteration = 0 if node is None else node.iteration
        return TaskPlace(workflow.name[1], spec.name, index, iteration, is_cleanup_unit(unit))

    def is_running(self, serial: int) -> bool:
        """Return whether the workflow with this serial has yet to end."""
        return self._tables.workflows[serial].state not in TERMINAL

    def turns_of(self, serial: int) -> list[Turn]:
        """Return the concurrency key and the schedule of a workflow, if it has them."""
        tables, workflow = self._tables, self._tables.workflows[serial]
        key = workflow.turn and Turn(WORKFLOW_KEY, *line_name(tables, workflow)[:3])
        schedule = tables.tasks.schedules.turn_of(
            run_of_workflow(tables, workflow, OUTLASTING_LEVEL)
        )
        return [one for one in (key, schedule) if one]

    def spare_turns(self, serial: int) -> int:
        """Return how many runs the key of a workflow admits besides it and the older holders."""
        workflow = self._tables.workflows[serial]
        assert workflow.turn is not None
        return max(
            0, workflow.turn.limit - 1 - line_of(self._tables, workflow).older_holders(serial)
        )

    def outermost(self, task: Task) -> int:
        """Return the serial of the task's workflow, or of the outermost workflow around it."""
        assert task.flow is not None
        workflow = self._tables.workflows[task.flow.workflow]
        while (around := self._tables.workflows.get(workflow.parent[0])) is not None:
            workflow = around
        return workflow.serial

    def newest_tasks(self, serial: int, at_most: int) -> list[int]:
        """Return the serials of the newest tasks of a workflow and of the workflows in it. It looks
        for those workflows in `at_most` nodes."""
        tables, pending, nodes_left = self._tables, [serial], at_most
        found: list[int] = []
        while pending and len(found) < at_most:
            serial = pending.pop()
            made = reversed(tables.workflows[serial].made)
            found += islice(filter(tables.tasks.tasks.__contains__, made), at_most - len(found))
            for key in islice(tables.nodes.keys_between((serial, 0), (serial + 1, 0)), nodes_left):
                node, nodes_left = tables.nodes[key], nodes_left - 1
                inner = (node.workflow, *(node.tasks or [])[-at_most:])
                pending += [one for one in dict.fromkeys(inner) if one in tables.workflows]
        return found

    def trace_of(self, task: Task) -> str:
        """Return the trace context of the task's workflow; "" if it has none."""
        return self._workflow_of(task).trace

    def version_of(self, task: Task) -> str:
        """Return the version of the task's workflow; "" if it has none."""
        return version_of(self._tables, self._workflow_of(task))

    def lineage_of(self, task: Task) -> Lineage | None:
        """Return the release that the task's workflow passes on."""
        return lineage_of(self._tables, self._workflow_of(task))

    def first_tasks(self, task: Task) -> list[Task]:
        """Return the first few tasks of each workflow around a task."""
        find = self._tables.tasks.tasks.get
        return [
            one
            for workflow in around(self._tables, self._workflow_of(task))
            for one in islice(filter(None, map(find, workflow.made)), _FIRST_TASKS)
        ]

    def adopt_release(self, task: Task, lineage: Lineage | None) -> None:
        """Give the outermost workflow around a task a release, unless it has one."""
        if lineage is not None and not is_handler(task):
            *_, outermost = around(self._tables, self._workflow_of(task))
            if not outermost.parent[0] and outermost.state is not WorkflowState.COMPLETED:
                releases = self._tables.tasks.releases
                releases.adopt_workflow(outermost.serial, lineage._replace(is_bound=False))

    def pin(self, task: Task, version: str) -> int:
        """Pin the workflows around a task unless they have a version. Return their number."""
        return pin(self._tables, self._workflow_of(task), version)

    def unpin(self, task: Task, version: str, count: int) -> None:
        """Undo a `pin` that has returned `count`."""
        unpin(self._tables, self._workflow_of(task), version, count)

    def _workflow_of(self, task: Task) -> Workflow:
        assert task.flow is not None
        return self._tables.workflows[task.flow.workflow]

    def with_declared(
        self, ctx: Context, task: Task, spec: TaskSpec, reads: bool
    ) -> TaskSpec | Rejected:
        """Return the `spec` of a task with its declared options."""
        assert task.flow is not None
        tables, (serial, place, number) = self._tables, task.flow
        has_input = reads and not is_handler(task)
        unit = (place, tables.nodes[serial, place], number) if has_input else None
        return declared_task(ctx, tables, tables.workflows[serial], spec, unit)

    def read_by_declaration(self, level: int, task: Task, spec: TaskSpec) -> list[Value]:
        """Return the values that `with_declared` looks inside."""
        assert task.flow is not None
        if is_handler(task):
            return []
        tables, (serial, place, number) = self._tables, task.flow
        unit = (place, tables.nodes[serial, place], number)
        return read_by_declaration(level, tables, tables.workflows[serial], spec, unit)

    def digest_of_input(self, ctx: Context, task: Task) -> bytes:
        """Return the digest of what a new task works on; b"" if it cannot use the result cache."""
        return digest_of_input(ctx, self._tables, task)

    def may_have_used_board(self, task: Task) -> bool:
        """Return whether a task may have read or changed a board."""
        return may_have_used_board(self._tables, task)

    def input_size(self, level: int, task: Task) -> int:
        """Return the size in bytes of the input that a claim of the task delivers."""
        if is_handler(task):
            return handler_input_size(self._tables, task)
        return input_size(self._tables, task, level)
