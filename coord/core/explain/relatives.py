"""Queries about the parent and the children of a task. Only those that the caller may read are
named, and the work is bounded however many children there are."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from coord.common.records import NamedTuple
from coord.core.auth.grants import Grants
from coord.core.base.access import Thing, Verb
from coord.core.children.state import ChildTables
from coord.core.explain.blockers import sees
from coord.core.scheduling.blockers import LIMIT, Blocker, obstructions
from coord.core.scheduling.queries import moment
from coord.core.state import State
from coord.core.tasks.attempts.reservations import gates_for, held_limits, key_for
from coord.core.tasks.records import Task, task_id_of
from coord.core.tasks.states import CLAIMED, READY
from coord.core.tasks.transitions import keeps_key
from coord.core.workflows.state.records import TERMINAL

HELD_BY_PARENT: Final = "HELD_BY_PARENT"
_MAX_SHOWN: Final = 20
_MAX_SEEN: Final = 1_000
_MAX_ANCESTORS: Final = 16


class ChildInfo(NamedTuple):
    """A child as coord.v1.Child shows it."""

    id: str
    is_workflow: bool
    state: str
    finished: bool
    cleanup: bool = False


class Relatives(NamedTuple):
    """As coord.v1.Relatives shows them. `children` are some of the newest, the unfinished first."""

    parent_task_id: str = ""
    child_count: int = 0
    children: tuple[ChildInfo, ...] = ()


def relatives_of(state: State, serial: int, caller: Grants | None = None) -> Relatives:
    """Return the parent and the children of a task or workflow."""
    tables: ChildTables = state.parts["children"]
    link, parent_id = tables.family.links.get(serial), ""
    if link is not None:
        parent = state.tasks.get(link.parent)
        if parent is None or sees(caller, parent.queue):
            parent_id = task_id_of(link.parent)
    serials = tables.family.children.get(serial)
    if serials is None:
        return Relatives(parent_id)
    newest = islice(serials.between(None, None, (True, True), True), _MAX_SEEN)
    seen = [one for child in newest if (one := _child(tables, child, caller)) is not None]
    seen.reverse()
    seen.sort(key=lambda one: (not one.cleanup or one.state != "dead", one.finished))
    return Relatives(parent_id, len(serials), tuple(seen[:_MAX_SHOWN]))


def _child(tables: ChildTables, serial: int, caller: Grants | None) -> ChildInfo | None:
    task = tables.tasks.tasks.get(serial)
    if task is not None:
        is_cleanup = tables.family.is_cleanup(serial)
        shown = ChildInfo(task.task_id, False, task.state.name.lower(), task.finished, is_cleanup)
        return shown if sees(caller, task.queue) else None
    workflow = tables.flows.workflows[serial]
    definition = (workflow.name[0], tables.flows.stored(workflow).definition.name)
    if caller is not None and not caller.may(Verb.READ, Thing.WORKFLOW, definition):
        return None
    state = workflow.state
    return ChildInfo(workflow.name[1], True, state.name.lower(), state in TERMINAL)


def held_by_ancestors(
    state: State, task: Task, now_ms: int, caller: Grants | None = None
) -> list[Blocker]:
    """Return the concurrency key and the limits that a ready task cannot get while its parent, or a
    task above that, holds them. If that task waits for it, neither can finish."""
    needs = task.needs
    if needs is None or task.state is not READY:
        return []
    scheduling, found = state.task_tables.scheduling, []
    key = "" if state.queues[task.queue].ready.key_has_room(needs) else needs.concurrency_key
    full = []
    if needs.demands is not None:
        keys = [gate.key.name for gate in gates_for(scheduling, task)]
        blocking = obstructions(
            scheduling, task.queue[0], needs.demands, moment(state, now_ms), keys
        )
        full = [one for one in blocking if one.obstacle.kind == LIMIT]
    for depth, above in enumerate(islice(_ancestors(state, task), _MAX_ANCESTORS)):
        who = "its ancestor" if depth else "its parent"
        who += f" {above.task_id}" if sees(caller, above.queue) else ""
        if key and _holds_key(above, task, key):
            by_key = _blocker(task, "concurrency", "concurrency key", key, who)
            found.append(by_key._replace(holder=above.task_id if sees(caller, above.queue) else ""))
        held = [name for name, _ in held_limits(above)] if above.state is CLAIMED else []
        for one in full:
            name = one.limit.name
            if name in held and one.key in (None, key_for(scheduling, name, above)):
                found.append(_blocker(task, LIMIT, "limit", name[1], who))
    return found


def _ancestors(state: State, task: Task) -> Iterator[Task]:
    tables = state.task_tables
    while True:
        link = tables.family.links.get(
            task.serial if task.flow is None else tables.flows.outermost(task)
        )
        parent = None if link is None else state.tasks.get(link.parent)
        if parent is None:
            return
        yield parent
        task = parent


def _holds_key(holder: Task, task: Task, key: str) -> bool:
    needs = holder.needs
    same = holder.queue == task.queue and needs is not None and needs.concurrency_key == key
    return same and (holder.state is CLAIMED or keeps_key(holder))


def _blocker(task: Task, kind: str, what: str, name: str, who: str) -> Blocker:
    why = f"{who} holds the {what} {name!r} that it needs"
    when = f"{who} releases it: wait with ctx.call, or give the child a different {what}"
    return Blocker(kind, name, HELD_BY_PARENT, why, when, task.since_ms)
