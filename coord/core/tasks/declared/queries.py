"""The listing of declared task types."""

from __future__ import annotations

from coord.common.records import NamedTuple
from coord.core.base.names import Name, end_of
from coord.core.base.paging import Step
from coord.core.state import State
from coord.core.tasks.declared.conflicts import conflicts_in
from coord.core.tasks.declared.records import TaskType

Cursor = tuple[str, str, str]
"""A queue, a type's name and a version."""


class TypeInfo(NamedTuple):
    """See coord.v1.TaskTypeInfo."""

    queue: str
    version: str
    type: TaskType
    workers: int
    current: bool
    conflicts: tuple[str, ...] = ()


def type_step(state: State, namespace: str, only_queue: str, count: int, after: Cursor) -> Step:
    """Return up to `count` types after a cursor, all from one queue."""
    declared = state.task_tables.declared
    start = (namespace, max(only_queue, after[0]))
    for queue in declared.queues.between(start, end_of(namespace), (True, False), False):
        if only_queue and queue[1] != only_queue:
            break
        names = {one.name for catalog in declared.ranked[queue] for one in catalog.types}
        found: list[TypeInfo] = []
        for name in sorted(names):
            if len(found) < count and (queue[1], name) >= after[:2]:
                found += [one for one in _versions(state, queue, name) if _cursor(one) > after]
        if found:
            conflicts = conflicts_in(declared.ranked[queue], state.now_ms).definitions
            page = [
                one._replace(conflicts=tuple(conflicts.get(one.type.name, ())))
                for one in found[:count]
            ]
            return Step(tuple(page), _cursor(page[-1]), done=False)
    return Step((), after, done=True)


def _cursor(one: TypeInfo) -> Cursor:
    return one.queue, one.type.name, one.version


def _versions(state: State, queue: Name, name: str) -> list[TypeInfo]:
    tables = state.task_tables
    catalogs = [one for one in tables.declared.ranked[queue] if name in one.by_name]
    routed = tables.scheduling.versions.routed.get(queue[0], ())
    shares = [one for one in routed if one.is_current and one.handles(queue[1], name)]
    current = shares[0].name[1] if shares else tables.declared.current_version(queue, name)
    types: dict[str, TaskType] = {}
    workers: dict[str, int] = {}
    for one in catalogs:
        types.setdefault(one.version, one.by_name[name])
        workers[one.version] = workers.get(one.version, 0) + one.workers
    return [
        TypeInfo(queue[1], version, types[version], workers[version], version == current)
        for version in sorted(types)
        if types[version].name == name  # otherwise it has become an alias
        and not types[version].unlisted
    ]
