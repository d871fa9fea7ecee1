"""Storing and deleting definitions.

Storing one requires the right to submit to the queues of its tasks, to use their limits and to
start its child workflows. After that, the right to start workflows of this name is enough."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import field
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.authors import author_in
from coord.core.base.bounds import check_bytes, validate_name
from coord.core.base.context import Context
from coord.core.base.levels import DELETED_DEFINITIONS_LEVEL, GATING_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.base.request import Done
from coord.core.domain import CommandSpec, always, under_way
from coord.core.state import State
from coord.core.tasks.commands.shared import limits_in
from coord.core.workflows import legacy
from coord.core.workflows.data.declared import (
    check_author,
    limits_declared_for,
)
from coord.core.workflows.definitions.decisions import check_decisions
from coord.core.workflows.definitions.model import Definition, digests_of, queues_of
from coord.core.workflows.definitions.validation import check_definition
from coord.core.workflows.errors import definition_not_found
from coord.core.workflows.evaluation.commits import limits_used_by
from coord.core.workflows.lifecycle.instances import drop_if_unused, need_children
from coord.core.workflows.operations.common import NODE_US, SERVICE, span_of_definition
from coord.core.workflows.state.records import Stored
from coord.core.workflows.state.tables import FlowTables, find_definition, graphs_in, stored_size


@dataclass(slots=True)
class PutDefinition:
    """`source`: the canonical bytes of the definition, of which `digest` is the SHA-256.
    `before_level` returns both as computed by a build that predates the given feature level.
    `is_spared`: a spared run stores it (see `coord.core.tasks.sparing`)."""

    definition: Definition = field(hash=False)  # `digest` stands for it
    source: bytes = field(hash=False)
    digest: str
    before_level: Callable[[int], tuple[bytes, str]] | None = field(
        default=None, compare=False, repr=False, hash=False
    )
    is_spared: bool = field(default=False, hash=False)


class DefinitionPut(NamedTuple):
    digest: str
    version: int
    revision: int


def _name(command: PutDefinition) -> str:
    return command.definition.name


def _stored(state: State, namespace: str, command: PutDefinition) -> Iterable[Span]:
    return (only(command.definition.name),)


def _started(state: State, namespace: str, command: PutDefinition) -> Iterable[Span]:
    inner = sorted(digests_of(command.definition.nodes))
    return [span_of_definition(state, namespace, digest) for digest in inner]


def _queues(state: State, namespace: str, command: PutDefinition) -> Iterable[Span]:
    of_handlers = {spec.queue for spec in command.definition.cleanup.handlers()}
    return [only(queue) for queue in sorted(queues_of(command.definition.nodes) | of_handlers)]


def _limits(state: State, namespace: str, command: PutDefinition) -> Iterable[Span]:
    handlers = command.definition.cleanup.handlers()
    of_handlers = {name for spec in handlers for name in limits_in(spec.needs)}
    nodes = command.definition.nodes
    declared = limits_declared_for(state.task_tables, namespace, nodes, handlers)
    return [only(name) for name in limits_used_by(nodes) | of_handlers | declared]


def _validate_put(command: PutDefinition, level: int) -> Rejected | None:
    limit = LIMITS.max_definition_bytes
    return check_bytes("definition", command.source, limit) or check_definition(command.definition)


def _put_cost(state: State, namespace: str, command: PutDefinition) -> int:
    return len(command.definition.nodes) * NODE_US


def _put(ctx: Context, tables: FlowTables, command: PutDefinition) -> Rejected | DefinitionPut:
    """Store a definition under its digest, as the newest version of its name. Doing that again
    changes nothing. Workflows that it starts must be there before it."""
    key, name = (ctx.namespace, command.digest), ctx.name(command.definition.name)
    stored = tables.definitions.get(key)
    if stored is not None and not stored.deleted:
        _take_over_if_blocked(ctx, tables, stored)
        return DefinitionPut(stored.digest, stored.version, stored.create_revision)
    for digest in sorted(digests_of(command.definition.nodes)):
        if find_definition(tables, ctx.namespace, digest) is None:
            return definition_not_found(digest)
    if ctx.level >= GATING_LEVEL and not command.is_spared:
        graphs = graphs_in(tables, ctx.namespace)
        if refused := check_decisions("nodes", command.definition.nodes, graphs):
            return refused
    # Deleted definitions do not count, because failed runs keep them for weeks.
    counts_deleted = ctx.level < DELETED_DEFINITIONS_LEVEL and stored is None
    limit = ctx.limits.max_definitions
    count = len(tables.definitions) if counts_deleted else tables.live_definitions
    if count >= limit and not ctx.has_reserve("definitions"):
        return limit_exceeded("definitions", limit)
    tables.live_definitions += 1
    digests = tables.versions.get(name, [])
    version = tables.definitions[ctx.namespace, digests[-1]].version + 1 if digests else 1
    if stored is not None:
        stored = tables.definitions.edit(key)
        stored.deleted, stored.version = False, version
        stored.create_revision, stored.create_wall_ms = ctx.next_revision(), ctx.wall_ms
    else:
        revision, source = ctx.next_revision(), command.source
        stored = Stored(*key, version, source, command.definition, revision, ctx.wall_ms)
        tables.definitions.insert(key, stored)
        tables.tally.add_definition(name)
        tables.size += stored_size(stored)
        need_children(tables, stored, 1)
    stored.author = author_in(ctx)
    tables.versions[name] = [*digests, command.digest]
    return DefinitionPut(stored.digest, version, stored.create_revision)


def _take_over_if_blocked(ctx: Context, tables: FlowTables, stored: Stored) -> None:
    """Make the caller the author, if the present one may not use a newly declared limit."""
    if stored.author in (None, author_in(ctx)):
        return
    nodes, handlers = stored.definition.nodes, stored.definition.cleanup.handlers()
    if check_author(ctx, stored, limits_declared_for(tables.tasks, ctx.namespace, nodes, handlers)):
        tables.definitions.edit((ctx.namespace, stored.digest)).author = author_in(ctx)
        ctx.next_revision()


PUT_DEFINITION: Final = CommandSpec(
    PutDefinition,
    _put,
    access=Access(
        f"{SERVICE}/PutDefinition",
        (
            Need(Verb.SUBMIT, Thing.WORKFLOW, _stored),
            Need(Verb.START, Thing.WORKFLOW, _started),
            Need(Verb.SUBMIT, Thing.QUEUE, _queues),
            Need(Verb.USE, Thing.LIMIT, _limits),
        ),
        _name,
    ),
    validate=_validate_put,
    cost=_put_cost,
    grows=always,
    continues=under_way,
    legacy_digest=legacy.DEFINITION_DIGEST,
    trims=legacy.PUT_TRIMS,
)


@dataclass(slots=True)
class DeleteDefinition:
    """Delete a definition by its digest."""

    digest: str


def _digest(command: DeleteDefinition) -> str:
    return command.digest


def _deleted(state: State, namespace: str, command: DeleteDefinition) -> Iterable[Span]:
    return (span_of_definition(state, namespace, command.digest),)


def _validate_delete(command: DeleteDefinition, level: int) -> Rejected | None:
    return validate_name("digest", command.digest)


def _delete(ctx: Context, tables: FlowTables, command: DeleteDefinition) -> Rejected | Done:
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
    tables.live_definitions -= 1
    drop_if_unused(tables, stored)
    return Done(ctx.next_revision())


DELETE_DEFINITION: Final = CommandSpec(
    DeleteDefinition,
    _delete,
    access=Access(
        f"{SERVICE}/DeleteDefinition", (Need(Verb.MANAGE, Thing.WORKFLOW, _deleted),), _digest
    ),
    validate=_validate_delete,
    legacy_digest=legacy.DEFINITION_DIGEST,
)

COMMANDS: Final[tuple[CommandSpec, ...]] = (PUT_DEFINITION, DELETE_DEFINITION)
