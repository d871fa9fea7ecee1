"""Nodes that wait for a signal, a timer or an approval, and the mailbox of signals.

A signal stays in the mailbox until a node takes it. A node takes all its signals in one step, and
nodes take them in the order of the graph. So no signal is lost because it came too early, and none
is taken twice. A signal with a known id is a duplicate.

A wait in a child workflow also takes the signals of the workflows around it, unless one of these
has an unfinished wait of its own for that name."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import REQUEST_IDS_LEVEL
from coord.core.base.values import Value, size_of
from coord.core.tasks.sparing import is_spared
from coord.core.workflows.definitions.model import Approval, OnTimeout, Wait
from coord.core.workflows.lifecycle.transitions import By, end_node, wait_until
from coord.core.workflows.state.history import note
from coord.core.workflows.state.holding import add_signal, drop_values, set_results
from coord.core.workflows.state.records import (
    EventKind,
    FlowNode,
    Job,
    JobKind,
    NodeState,
    Signal,
    Why,
    Workflow,
    has_ended,
    index_signal,
    mailbox_of,
)
from coord.core.workflows.state.tables import FlowTables, around

_APPROVED: Final = {OnTimeout.APPROVE: True, OnTimeout.REJECT: False}


def deliver(
    ctx: Context, tables: FlowTables, workflow: Workflow, signal: Signal, actor: str
) -> bool:
    """Put a signal in the mailbox, and let a node that waits for it take it. Return False if the
    signal has come before. `workflow` comes from `edit`."""
    box = mailbox_of(workflow)
    if signal.id in box.by_id:
        return False
    add_signal(ctx, tables, workflow, signal)
    index_signal(box, workflow.signals, signal)
    note(ctx, tables, workflow, EventKind.SIGNALLED, actor=actor, detail=signal.name)
    for place in sorted(box.waits):
        if _take_signals(ctx, tables, workflow, place, tables.nodes.edit((workflow.serial, place))):
            return True
    if workflow.began_at_level_8 and workflow.open:
        tables.jobs.append(Job(JobKind.OFFER, workflow.serial))
    return True


def let_waits_take(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Let the open waits of a child workflow take what has arrived in the workflows around it."""
    if workflow.mailbox is not None and workflow.parent[0]:
        for place in sorted(workflow.mailbox.waits):
            _take_signals(ctx, tables, workflow, place, tables.nodes.edit((workflow.serial, place)))
            ctx.steps_left -= 1


def has_signals_above(tables: FlowTables, workflow: Workflow) -> bool:
    """Return whether a workflow, or one around it, has an unread signal."""
    return any(one.mailbox is not None and one.mailbox.unread for one in around(tables, workflow))


def begin_wait(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, wait: Wait
) -> None:
    """Open a node that waits for signals, or for a time."""
    if wait.signals:
        mailbox_of(workflow).waits.add(place)
        if _take_signals(ctx, tables, workflow, place, node):
            return
    if wait.timeout_ms:
        wait_until(ctx, workflow, place, node, ctx.now_ms + wait.timeout_ms)


def _take_signals(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode
) -> bool:
    """Let a node take the signals for which it waits: the oldest one, or one of each name. Return
    whether they were there, and the node is done."""
    wait = tables.graph(workflow).nodes[place].does
    assert isinstance(wait, Wait)
    found = [one for name in wait.signals if (one := _oldest(tables, workflow, name))]
    if not found or (wait.all and len(found) < len(wait.signals)):
        return False
    taken = [
        _take(ctx, tables, -serial, number)
        for serial, number in (found if wait.all else [min(found)])
    ]
    node.facts = (("signal", taken[0][0]), ("timed_out", False))
    _end_wait(ctx, tables, workflow, place, node, tuple([value for _, value in taken]))
    return True


def _oldest(tables: FlowTables, workflow: Workflow, name: str) -> tuple[int, int] | None:
    """Return the signal with this name that a wait may take: the negated serial of the workflow
    that has it, so that the innermost sorts first, and its number."""
    chain = list(around(tables, workflow)) if workflow.began_at_level_8 else [workflow]
    for depth, one in enumerate(chain):
        if one.mailbox is not None and name in one.mailbox.unread:
            if any(_waits_for(tables, outer, name) for outer in chain[1 : depth + 1]):
                return None
            return -one.serial, one.mailbox.unread[name][0]
    return None


def _waits_for(tables: FlowTables, workflow: Workflow, name: str) -> bool:
    """Return whether a workflow has a wait for this name that has not ended."""
    return any(
        isinstance(spec.does, Wait)
        and name in spec.does.signals
        and not has_ended(tables.nodes.get((workflow.serial, place)))
        for place, spec in enumerate(tables.graph(workflow).nodes)
    )


def _take(ctx: Context, tables: FlowTables, serial: int, number: int) -> tuple[str, Value]:
    """Take a signal; its name and its id stay. Return its name and its value."""
    box, signal = mailbox_of(tables.workflows[serial]), tables.signals.edit((serial, number))
    value, signal.value, signal.taken = signal.value, b"", True
    tables.size -= size_of(value)
    drop_values(ctx, tables.workflows[serial], [value])
    box.unread[signal.name].popleft()
    if not box.unread[signal.name]:
        del box.unread[signal.name]
    return signal.name, value


def _end_wait(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    node: FlowNode,
    results: tuple[Value, ...],
) -> None:
    set_results(ctx, tables, workflow, node, results)
    end_node(ctx, tables, workflow, place, NodeState.DONE)


def time_out_wait(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, wait: Wait
) -> None:
    """The time of a wait is over. One that waits for nothing else is done."""
    node.facts = (("signal", ""), ("timed_out", True))
    if wait.signals and wait.on_timeout != OnTimeout.GO_ON:
        end_node(ctx, tables, workflow, place, NodeState.FAILED, (int(Why.TIMEOUT), ""))
    else:
        _end_wait(ctx, tables, workflow, place, node, (b"",))


def begin_approval(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, does: Approval
) -> None:
    """Make the request of an approval that has just opened. After a retry, this is a new request:
    an upgrade may have changed what it asks, so the decisions on the last one no longer count."""
    tables.index_question(workflow, place)
    if ctx.level >= REQUEST_IDS_LEVEL:
        if node.request_id and not is_spared(ctx, tables.tasks, workflow.serial):
            node.is_repeated, node.decisions = True, ()
        node.request_id = ctx.revision
    if does.timeout_ms:
        wait_until(ctx, workflow, place, node, ctx.now_ms + does.timeout_ms)


def end_approval(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    node: FlowNode,
    approved: bool,
    user: str,
    answer: bytes,
) -> None:
    """End an approval with the deciding answer."""
    node.facts = (("approved", approved), ("decided_by", user))
    set_results(ctx, tables, workflow, node, (answer,))
    end_node(ctx, tables, workflow, place, NodeState.DONE, by=By(user))


def time_out_approval(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, does: Approval
) -> None:
    """Nobody has decided in time: the default answer holds, or the node has failed."""
    if does.on_timeout == OnTimeout.FAIL:
        end_node(ctx, tables, workflow, place, NodeState.FAILED, (int(Why.TIMEOUT), ""))
    else:
        approved = _APPROVED[OnTimeout(does.on_timeout)]
        end_approval(ctx, tables, workflow, place, node, approved, "", b"")
