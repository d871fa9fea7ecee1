"""Pauses a schedule that its application no longer declares, and resumes it after a rollback.

A schedule from a decorator is *adopted* by each application whose workers list it in their catalog
of task types. It is paused when no connected worker lists it, and one of those applications has
workers. Two applications may have the same name, so these workers must also have the schedule's
task, or half of the other tasks that the application had. Where versions have shares,
`coord.core.deployments.promotion` decides instead."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.schedules.changes import begin_change, end_change, end_retirement, pause
from coord.core.schedules.records import Declarer, Schedule
from coord.core.schedules.state import ScheduleTables
from coord.core.tasks.declared.records import Catalog

_REASON: Final = "its application's workers no longer declare it"
_NO_VERSION: Final = "unversioned"
_MAX_APPLICATIONS: Final = 4  # of one schedule
_MAX_ADOPTED: Final = 2_000  # by one application, because one command examines them
_MAX_SIBLINGS: Final = 8
_MAX_BUILDS: Final = 4  # of one application in one queue that are compared with a schedule

_Builds = dict[str, dict[str, list[Catalog]]]
"""The catalogs with workers, by queue and application."""


def follow_catalog(tables: ScheduleTables, ctx: Context, catalog: Catalog) -> None:
    """React to a catalog that has got its first worker, or has lost its last."""
    namespace = catalog.key[0]
    names: Iterable[Name] = [(namespace, name) for name in sorted(catalog.schedules)]
    if catalog.workers:
        for name in names:
            _adopt(ctx, tables, name, catalog)
        names = sorted(tables.adopted.get((namespace, catalog.application), ()))
    builds: _Builds = {}
    for name in names:
        schedule = tables.schedules.get(name)
        if schedule is not None and schedule.pause is None:
            successor = _successor(tables, schedule, builds)
            if successor is not None:
                _retire(ctx, tables, schedule, successor)


def adopt_stored(ctx: Context, tables: ScheduleTables, name: Name, queues: Iterable[str]) -> None:
    """Let workers adopt a schedule that was stored after they had connected."""
    for queue in queues:
        for catalog in reversed(tables.tasks.declared.ranked.get((name[0], queue), ())):
            if catalog.workers and name[1] in catalog.schedules:
                _adopt(ctx, tables, name, catalog)


def is_undeclared(tables: ScheduleTables, schedule: Schedule) -> bool:
    """Return whether the connected workers of a schedule's application no longer declare it."""
    return _successor(tables, schedule, {}) is not None


def _adopt(ctx: Context, tables: ScheduleTables, name: Name, catalog: Catalog) -> None:
    found = tables.schedules.get(name)
    if found is None or found.declarer is None or catalog.key[1] not in found.declarer.queues:
        return
    if _has_shares(tables, catalog):
        return
    declarer, application = found.declarer, catalog.application
    adopted = tables.adopted.get((name[0], application), ())
    if application and (name in adopted or len(adopted) < _MAX_ADOPTED):
        applications, task = declarer.applications, _task_of(found)
        if application not in applications:
            applications = (*applications, application)[-_MAX_APPLICATIONS:]
        others = [one.name for one in catalog.types[: _MAX_SIBLINGS + 1] if one.name != task]
        siblings = tuple(others[:_MAX_SIBLINGS])
        declarer = declarer._replace(applications=applications, siblings=siblings)
    is_back = declarer.retired_ms > 0 and found.retired_by is not None
    if is_back or declarer != found.declarer:
        schedule = begin_change(tables, found)
        schedule.declarer = declarer
        if is_back:
            end_retirement(ctx, schedule, "")
        end_change(ctx, tables, schedule)


def _successor(tables: ScheduleTables, schedule: Schedule, builds: _Builds) -> Catalog | None:
    """Return the catalog which shows that a schedule is no longer declared, if there is one."""
    declarer, namespace = schedule.declarer, schedule.name[0]
    if declarer is None or tables.tasks.scheduling.mentions.queues(schedule.name):
        return None
    for queue in declarer.queues:
        if queue not in builds:
            builds[queue] = _builds_in(tables, (namespace, queue))
        for application in declarer.applications:
            for catalog in builds[queue].get(application, ())[:_MAX_BUILDS]:
                if _has_tasks_of(catalog, schedule, declarer):
                    return catalog
    return None


def _builds_in(tables: ScheduleTables, queue: Name) -> dict[str, list[Catalog]]:
    found: dict[str, list[Catalog]] = {}
    for catalog in tables.tasks.declared.ranked.get(queue, ()):
        if catalog.workers and not _has_shares(tables, catalog):
            found.setdefault(catalog.application, []).append(catalog)
    return found


def _has_shares(tables: ScheduleTables, catalog: Catalog) -> bool:
    return bool(catalog.version and tables.tasks.scheduling.versions.routed.get(catalog.key[0]))


def _has_tasks_of(catalog: Catalog, schedule: Schedule, declarer: Declarer) -> bool:
    kept = sum([name in catalog.by_name for name in declarer.siblings])
    return _task_of(schedule) in catalog.by_name or 0 < len(declarer.siblings) <= 2 * kept


def _task_of(schedule: Schedule) -> str | None:
    """Return the type of a schedule's task, or None for a workflow."""
    task: str | None = dict(schedule.target.options).get("type")
    return task


def _retire(ctx: Context, tables: ScheduleTables, found: Schedule, successor: Catalog) -> None:
    schedule = begin_change(tables, found)
    assert schedule.declarer is not None
    pause(ctx, schedule, _REASON, successor.version or _NO_VERSION)
    schedule.declarer = schedule.declarer._replace(retired_ms=max(ctx.wall_ms, 1))
    end_change(ctx, tables, schedule)
