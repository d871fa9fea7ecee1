"""The signals to a workflow: an ordered mailbox.

A signal stays there until a node takes it, whichever comes first. Each node that waits takes its
signals all at once, and the node that stands first in the graph is the first to take. So no signal
is lost because it came too early, and none is taken twice. A signal with a known id is a repeat.

A wait in a child workflow also takes the signals of the workflows around it, unless one of these
has a wait of its own for that name which has not ended."""

from __future__ import annotations

from collections import deque

from coord.core.base.context import Context
from coord.core.workflows.definitions import OnTimeout, Wait
from coord.core.workflows.guarding import around
from coord.core.workflows.history import note
from coord.core.workflows.jobs import JobKind
from coord.core.workflows.records import (
    EventKind,
    Facts,
    FlowNode,
    Job,
    Mailbox,
    Signal,
    Why,
    Workflow,
)
from coord.core.workflows.sizes import results_size, signal_size
from coord.core.workflows.states import NodeState
from coord.core.workflows.tables import FlowTables
from coord.core.workflows.transitions import end_node, has_ended, wait_until


def mailbox_of(workflow: Workflow) -> Mailbox:
    """Return the mailbox of a workflow; makes it if there is none."""
    if workflow.mailbox is None:
        workflow.mailbox = Mailbox()
    return workflow.mailbox


def deliver(
    ctx: Context, tables: FlowTables, workflow: Workflow, signal: Signal, actor: str
) -> bool:
    """Put a signal in the mailbox, and let a node that waits for it take it. Return False if the
    signal has come before. `workflow` comes from `edit`."""
    box = mailbox_of(workflow)
    if signal.id in box.by_id:
        return False
    workflow.signals += 1
    tables.signals.insert((workflow.serial, workflow.signals), signal)
    tables.size += signal_size(signal)
    index_signal(box, workflow.signals, signal)
    note(ctx, tables, workflow, EventKind.SIGNALLED, actor=actor, detail=signal.name)
    for place in sorted(box.waits):
        if take_signals(ctx, tables, workflow, place, tables.nodes.edit((workflow.serial, place))):
            return True
    if workflow.began_at_level_8 and workflow.open:
        tables.jobs.append(Job(JobKind.OFFER, workflow.serial))
    return True


def let_waits_take(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Let the open waits of a child workflow take what has arrived in the workflows around it."""
    if workflow.mailbox is not None and workflow.parent[0]:
        for place in sorted(workflow.mailbox.waits):
            take_signals(ctx, tables, workflow, place, tables.nodes.edit((workflow.serial, place)))
            ctx.steps_left -= 1


def has_signals_above(tables: FlowTables, workflow: Workflow) -> bool:
    """Return whether a workflow, or one around it, has an unread signal."""
    return any(one.mailbox is not None and one.mailbox.unread for one in around(tables, workflow))


def index_signal(box: Mailbox, number: int, signal: Signal) -> None:
    """Derive the mailbox from the row of a signal."""
    box.by_id[signal.id] = number
    if not signal.taken:
        box.unread.setdefault(signal.name, deque()).append(number)


def begin_wait(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, wait: Wait
) -> None:
    """Open a node that waits for signals, or for a time."""
    if wait.signals:
        mailbox_of(workflow).waits.add(place)
        if take_signals(ctx, tables, workflow, place, node):
            return
    if wait.timeout_ms:
        wait_until(ctx, workflow, place, node, ctx.now_ms + wait.timeout_ms)


def take_signals(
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
        _take(tables, -serial, number) for serial, number in (found if wait.all else [min(found)])
    ]
    _set_facts(node, taken[0][0], timed_out=False)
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


def _take(tables: FlowTables, serial: int, number: int) -> tuple[str, bytes]:
    """Take a signal; its name and its id stay. Return its name and its value."""
    box, signal = mailbox_of(tables.workflows[serial]), tables.signals.edit((serial, number))
    value, signal.value, signal.taken = signal.value, b"", True
    tables.size -= len(value)
    box.unread[signal.name].popleft()
    if not box.unread[signal.name]:
        del box.unread[signal.name]
    return signal.name, value


def _set_facts(node: FlowNode, signal: str, *, timed_out: bool) -> None:
    facts: Facts = (("signal", signal), ("timed_out", timed_out))
    node.facts = facts


def _end_wait(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    node: FlowNode,
    results: tuple[bytes, ...],
) -> None:
    node.results = results
    tables.size += results_size(results)
    end_node(ctx, tables, workflow, place, NodeState.DONE)


def time_out_wait(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, wait: Wait
) -> None:
    """The time of a wait is over. One that waits for nothing else is done."""
    _set_facts(node, "", timed_out=True)
    if wait.signals and wait.on_timeout != OnTimeout.GO_ON:
        end_node(ctx, tables, workflow, place, NodeState.FAILED, (int(Why.TIMEOUT), ""))
    else:
        _end_wait(ctx, tables, workflow, place, node, (b"",))
