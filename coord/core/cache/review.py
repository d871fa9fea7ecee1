"""The search of an ending task's journal and children for a reason not to share its result.

The journal covers all attempts and workers of any release. Only a worker sees which attributes of
the context a handler reads, so it reports them in an entry."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.common.journal_keys import CONTEXT_READ, FETCH, RESTART_KEY
from coord.core.base.context import Context
from coord.core.base.levels import CACHE_SCOPES_LEVEL, CACHE_SHARING_LEVEL
from coord.core.journal.state import Entry, EntryState
from coord.core.tasks.boards import BOARD_CALL
from coord.core.tasks.cache.sharing import Unshared, dependents, unshare
from coord.core.tasks.family import child_in_signal
from coord.core.tasks.records import Task
from coord.core.tasks.states import CANCELLED
from coord.core.workflows.definitions.model import Approval, Node, Wait, digests_of
from coord.core.workflows.state.records import TERMINAL, Workflow
from coord.core.workflows.state.tables import FlowTables

_MAX_CHILDREN: Final = 10_000
_MAX_DEFINITIONS: Final = 100
_MAX_NAME_CHARS: Final = 32


def review(flows: FlowTables, ctx: Context, task: Task) -> None:
    """Record a reason, if there is one, in the cached tasks that depend on this one."""
    if ctx.level >= CACHE_SHARING_LEVEL and dependents(flows.tasks, task):
        reason = _in_journal(ctx, flows, task)
        if reason in ("", Unshared.PER_BAGGAGE):
            reason = _in_children(flows, task) or reason
        unshare(ctx, flows.tasks, task, reason)


def _in_journal(ctx: Context, flows: FlowTables, task: Task) -> str:
    journal, found = flows.journals.journals.get(task.serial), ""
    for number in range(0 if journal is None else journal.last):
        reason = _in_entry(flows.journals.entries[task.serial, number + 1])
        if reason == Unshared.BAGGAGE and ctx.level >= CACHE_SCOPES_LEVEL:
            found = Unshared.PER_BAGGAGE
        elif reason:
            return reason
    return found


def _in_entry(entry: Entry) -> str:
    key = entry.key
    if entry.state not in (EntryState.STEP, EntryState.WAITED):
        return ""
    if key == RESTART_KEY:  # what happened before it is unknown
        return Unshared.RESTART
    if key.startswith(BOARD_CALL):
        return Unshared.BOARD
    if key.startswith(CONTEXT_READ):
        return key[len(CONTEXT_READ) :][:_MAX_NAME_CHARS]
    if entry.signal:
        return "" if child_in_signal(entry.signal) else Unshared.SIGNAL
    is_command = bool(entry.detail) and not entry.is_discarded
    return Unshared.MESSAGES if is_command or key.endswith(FETCH) else ""


def _in_children(flows: FlowTables, task: Task) -> str:
    """Child tasks that have finished have passed on their own reasons."""
    family = flows.tasks.family
    children = family.children.get(task.serial)
    if children is None or task.state is CANCELLED:
        return ""
    seen: set[str] = set()
    for serial in islice(children, _MAX_CHILDREN):
        child, workflow = flows.tasks.tasks.get(serial), flows.workflows.get(serial)
        if not family.links[serial].called or (child is not None and not child.finished):
            return Unshared.CHILD
        if workflow is not None and workflow.state not in TERMINAL:
            return Unshared.CHILD
        if workflow is not None and _takes_signals(flows, workflow, seen):
            return Unshared.SIGNAL
    return ""


def _takes_signals(flows: FlowTables, workflow: Workflow, seen: set[str]) -> bool:
    """Return whether a workflow, or one nested in it, may have waited for outside input."""
    graphs: list[tuple[Node, ...]] = [tuple(flows.graph(workflow).nodes)]
    while graphs:
        nodes = graphs.pop()
        for does in [node.does for node in nodes]:
            if isinstance(does, Approval) or (isinstance(does, Wait) and does.signals):
                return True
        for digest in sorted(digests_of(nodes) - seen):
            seen.add(digest)
            stored = flows.definitions.get((workflow.name[0], digest))
            if stored is None or len(seen) > _MAX_DEFINITIONS:
                return True
            graphs.append(stored.definition.nodes)
    return False
