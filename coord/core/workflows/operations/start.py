"""Starting a workflow."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field, replace
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb
from coord.core.base.bounds import (
    MAX_TOKEN,
    check_bytes,
    check_duration,
    check_range,
    check_utf8_size,
    invalid,
    validate_name,
)
from coord.core.base.context import Context
from coord.core.base.levels import EXTENSIONS_LEVEL, LIFECYCLE_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.traces import merged_trace
from coord.core.base.values import same_content
from coord.core.blobs.attaching import INPUT, check_upload, take_upload, use_up
from coord.core.domain import CommandSpec, always
from coord.core.scheduling.admission import unknown_limit
from coord.core.scheduling.versions import AppVersion, check_app_version
from coord.core.state import State
from coord.core.tasks.attempts.leases import settle_task
from coord.core.tasks.commands.shared import PARENT_TRIMS
from coord.core.tasks.covering import note_start
from coord.core.tasks.family import WORKFLOW_SIGNAL, Parent
from coord.core.tasks.holding import mark_active
from coord.core.tasks.lifecycle.inheriting import origin_of_child
from coord.core.tasks.lifecycle.origins import Kind, Origin
from coord.core.tasks.orphans import inherit
from coord.core.tasks.queues.quota import check_room
from coord.core.tasks.records import serial_of
from coord.core.tasks.sparing import spare_like
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows import legacy
from coord.core.workflows.definitions.validation import check_attributes
from coord.core.workflows.errors import workflow_conflict
from coord.core.workflows.lifecycle.extending import DEFAULT_RETENTION_MS, holder_of_id
from coord.core.workflows.lifecycle.instances import (
    Start,
    check_workflow_room,
    create_workflow,
    free_name,
)
from coord.core.workflows.lifecycle.keys import keys_for
from coord.core.workflows.lifecycle.origins import with_inherited
from coord.core.workflows.operations.common import (
    SERVICE,
    STEP_US,
    USUAL_STEPS,
    definition_here,
    id_subject,
    settle_workflow,
    span_of_definition,
)
from coord.core.workflows.state.history import user_of
from coord.core.workflows.state.records import Facts, Stored, Workflow
from coord.core.workflows.state.tables import (
    FlowTables,
    find_definition,
    flow_tables,
    graph_of,
)

_JSON_BYTES_A_US: Final = 40


@dataclass(slots=True)
class StartWorkflow:
    """`definition`: a digest, or a name, which means its newest version. Without an `id`, one is
    made."""

    id: str
    definition: str
    input: bytes
    attributes: Facts = ()
    retention_ms: int = 0
    parent: Parent | None = None
    version: AppVersion | None = None  # of the starter
    trace: str = field(default="", hash=False)


class WorkflowStarted(NamedTuple):
    """`existed`: the id belongs to the same workflow, which was started before."""

    id: str
    existed: bool
    revision: int


def _definition(state: State, namespace: str, command: StartWorkflow) -> Iterable[Span]:
    return (span_of_definition(state, namespace, command.definition),)


def _validate(command: StartWorkflow, level: int) -> Rejected | None:
    return (
        validate_name("id", command.id, empty_allowed=True)
        or validate_name("definition", command.definition)
        or check_bytes("input", command.input, LIMITS.max_payload_bytes)
        or check_attributes("attributes", command.attributes)
        or check_duration("retention_ms", command.retention_ms)
        or check_app_version(command.version)
        or (None if command.parent is None else _validate_parent(command.id, command.parent))
    )


def _validate_parent(workflow_id: str, parent: Parent) -> Rejected | None:
    """The id of a called workflow is a part of the name of a signal."""
    if parent.cleanup:
        return invalid("parent.cleanup", "a cleanup must be a task, which can call the workflow")
    most = LIMITS.max_name_bytes - (len(WORKFLOW_SIGNAL) if parent.called else 0)
    return (
        validate_name("task_id", parent.task_id)
        or check_range("fencing_token", parent.fencing_token, 0, MAX_TOKEN)
        or check_utf8_size("id", workflow_id, most)
    )


def _cost(state: State, namespace: str, command: StartWorkflow) -> int:
    """All nodes that come after nothing open at once, as far as the entry has room for them."""
    stored = find_definition(flow_tables(state), namespace, command.definition)
    steps = 0 if stored is None else len(graph_of(stored).roots)
    has_keys = stored is not None and stored.definition.keys is not None
    reading_us = len(command.input) // _JSON_BYTES_A_US if has_keys else 0
    return min(max(USUAL_STEPS, steps), state.limits.max_workflow_steps) * STEP_US + reading_us


def _settle(ctx: Context, tables: FlowTables, command: StartWorkflow) -> None:
    if command.parent is not None:
        settle_task(ctx, tables.tasks, serial_of(command.parent.task_id))
    settle_workflow(ctx, tables, command)


def _start(ctx: Context, tables: FlowTables, command: StartWorkflow) -> Rejected | WorkflowStarted:
    """Start a workflow, unless its id is known. The same start again returns that one: only the
    name of the definition counts, and the first digest stays."""
    parent = command.parent
    origin = Origin(Kind.SUBMIT) if parent is None else origin_of_child(ctx, tables.tasks, parent)
    if isinstance(origin, Rejected):
        return origin
    stored = definition_here(ctx, tables, command.definition)
    known = holder_of_id(ctx, tables, ctx.namespace, command.id) if command.id else None
    if known is not None:
        repeated = _known(ctx, tables, known, stored, command)
        if not isinstance(repeated, Rejected):
            use_up(ctx, tables.tasks.blobs, command.input)
        return repeated
    if isinstance(stored, Rejected):
        return stored
    refused = check_workflow_room(ctx, tables) or check_tasks(ctx, tables, stored)
    refused = refused or check_upload(ctx, tables.tasks.blobs, command.input)
    if refused is not None:
        return refused
    caller = serial_of(command.parent.task_id) if command.parent and command.parent.called else 0
    keys = keys_for(ctx, tables, stored, command.input, caller)
    if isinstance(keys, Rejected):
        return keys
    version = _version_of_start(ctx, tables, command, stored, origin.version)
    if isinstance(version, Rejected):
        return version
    wanted = f"w{ctx.revision + 1}"
    name = ctx.name(command.id) if command.id else free_name(tables, ctx.namespace, wanted)
    start = Start(name, command.input, user_of(ctx))
    start.keys = keys._replace(fairness_key=keys.fairness_key or origin.tenant)
    start.attributes = with_inherited(ctx, tables, command.attributes, origin)
    start.version = version
    start.trace = merged_trace(ctx.level, command.trace, origin.trace)
    start.retention_ms = command.retention_ms or DEFAULT_RETENTION_MS
    start.retention_given = command.retention_ms > 0 and ctx.level >= EXTENSIONS_LEVEL
    workflow = create_workflow(ctx, tables, stored, start)
    take_upload(ctx, tables.tasks.blobs, command.input, workflow.serial, INPUT)
    tables.tasks.releases.adopt_workflow(workflow.serial, origin.lineage)
    if origin.link is not None:
        workflow.kept = True
        spare_like(ctx, tables.tasks, workflow.serial, origin.link.parent)
        tables.tasks.family.add(workflow.serial, replace(origin.link, is_workflow=True))
        if origin.link.called:
            inherit(tables.tasks, workflow.serial, origin.link.parent)
        mark_active(tables.tasks, workflow.serial)
        note_start(ctx, tables.tasks, workflow.serial)
    return WorkflowStarted(name[1], False, workflow.serial)


def _known(
    ctx: Context,
    tables: FlowTables,
    known: Workflow,
    stored: Stored | Rejected,
    command: StartWorkflow,
) -> Rejected | WorkflowStarted:
    """Return the workflow that an id belongs to, or say what differs from what was asked for."""
    name = tables.stored(known).definition.name
    same = command.definition in {name, known.digest}
    if not same and isinstance(stored, Stored):
        same = stored.definition.name == name
    if not same:
        return workflow_conflict(known, "definition")
    if not same_content(known.input, command.input):
        return workflow_conflict(known, "input")
    has_inherited = ctx.level >= LIFECYCLE_LEVEL and known.serial in tables.tasks.family.links
    compared = [one for one in known.attributes if not has_inherited or one in command.attributes]
    if tuple(compared) != command.attributes:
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


def _version_of_start(
    ctx: Context, tables: FlowTables, command: StartWorkflow, stored: Stored, run: str
) -> Rejected | str:
    """Return the version of a new workflow; "" if its first task decides."""
    versions = tables.tasks.scheduling.versions
    if command.version is None:
        return run
    own = versions.declare(ctx, command.version, Verb.SUBMIT)
    if isinstance(own, Rejected):
        return own
    if command.definition == stored.digest:
        versions.note_definition(ctx, own, stored.definition.name, stored.digest)
    inherited = versions.known.get(ctx.name(run))
    if inherited is not None and inherited.overlaps(own):
        return run
    return versions.route_like(own) or command.version.name


def _continues(state: State, namespace: str, command: StartWorkflow) -> bool:
    """Return whether a running task starts a child, or the workflow exists already."""
    known = holder_of_id(state.ctx, flow_tables(state), namespace, command.id)
    return command.parent is not None or known is not None


START: Final = CommandSpec(
    StartWorkflow,
    _start,
    access=Access(f"{SERVICE}/Start", (Need(Verb.START, Thing.WORKFLOW, _definition),), id_subject),
    validate=_validate,
    settle=_settle,
    cost=_cost,
    grows=always,
    continues=_continues,
    legacy_digest=legacy.start_digest,
    trims=(*legacy.START_TRIMS, *PARENT_TRIMS),
)

COMMANDS: Final[tuple[CommandSpec, ...]] = (START,)
