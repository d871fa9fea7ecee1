"""Declared task types: their messages and the core's records."""

from __future__ import annotations

from typing import Final

from coord.core.base.limits import LIMITS
from coord.core.tasks.computed import CONCURRENCY
from coord.core.tasks.declared.commands import DeclareTaskTypes, TypesDeclared
from coord.core.tasks.declared.records import (
    TYPES_LEVEL,
    ArgumentOption,
    ArgumentStep,
    Binding,
    Parameter,
    PayloadReading,
    TaskType,
    scalars_of,
)
from coord.node.codec.row import Counted, Kind, row_of
from coord.node.codec.scheduling import needs_message
from coord.node.codec.tasks.specs import spec_in
from coord.pb import task_spec_pb2
from coord.pb import task_type_pb2 as pb


class TaskTypeKind(Kind):
    """The command about task types."""

    DECLARE_TASK_TYPES = 177


def _declare(m: pb.DeclareTaskTypesRequest) -> DeclareTaskTypes:
    return DeclareTaskTypes(m.queue, m.version, m.fingerprint, tuple(map(_type_in, m.types)))


def _type_in(m: pb.TaskType) -> TaskType:
    parameters = [Parameter(p.name, p.required, p.keyword_only, p.list_depth) for p in m.parameters]
    options = [_option_in(one, bool(m.options.debounce_ms)) for one in m.from_arguments]
    binding = Binding(tuple(parameters), tuple(options))
    texts = m.rate_limit, m.description, m.payload_schema, m.result_schema
    return TaskType(m.name, spec_in(m.options), binding, tuple(m.aliases), *texts, m.unlisted)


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
        reply=TypesDeclared,
        level=TYPES_LEVEL,
        counted=(Counted("types", LIMITS.max_batch_items),),
    ),
)
