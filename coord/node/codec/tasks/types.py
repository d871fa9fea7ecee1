"""Declared task types: their messages and the core's records."""

from __future__ import annotations

from typing import Final

from coord.core.base.levels import TYPES_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.scheduling.limits.origins import budget_numbers, rate_numbers
from coord.core.tasks.computed import CONCURRENCY
from coord.core.tasks.declared.commands import DeclareTaskTypes, TypesDeclared
from coord.core.tasks.declared.conflicts import conflicts_in
from coord.core.tasks.declared.records import (
    ArgumentOption,
    ArgumentStep,
    Binding,
    Parameter,
    PayloadReading,
    TaskType,
    scalars_of,
)
from coord.node.codec.lookup import Lookup
from coord.node.codec.row import Counted, Kind, row_of
from coord.node.codec.scheduling import needs_message
from coord.node.codec.tasks.specs import spec_in
from coord.pb import task_spec_pb2
from coord.pb import task_type_pb2 as pb


class TaskTypeKind(Kind):
    """The command about task types."""

    DECLARE_TASK_TYPES = 177


def _declare(m: pb.DeclareTaskTypesRequest) -> DeclareTaskTypes:
    types = tuple(map(_type_in, m.types))
    limits = [(name, rate_numbers(r.count, r.period_ms, r.burst)) for name, r in m.rates.items()]
    for name, b in m.budgets.items():
        numbers = budget_numbers(b.amount, b.period_ms, b.monthly, b.time_zone, b.hard, b.checked)
        limits.append((name, numbers))
    listed = m.application, tuple(m.schedules), tuple(sorted(limits))
    return DeclareTaskTypes(m.queue, m.version, m.fingerprint, types, m.code, m.exclusive, *listed)


def _declared(
    command: DeclareTaskTypes, reply: TypesDeclared, lookup: Lookup
) -> pb.DeclareTaskTypesResponse:
    state = lookup.state
    catalogs = state.task_tables.declared.ranked.get((lookup.namespace, command.queue), [])
    conflicts, recheck_ms = conflicts_in(catalogs, state.now_ms)
    return pb.DeclareTaskTypesResponse(
        declared=reply.declared,
        earlier_task_ids=reply.earlier_task_ids,
        known=command.fingerprint in [one.key[2].partition("/")[0] for one in catalogs],
        conflicts=[pb.TaskTypeConflict(name=at, definitions=conflicts[at]) for at in conflicts],
        recheck_ms=recheck_ms,
    )


def _type_in(m: pb.TaskType) -> TaskType:
    parameters = [Parameter(p.name, p.required, p.keyword_only, p.list_depth) for p in m.parameters]
    options = [_option_in(one, bool(m.options.debounce_ms)) for one in m.from_arguments]
    binding = Binding(tuple(parameters), tuple(options))
    texts = m.rate_limit, m.description, m.payload_schema, m.result_schema
    rest = *texts, m.unlisted, m.definition, m.source, tuple(m.computed)
    return TaskType(m.name, spec_in(m.options), binding, tuple(m.aliases), *rest)


def _option_in(m: pb.ArgumentOption, is_debounced: bool) -> ArgumentOption:
    path = [
        ArgumentStep(tuple(step.names), step.fallback if step.HasField("fallback") else None)
        for step in m.path
    ]
    spellings = tuple(sorted(m.spellings.items()))
    debounces = is_debounced and m.option == CONCURRENCY
    return ArgumentOption(m.option, tuple(path), m.is_uuid, spellings, debounces)


def reading_in(m: pb.PayloadReading) -> PayloadReading:
    """Return what the leader has added to a submit."""
    return PayloadReading(m.index, m.binding, dict(m.values))


def type_message(one: TaskType) -> pb.TaskType:
    """Return a type as it was declared."""
    spec = one.options
    needs = None if spec.needs is None else needs_message(spec.needs)
    message = pb.TaskType(
        name=one.name,
        aliases=one.aliases,
        description=one.description,
        payload_schema=one.payload_schema,
        result_schema=one.result_schema,
        options=task_spec_pb2.TaskSpec(labels=spec.labels, needs=needs, **dict(scalars_of(spec))),
        parameters=[pb.TaskParameter(**each._asdict()) for each in one.binding.parameters],
        rate_limit=one.rate_limit,
        definition=one.definition,
        computed=one.computed,
    )
    for option, path, is_uuid, spellings, _ in one.binding.options:
        steps = [pb.ArgumentStep(**step._asdict()) for step in path]
        message.from_arguments.add(
            option=option, path=steps, is_uuid=is_uuid, spellings=dict(spellings)
        )
    return message


ROWS: Final = (
    row_of(
        TaskTypeKind.DECLARE_TASK_TYPES,
        DeclareTaskTypes,
        _declare,
        _declared,
        level=TYPES_LEVEL,
        counted=(Counted("types", LIMITS.max_batch_items),),
    ),
)
