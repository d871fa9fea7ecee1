"""The commands about definitions and whole workflows."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.base.request import Done
from coord.core.scheduling.admission import unknown_limit
from coord.core.tasks.creation import check_parent, link_to
from coord.core.tasks.queues.quota import check_room
from coord.core.tasks.records import serial_of
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.commands import (
    ControlWorkflow,
    DefinitionPut,
    DeleteDefinition,
    PutDefinition,
    SignalWorkflow,
    StartWorkflow,
    WorkflowChanged,
    WorkflowControl,
    WorkflowSignalled,
    WorkflowStarted,
)
from coord.core.workflows.definitions import digests_of
from coord.core.workflows.evaluation import follow
from coord.core.workflows.forgetting import begin_to_forget, drop_if_unused, need_children
from coord.core.workflows.history import user_of
from coord.core.workflows.keys import keys_for, release_key
from coord.core.workflows.lookup import definition_here, find_definition, workflow_here
from coord.core.workflows.pausing import pause, resume
from coord.core.workflows.records import Signal, Stored, Why, Workflow
from coord.core.workflows.refusals import (
    definition_not_found,
    workflow_conflict,
    workflow_ended,
)
from coord.core.workflows.signals import deliver
from coord.core.workflows.sizes import stored_size
from coord.core.workflows.starting import (
    DEFAULT_RETENTION_MS,
    Start,
    check_workflow_room,
    create_workflow,
    free_name,
)
from coord.core.workflows.states import GOES_ON, TERMINAL, WorkflowState
from coord.core.workflows.tables import FlowTables, graph_of
from coord.core.workflows.transitions import By, complete, revoke, stop
from coord.core.workflows.turns import blocks_key
from coord.core.workflows.versioning import version_of_start

DEFAULT_GRACE_MS: Final = 10_000


def put_definition(
    ctx: Context, tables: FlowTables, command: PutDefinition
) -> Rejected | DefinitionPut:
    """Store a definition under its digest, as the newest version of its name. Doing that again
    changes nothing. Workflows that it starts must be there before it."""
    key, name = (ctx.namespace, command.digest), ctx.name(command.definition.name)
    stored = tables.definitions.get(key)
    if stored is not None and not stored.deleted:
        return DefinitionPut(stored.digest, stored.version, stored.create_revision)
    for digest in sorted(digests_of(command.definition.nodes)):
        if find_definition(tables, ctx.namespace, digest) is None:
            return definition_not_found(digest)
    digests = tables.versions.get(name, [])
    version = tables.definitions[ctx.namespace, digests[-1]].version + 1 if digests else 1
    if stored is not None:
        stored = tables.definitions.edit(key)
        stored.deleted, stored.version = False, version
        stored.create_revision, stored.create_wall_ms = ctx.next_revision(), ctx.wall_ms
    else:
        limit = ctx.limits.max_definitions
        if len(tables.definitions) >= limit:
            return limit_exceeded("definitions", limit)
        revision, source = ctx.next_revision(), command.source
        stored = Stored(*key, version, source, command.definition, revision, ctx.wall_ms)
        tables.definitions.insert(key, stored)
        tables.size += stored_size(stored)
        need_children(tables, stored, 1)
    tables.versions[name] = [*digests, command.digest]
    return DefinitionPut(stored.digest, version, stored.create_revision)


def delete_definition(
    ctx: Context, tables: FlowTables, command: DeleteDefinition
) -> Rejected | Done:
    """Delete a definition. Workflows that were started with it keep it, and so do definitions that
    start it; nobody else sees it."""
    key = (ctx.namespace, command.digest)
    stored = tables.definitions.get(key)
    if stored is None or stored.deleted:
        return definition_not_found(command.digest)
    name = ctx.name(stored.definition.name)
    tables.versions[name].remove(command.digest)
    if not tables.versions[name]:
        del tables.versions[name]
    stored = tables.definitions.edit(key)
    stored.deleted = True
    drop_if_unused(tables, stored)
    return Done(ctx.next_revision())


def start_workflow(
    ctx: Context, tables: FlowTables, command: StartWorkflow
) -> Rejected | WorkflowStarted:
    """Start a workflow, unless its id is known. The same start again returns that one: only the
    name of the definition counts, and the first digest stays."""
    refused = check_parent(ctx, tables.tasks, command.parent)
    if refused is not None:
        return refused
    stored = definition_here(ctx, tables, command.definition)
    known = workflow_here(ctx, tables, command.id) if command.id else None
    if isinstance(known, Workflow):
        return _known(tables, known, stored, command)
    if isinstance(stored, Rejected):
        return stored
    refused = check_workflow_room(ctx, tables) or check_tasks(ctx, tables, stored)
    if refused is not None:
        return refused
    caller = serial_of(command.parent.task_id) if command.parent and command.parent.called else 0
    keys = keys_for(ctx, tables, stored, command.input, caller)
    if isinstance(keys, Rejected):
        return keys
    version = version_of_start(ctx, tables, command)
    if isinstance(version, Rejected):
        return version
    wanted = f"w{ctx.revision + 1}"
    name = ctx.name(command.id) if command.id else free_name(tables, ctx.namespace, wanted)
    start = Start(name, command.input, user_of(ctx))
    start.keys = keys
    start.attributes = command.attributes
    start.version = version
    start.retention_ms = command.retention_ms or DEFAULT_RETENTION_MS
    workflow = create_workflow(ctx, tables, stored, start)
    if command.parent is not None:
        workflow.kept = True
        link = link_to(tables.tasks, command.parent, is_workflow=True)
        tables.tasks.family.add(workflow.serial, link)
    return WorkflowStarted(name[1], False, workflow.serial)


def _known(
    tables: FlowTables, known: Workflow, stored: Stored | Rejected, command: StartWorkflow
) -> Rejected | WorkflowStarted:
    """Return the workflow that an id belongs to, or say what differs from what was asked for."""
    name = tables.stored(known).definition.name
    same = command.definition in {name, known.digest}
    if not same and isinstance(stored, Stored):
        same = stored.definition.name == name
    if not same:
        return workflow_conflict(known, "definition")
    if known.input != command.input:
        return workflow_conflict(known, "input")
    if known.attributes != command.attributes:
        return workflow_conflict(known, "attributes")
    return WorkflowStarted(known.name[1], True, known.serial)


def check_tasks(ctx: Context, tables: FlowTables, stored: Stored) -> Rejected | None:
    """Return why the tasks of a definition cannot be made, as far as that is known now."""
    specs = [node.does for node in graph_of(stored).nodes if isinstance(node.does, TaskSpec)]
    for spec in (*specs, *stored.definition.cleanup.handlers()):
        if spec.needs is not None:
            refused = unknown_limit(tables.tasks.scheduling, ctx.namespace, spec.needs)
            if refused is not None:
                return refused
    return check_room(ctx, tables.tasks, 1, len(stored.source))


def signal_workflow(
    ctx: Context, tables: FlowTables, command: SignalWorkflow
) -> Rejected | WorkflowSignalled:
    """Put a signal in the mailbox of a workflow that may still complete; a paused one takes it,
    too."""
    found = workflow_here(ctx, tables, command.id)
    if isinstance(found, Rejected):
        return found
    if found.mailbox is not None and command.signal_id in found.mailbox.by_id:
        return WorkflowSignalled(True, ctx.revision)
    if found.state not in GOES_ON:
        return workflow_ended(found)
    limit = ctx.limits.max_workflow_signals
    if found.signals >= limit:
        return limit_exceeded("signals_of_one_workflow", limit)
    workflow = tables.workflows.edit(found.serial)
    signal = Signal(command.name, command.signal_id, command.value, ctx.wall_ms)
    deliver(ctx, tables, workflow, signal, user_of(ctx))
    return WorkflowSignalled(False, ctx.revision)


def control_workflow(
    ctx: Context, tables: FlowTables, command: ControlWorkflow
) -> Rejected | WorkflowChanged:
    """Pause, resume or cancel a workflow. What holds already is done; a workflow that has ended, or
    is about to, refuses a pause."""
    found = workflow_here(ctx, tables, command.id)
    if isinstance(found, Rejected):
        return found
    workflow, by = tables.workflows.edit(found.serial), By(user_of(ctx))
    complete(ctx, tables, workflow)
    if command.control == WorkflowControl.CANCEL and blocks_key(workflow):
        release_key(ctx, tables, workflow)
    elif command.control == WorkflowControl.CANCEL:
        if workflow.state in TERMINAL and workflow.state is not WorkflowState.CANCELLED:
            return workflow_ended(workflow)
        grace_ms, why = command.grace_ms or DEFAULT_GRACE_MS, (int(Why.ASKED), command.reason)
        stop(ctx, tables, workflow, WorkflowState.CANCELLED, why, grace_ms, by)
    elif workflow.state not in GOES_ON:
        return workflow_ended(workflow)
    elif command.control == WorkflowControl.PAUSE and workflow.state is WorkflowState.RUNNING:
        pause(ctx, tables, workflow, by, command.reason)
    elif command.control == WorkflowControl.RESUME and workflow.state is WorkflowState.PAUSED:
        resume(ctx, tables, workflow, by, command.reason)
    follow(ctx, tables)
    return WorkflowChanged(int(workflow.state), workflow.mod_revision)


def workflow_due(ctx: Context, tables: FlowTables, serial: int) -> None:
    """The time of a workflow has come: its deadline, the end of a grace, or of its retention."""
    workflow = tables.workflows.edit(serial)
    if workflow.state in TERMINAL:
        begin_to_forget(ctx, tables, workflow)
    elif workflow.state in GOES_ON:
        why = (int(Why.TIMEOUT), "")
        stop(ctx, tables, workflow, WorkflowState.TIMED_OUT, why, DEFAULT_GRACE_MS)
    else:
        revoke(ctx, tables, workflow)
