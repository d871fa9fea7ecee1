"""The task types that workers declare."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from difflib import get_close_matches
from typing import Any, Final

from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.paging import Pager
from coord.client.tasks.convert import spec_from
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import CoordError
from coord.client.transport.stale import Stale
from coord.common.records import dataclass
from coord.common.task_options.table import OPTIONS
from coord.pb import common_pb2
from coord.pb import task_type_pb2 as pb

_SERVICE: Final = "/coord.v1.TaskTypes/"
DECLARE_TYPES = ClientMethod(
    _SERVICE + "Declare", pb.DeclareTaskTypesRequest, pb.DeclareTaskTypesResponse
)
LIST_TYPES = ClientMethod(
    _SERVICE + "List", pb.ListTaskTypesRequest, pb.ListTaskTypesResponse, bulky=True
)
_LOOKUP_MS: Final = 2_000
CONFLICT_REMEDY: Final = (
    'If they belong to different applications, give each its own queue with Agent(queue="...")'
)


@dataclass(frozen=True, slots=True)
class TaskType:
    """A task type as the workers of one version have declared it."""

    queue: str
    name: str
    version: str  # empty without `Agent(version=...)`
    current: bool  # most new tasks get this version's options
    workers: int  # connected ones
    aliases: tuple[str, ...]
    description: str  # the function's docstring
    options: Mapping[str, Any]  # fixed values, by the names of `TaskOptions`
    from_arguments: Mapping[str, str]  # such as {"concurrency_key": "order.account"}
    payload_schema: Mapping[str, Any] | None  # a JSON Schema; None for bytes, or if unknown
    result_schema: Mapping[str, Any] | None
    conflicts: tuple[str, ...] = ()  # its handlers, if they seem to belong to several applications


async def declare_types(
    core: ClientContext, request: pb.DeclareTaskTypesRequest
) -> pb.DeclareTaskTypesResponse:
    """Send a declaration in the client's session."""

    def build(header: common_pb2.RequestHeader) -> pb.DeclareTaskTypesRequest:
        message = pb.DeclareTaskTypesRequest(header=header)
        message.MergeFrom(request)
        return message

    return await core.write(DECLARE_TYPES, build, None)


async def list_types(
    core: ClientContext, queue: str, stale: Stale | None, timeout_ms: Duration | None
) -> list[TaskType]:
    """Read all pages of the listing."""
    request, pager = pb.ListTaskTypesRequest(queue=queue), Pager(core, timeout_ms, stale=stale)
    cursor = {"after_queue": "queue", "after_name": "type.name", "after_version": "version"}
    return await pager.collect(LIST_TYPES, request, "types", _type_from, **cursor)


def _type_from(info: pb.TaskTypeInfo) -> TaskType:
    one = info.type
    paths = {at.option: ".".join(step.names[0] for step in at.path) for at in one.from_arguments}
    spec, options = spec_from(one.options), dict[str, Any]()
    for option in OPTIONS:
        value: Any = getattr(spec, option.name, None)
        if option.name not in paths and (value or (option.zero_is_set and value == 0)):
            options[option.name] = option.words[value] if option.words else value
    if one.rate_limit:
        options["limits"] = {one.rate_limit: 1, **options.get("limits", {})}
    return TaskType(
        queue=info.queue,
        name=one.name,
        version=info.version,
        current=info.current,
        workers=info.workers,
        aliases=tuple(filter(None, one.aliases)),
        description=one.description,
        options=options,
        from_arguments=paths,
        payload_schema=_schema(one.payload_schema),
        result_schema=_schema(one.result_schema),
        conflicts=tuple(info.conflicts),
    )


def _schema(text: str) -> Mapping[str, Any] | None:
    try:
        schema = json.loads(text, parse_constant=str)
    except ValueError, RecursionError:
        return None
    return schema if isinstance(schema, dict) else None


def options_shown(one: TaskType) -> dict[str, str]:
    """Return all options of a type as text."""
    shown = {name: f'key("{path}")' for name, path in one.from_arguments.items()}
    for name, value in one.options.items():
        if isinstance(value, Mapping):
            shown |= {f"{name}.{key}": str(each) for key, each in value.items()}
        else:
            shown[name] = ", ".join(value) if isinstance(value, tuple) else str(value)
    return dict(sorted(shown.items()))


def conflict_warning(one: TaskType) -> str:
    """Return the warning about a type with `conflicts`."""
    return (
        f"task type {one.name!r} in queue {one.queue!r} has different handlers "
        f"({', '.join(one.conflicts)}), which run each other's tasks. {CONFLICT_REMEDY}"
    )


def _undeclared(types: Sequence[TaskType], queue: str, name: str) -> str:
    """Return a warning if a type or its queue looks mistyped, and otherwise "". A queue without
    declarations is not suspicious in itself, because workers need not declare."""
    queues = [one.queue for one in types if name in (one.name, *one.aliases)]
    names = list(dict.fromkeys(one.name for one in types if one.queue == queue))
    if not name or queue in queues or not (queues or names):
        return ""
    problem = f"no worker has declared task type {name!r} in queue {queue!r}"
    if queues:
        return f"{problem}; did you mean queue {get_close_matches(queue, queues, 1, 0)[0]!r}?"
    near = get_close_matches(name, names, 1)
    return f"{problem}; did you mean {near[0]!r}?" if near else problem


async def type_warnings(
    read: Callable[..., Awaitable[list[TaskType]]], submitted: Iterable[tuple[str, str]]
) -> list[str]:
    """Return warnings about pairs of a queue and a type. Their tasks are already submitted, so a
    failed lookup is not an error. `read` is `client.queues.task_types`."""
    warnings = []
    with suppress(CoordError):
        for queue, name in submitted:
            if not name:
                continue
            types = await read(queue, timeout_ms=_LOOKUP_MS)
            if not types or _undeclared(types, queue, name):
                with suppress(CoordError):  # the caller may be restricted to its own queues
                    types = await read(timeout_ms=_LOOKUP_MS)
                warnings.append(_undeclared(types, queue, name))
            shared = [one for one in types if (one.queue, one.name) == (queue, name)]
            warnings += [conflict_warning(one) for one in shared[:1] if one.conflicts]
    return [one for one in warnings if one]
