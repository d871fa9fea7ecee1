"""Consumers: whose runs take up the history's budget, and who loses runs when it is full. Pure.

A consumer is a *path* of up to three hashes: a namespace, a queue or a workflow definition in it,
and a tenant of that. Each record has its path as a search term, so it travels with copies."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from functools import lru_cache
from typing import Final

from coord.core.history.state import term
from coord.core.state import State
from coord.core.tasks.labels import TENANT_LABEL
from coord.core.tasks.records import Task
from coord.core.workflows.state.tables import flow_tables
from coord.node.history.records import TASK, WORKFLOW

PREFIX: Final = "0fz"
"""Starts the term of a path. It sorts among the hashed terms, and none of them starts with it."""

PART: Final = 10
"""The length of one hash in a path."""

UNKNOWN: Final = "0" * PART
"""The path of the stored records that name no consumer."""

_MAX_DEPTH: Final = 100
_SMALL: Final = 16  # a consumer with less than this fraction of the history is never singled out
_SIMILAR: Final = 0.75


def tenant_of(task: Task) -> str:
    """Return the fairness key of a task, or else its label `tenant`."""
    if task.needs is not None and task.needs.fairness_key:
        return task.needs.fairness_key
    return dict(task.labels).get(TENANT_LABEL, "") if task.labels else ""


def term_of_task(state: State, task: Task) -> str:
    """Return the term for the consumer of a task."""
    own = _term(*task.queue, TASK, tenant_of(task))
    if task.flow is None and not state.task_tables.family.links.size:
        return own
    return term_of_run(state, task.serial) or own


def term_of_run(state: State, serial: int) -> str:
    """Return the term for the consumer of a task or a workflow, or "" if it has been purged.

    A run counts toward its topmost ancestor. So a family is evicted in the order of its records,
    and an erasure that follows links finds no child whose parent was evicted from under it."""
    flows, links, found = flow_tables(state), state.task_tables.family.links, ""
    for _ in range(_MAX_DEPTH):
        if (task := state.tasks.get(serial)) is not None:
            found = _term(*task.queue, TASK, tenant_of(task))
            around = 0 if task.flow is None else task.flow.workflow
        elif (workflow := flows.workflows.get(serial)) is not None:
            name, around = flows.stored(workflow).definition.name, workflow.parent[0]
            tenant = workflow.fairness_key or dict(workflow.attributes).get(TENANT_LABEL, "")
            found = _term(workflow.name[0], name, WORKFLOW, str(tenant))
        else:
            break
        link = links.get(serial)
        serial = around if around in flows.workflows else 0 if link is None else link.parent
    return found


@lru_cache(4_096)
def _term(namespace: str, name: str, kind: str, tenant: str) -> str:
    parts = term(namespace), term(namespace, kind, name), term(namespace, kind, name, tenant)
    return PREFIX + "".join([part[:PART] for part in parts])


def largest(sizes: Mapping[str, int]) -> tuple[str, ...]:
    """Return the paths that lose their oldest runs next, given the bytes by path. Those of similar
    size go together, and so do small ones, because each eviction may rewrite a segment."""
    return tuple(_largest_in("", sizes, sum(sizes.values()) // _SMALL))


def _largest_in(parent: str, sizes: Mapping[str, int], least: int) -> list[str]:
    inside = {path: size for path, size in sizes.items() if path.startswith(parent)}
    children = Counter[str]()
    for path, size in inside.items():
        if path != parent:
            children[path[: len(parent) + PART]] += size
    most = max(children.values(), default=0)
    if most <= least:
        return [parent]
    similar = [child for child, size in children.items() if size >= _SIMILAR * most]
    return [path for child in similar for path in _largest_in(child, inside, least)]
