"""Forking: a new workflow that inherits the outcomes of another one up to a node.

Outcomes are copied by the names of their nodes, so a fork may have a newer definition and outlives
its source. It never compensates what it has inherited, because those effects belong to the
source."""

from __future__ import annotations

from collections.abc import Container
from dataclasses import field, replace
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Thing, Verb
from coord.core.base.bounds import check_bytes, validate_name
from coord.core.base.context import Caller, Context
from coord.core.base.levels import BOARD_COPY_LEVEL, READERS_FAIL_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.base.traces import merged_trace, only_baggage
from coord.core.base.values import Ref, same_content, size_of
from coord.core.blobs.attaching import pass_on
from coord.core.domain import CommandSpec, always
from coord.core.scheduling.versions import AppVersion, check_app_version
from coord.core.state import State
from coord.core.tasks.queues.quota import check_room
from coord.core.tasks.sparing import spare_like
from coord.core.tasks.spec import PayloadForm, TaskSpec
from coord.core.workflows.data import legacy
from coord.core.workflows.data.lost_results import loss_of
from coord.core.workflows.data.results import (
    has_list,
    maps_returned_lists,
    result_count,
    results_of,
    source_of,
)
from coord.core.workflows.definitions.graph import NO_NODE, Graph
from coord.core.workflows.definitions.model import Child, Node, Wait
from coord.core.workflows.errors import (
    bad_fork,
    definition_renamed,
    guard_met,
    node_not_found,
    workflow_conflict,
)
from coord.core.workflows.evaluation.rerun import has_succeeded, places_to_reopen
from coord.core.workflows.lifecycle.extending import has_lasting_id
from coord.core.workflows.lifecycle.guards import guards_of, promise_tasks, tasks_over
from coord.core.workflows.lifecycle.instances import (
    Start,
    check_workflow_room,
    create_workflow,
    free_name,
    release_key,
)
from coord.core.workflows.lifecycle.keys import (
    begin_turn,
    blocks_key,
    has_computed_keys,
    is_queued,
    keys_for,
    line_name,
)
from coord.core.workflows.lifecycle.origins import (
    check_overlap,
    copy_pin,
    join_schedule,
    origin_of_nodes,
    with_inherited,
)
from coord.core.workflows.lifecycle.transitions import FAILURES
from coord.core.workflows.operations.approvals import gates_of, requesters_of
from coord.core.workflows.operations.common import (
    SERVICE,
    definition_here,
    named_workflow,
    node_subject,
    settle_workflow,
    workflow_here,
)
from coord.core.workflows.operations.redrive import declared_name, whole_graph_cost
from coord.core.workflows.operations.start import WorkflowStarted, check_tasks
from coord.core.workflows.operations.supply import check_supplied, put_at_hand
from coord.core.workflows.state.history import note, user_of
from coord.core.workflows.state.holding import (
    add_signal,
    set_items,
    set_lists,
    set_results,
    values_in,
)
from coord.core.workflows.state.records import (
    GOES_ON,
    NOT_ENDED,
    TERMINAL,
    UNDONE,
    EventKind,
    FlowNode,
    Items,
    Job,
    JobKind,
    Lists,
    Loss,
    NodeState,
    Results,
    Stored,
    Undo,
    Why,
    Workflow,
    index_signal,
    mailbox_of,
)
from coord.core.workflows.state.tables import (
    FlowTables,
    Rows,
    find_definition,
    find_workflow,
    flow_tables,
    graph_of,
    items_size,
    lists_size,
    node_within,
    results_size,
    rows_of,
    version_of,
)

_MAX_COPIED: Final = 50_000
"""Nodes, results and items that one fork reads."""
_MAX_COPIED_BYTES: Final = 67_108_864


@dataclass(slots=True)
class ForkWorkflow:
    """Start a workflow with the outcomes of `id` before `node`. Without a `new_id`, one is made.
    `input` replaces that of the node. `definition`: empty for that of the source."""

    id: str
    node: str
    new_id: str = ""
    input: bytes | None = None
    definition: str = ""
    version: AppVersion | None = None  # that has written the definition
    values: tuple[bytes, ...] = field(default=(), hash=False)  # see `read_by_fork`
    trace: str = field(default="", hash=False)


def read_by_fork(state: State, namespace: str, command: ForkWorkflow) -> list[Ref]:
    """Return the values that the leader adds to a fork: the input of its source, if the fork takes
    its keys from that."""
    tables = flow_tables(state)
    source = find_workflow(tables, namespace, command.id)
    if source is None:
        return []
    stored = find_definition(tables, namespace, command.definition) or tables.stored(source)
    values = values_in(source.parts or source.input) if has_computed_keys(stored) else []
    return list({one: None for one in values if isinstance(one, Ref)})


def _check_gates(
    state: State, caller: Caller, namespace: str, command: ForkWorkflow
) -> Rejected | None:
    """Refuse a fork whose definition weakens a gate, or that would reuse the answer of a gate for
    another input."""
    gates = gates_of(state, caller, namespace, command.id)
    if gates is None:
        return None
    own = gates.tables.stored(gates.workflow)
    stored = find_definition(gates.tables, namespace, command.definition) or own
    found = None if stored.digest == own.digest else gates.weakened_by(stored.digest, ())
    if found is None and command.input is not None:
        graph = graph_of(stored)
        later = downstream({command.node}, graph_of(own), graph)
        kept = [
            node
            for node in own.definition.nodes
            if node.name not in later and gates.is_approved(gates.graph.places[node.name])
        ]
        inherited = gates.among(kept)
        if downstream(set(inherited), graph) & later:
            found = next(iter(inherited.values()))
    return gates.refusal(found)


def _validate(command: ForkWorkflow, level: int) -> Rejected | None:
    return (
        validate_name("id", command.id)
        or validate_name("node", command.node)
        or validate_name("new_id", command.new_id, empty_allowed=True)
        or validate_name("definition", command.definition, empty_allowed=True)
        or check_app_version(command.version)
        or check_bytes("input", command.input or b"", LIMITS.max_payload_bytes)
        or check_supplied(command.values)
    )


def _fork(ctx: Context, tables: FlowTables, command: ForkWorkflow) -> Rejected | WorkflowStarted:
    """Start a fork. The same fork again under the same id returns the first one."""
    known = find_workflow(tables, ctx.namespace, command.new_id) if command.new_id else None
    if known is not None and (
        not known.extended_until_ms
        or has_lasting_id(ctx, tables, known)
        or command.new_id == command.id
    ):
        return _known(known, command)
    source = workflow_here(ctx, tables, command.id)
    if isinstance(source, Rejected):
        return source
    stored = tables.stored(source)
    wanted = definition_here(ctx, tables, command.definition) if command.definition else stored
    if isinstance(wanted, Rejected):
        return wanted
    board_bytes = tables.tasks.boards.entry_bytes(ctx.namespace, source.serial)
    refused = (
        _check_request(tables, source, wanted, command)
        or check_overlap(tables, source, ctx.level)
        or check_workflow_room(ctx, tables)
        or check_tasks(ctx, tables, wanted)
        or (check_room(ctx, tables.tasks, 0, board_bytes) if board_bytes else None)
    )
    if refused is not None:
        return refused
    graph = graph_of(wanted)
    later = downstream({command.node}, tables.graph(source), graph)
    inherited = _inherit(ctx, tables, source, graph, later)
    if isinstance(inherited, Rejected):
        return inherited
    conflict = tables.tasks.boards.check_copy(ctx, source.serial, inherited)
    if conflict is not None and ctx.level < BOARD_COPY_LEVEL:
        return bad_fork(source, conflict.why, command.node, conflict.key)
    put_at_hand(ctx, command.values)
    keys = keys_for(ctx, tables, wanted, source.parts or source.input, 0)
    if isinstance(keys, Rejected):
        return keys
    keys = keys._replace(fairness_key=keys.fairness_key or source.fairness_key)
    items = {graph.places[name]: len(one.items or ()) for name, one in inherited.items()}
    tasks = sum([tasks_over(tables, source, graph, *pair) for pair in items.items()])
    if tasks > guards_of(wanted).max_tasks:
        return guard_met("max_tasks", guards_of(wanted).max_tasks)
    version = _version(ctx, tables, source, command)
    if isinstance(version, Rejected):
        return version
    start = _start(ctx, tables, source, command)
    start.keys, start.version = keys, version
    fork = create_workflow(ctx, tables, wanted, start)
    copy_pin(tables, None if command.definition else source, fork)
    spare_like(ctx, tables.tasks, fork.serial, source.serial)
    join_schedule(ctx, tables, fork)
    _note_source(ctx, tables, source, fork, command, later)
    if conflict is not None:
        note(ctx, tables, fork, EventKind.BOARD_COPIED, detail=conflict.key)
        tables.tasks.boards.copy_current(ctx, source.serial, fork.serial)
    _copy_outcomes(ctx, tables, source, fork, inherited)
    if board_bytes and conflict is None:
        tables.tasks.boards.copy(ctx, source.serial, fork.serial, inherited)
    promise_tasks(tables, fork, tasks)
    _take_over_key(ctx, tables, source, fork)
    ctx.steps_left -= len(inherited)
    return WorkflowStarted(fork.name[1], False, fork.serial)


def _cost(state: State, namespace: str, command: ForkWorkflow) -> int:
    source = find_workflow(flow_tables(state), namespace, command.id)
    copying = 0 if source is None else state.task_tables.boards.copy_us(namespace, source.serial)
    return whole_graph_cost(state, namespace, command) + copying


FORK: Final = CommandSpec(
    ForkWorkflow,
    _fork,
    access=Access(
        f"{SERVICE}/Fork",
        (
            Need(Verb.MANAGE, Thing.WORKFLOW, named_workflow),
            Need(Verb.START, Thing.WORKFLOW, named_workflow),
        ),
        node_subject,
        rule=_check_gates,
    ),
    validate=_validate,
    settle=settle_workflow,
    cost=_cost,
    grows=always,
)


class _Inherited(NamedTuple):
    """The outcome of a node of the source, with its results."""

    node: FlowNode
    results: Results
    loss: Loss
    is_list: bool
    items: Items | None
    lists: dict[int, Lists]  # the items that each task of a map has committed


def _known(known: Workflow, command: ForkWorkflow) -> Rejected | WorkflowStarted:
    if (known.forked_from, known.forked_at) != (command.id, command.node):
        return workflow_conflict(known, "fork point")
    given = dict(known.inputs).get(command.node)
    if command.input is not None and (given is None or not same_content(given, command.input)):
        return workflow_conflict(known, "input")
    return WorkflowStarted(known.name[1], True, known.serial)


def _check_request(
    tables: FlowTables, source: Workflow, wanted: Stored, command: ForkWorkflow
) -> Rejected | None:
    name, graph = tables.stored(source).definition.name, graph_of(wanted)
    if wanted.definition.name != name:
        return definition_renamed(source, name)
    if command.node not in graph.places:
        old = tables.graph(source)
        place = old.places.get(command.node)
        if place is None and (within := node_within(tables, source, command.node)) is not None:
            return bad_fork(source, "child", command.node, _leading_to(tables, source, within[0]))
        if place is None:
            return node_not_found(source, command.node)
        if old.parents[place] == NO_NODE:
            return bad_fork(source, "removed", command.node)
        return bad_fork(source, "added", command.node, declared_name(tables, source, place))
    if command.input is not None and not _takes_input(graph.nodes[graph.places[command.node]]):
        return bad_fork(source, "input", command.node)
    if tables.graph(source).count > _MAX_COPIED:
        return limit_exceeded("nodes_and_results_of_a_fork", _MAX_COPIED)
    return None


def _leading_to(tables: FlowTables, source: Workflow, inner: Workflow) -> str:
    """Return the node of a workflow's definition through which it has started an inner one."""
    while inner.parent[0] != source.serial:
        inner = tables.workflows[inner.parent[0]]
    return declared_name(tables, source, inner.parent[1])


def _takes_input(spec: Node) -> bool:
    """Return whether one value can replace the whole input of a node. Later rounds of a loop would
    fall back to its other arguments."""
    if spec.map is not None or not isinstance(spec.does, TaskSpec | Child):
        return False
    if spec.loop is not None and spec.args is None and len(spec.input or spec.after) > 1:
        return False
    return isinstance(spec.does, Child) or spec.does.payload_form != PayloadForm.NONE


def downstream(names: set[str], *graphs: Graph) -> set[str]:
    """Return these nodes and all that depend on them in any of the graphs."""
    found, left = set(names), list(names)
    while left:
        name = left.pop()
        for graph in [one for one in graphs if name in one.places]:
            after = {graph.nodes[place].name for place, _ in graph.successors[graph.places[name]]}
            left += after - found
            found |= after
    return found


def _inherit(
    ctx: Context, tables: FlowTables, source: Workflow, graph: Graph, later: set[str]
) -> dict[str, _Inherited] | Rejected:
    """Return the outcomes that a fork keeps, by name, in the order in which their nodes ended."""
    old, rows = tables.graph(source), rows_of(tables, source)
    void = downstream(_void(tables, source, graph, rows), old, graph) | later
    unsettled = set(places_to_reopen(tables, source, rows))
    places = [
        place
        for place in old.children[NO_NODE]
        if place in rows and rows[place].state not in NOT_ENDED and place not in unsettled
        if old.nodes[place].name in graph.places and old.nodes[place].name not in void
    ]
    found, count, size = {}, len(rows), 0
    for place in sorted(places, key=lambda one: rows[one].mod_revision):
        name, items = old.nodes[place].name, _items_of(tables, source, place)
        count += result_count(tables, source, place) + len(items or ())
        if count > _MAX_COPIED:
            return limit_exceeded("nodes_and_results_of_a_fork", _MAX_COPIED)
        if _is_purged(tables, source, place):
            return bad_fork(source, "purged", name)
        results = tuple([one for _, one in results_of(tables, source, place, 0, _MAX_COPIED)])
        keys = tables.lists.keys_between((source.serial, place, 0), (source.serial, place + 1, -1))
        lists = {key[2]: tables.lists[key] for key in keys}
        size += results_size(results) + items_size(items or ())
        size += sum([lists_size(one) for one in lists.values()])
        if size > _MAX_COPIED_BYTES:
            return limit_exceeded("bytes_of_the_results_of_a_fork", _MAX_COPIED_BYTES)
        if ctx.level >= READERS_FAIL_LEVEL:
            loss = loss_of(tables, source, place)
        else:
            loss = legacy.loss_of(ctx, tables, source, place)
        is_list = has_list(tables, source, place)
        found[name] = _Inherited(rows[place], results, loss, is_list, items, lists)
    return found


def _items_of(tables: FlowTables, source: Workflow, place: int) -> Items | None:
    """Return the items of a node: its own, or those of the added node that has its result."""
    own = tables.items.get((source.serial, place))
    if own is not None or not maps_returned_lists(source) or has_list(tables, source, place):
        return own
    return tables.items.get((source.serial, source_of(tables, source, place)))


def _void(tables: FlowTables, source: Workflow, graph: Graph, rows: Rows) -> set[str]:
    """Return the nodes whose outcomes a fork must not build on: they are compensated or about to
    be, incomplete, or mean something else in the new definition."""
    old, found = tables.graph(source), set()
    is_stopping = source.goal > 0 and source.state not in TERMINAL
    is_stopping = is_stopping or source.undo_state == Undo.RUNNING
    for place, node in rows.items():
        spec = old.nodes[place]
        has_undo = spec.compensate is not None or place in (source.undoable or {})
        will_be_undone = is_stopping and has_undo and node.committed > 0
        if node.state in UNDONE or node.cut or will_be_undone:
            found.add(declared_name(tables, source, place))
        elif spec.name in graph.places:
            new = graph.places[spec.name]
            is_unhandled = node.state in FAILURES and old.handles[place] and not graph.handles[new]
            if is_unhandled or _shape(spec) != _shape(graph.nodes[new]):
                found.add(spec.name)
    return found


def _shape(spec: Node) -> tuple[type, int]:
    return type(spec.does), 0 if spec.map is None else spec.map.batch or 1


def _is_purged(tables: FlowTables, source: Workflow, place: int) -> bool:
    """Return whether a result of a node was deleted with its queue."""
    place = source_of(tables, source, place)
    node, over = tables.nodes.get((source.serial, place)), tables.graph(source).nodes[place].map
    if node is None or node.state is not NodeState.DONE or node.results is not None:
        return False
    if over is None or node.tasks is None:
        return node.task not in tables.tasks.tasks
    kept = sum([has_succeeded(tables, source, place, unit) for unit in range(len(node.tasks))])
    return kept * (over.batch or 1) < node.done


def _version(
    ctx: Context, tables: FlowTables, source: Workflow, command: ForkWorkflow
) -> Rejected | str:
    """Return the version of a fork: that of its definition's author. Without one, a new definition
    leaves the choice to the first task."""
    if command.version is None:
        return "" if command.definition else version_of(tables, source)
    declared = tables.tasks.scheduling.versions.declare(ctx, command.version, Verb.SUBMIT)
    return declared if isinstance(declared, Rejected) else command.version.name


def _start(ctx: Context, tables: FlowTables, source: Workflow, command: ForkWorkflow) -> Start:
    wanted = f"{command.id}-fork-{ctx.revision + 1}"
    if len(wanted.encode()) > ctx.limits.max_name_bytes // 2:
        wanted = f"w{ctx.revision + 1}"
    name = ctx.name(command.new_id) if command.new_id else free_name(tables, ctx.namespace, wanted)
    start = Start(name, source.input, user_of(ctx))
    start.attributes = with_inherited(
        ctx, tables, source.attributes, origin_of_nodes(ctx, tables, source)
    )
    start.retention_ms = source.retention_ms
    start.retention_given = source.retention_given
    start.parts, start.limits = source.parts, source.limits
    start.lost_inputs = source.lost_inputs
    start.trace = merged_trace(ctx.level, command.trace, only_baggage(source.trace))
    has_changes = command.input is not None or bool(command.definition)
    authors = {*requesters_of(source), *([start.by] if has_changes else [])}
    start.requesters = tuple(sorted(authors))
    return start


def _note_source(
    ctx: Context,
    tables: FlowTables,
    source: Workflow,
    fork: Workflow,
    command: ForkWorkflow,
    later: set[str],
) -> None:
    """Record where a fork comes from, and the inputs that it replaces. One from an earlier fork
    stays, unless its node now gets new results to work on."""
    graph = tables.graph(fork)
    inputs = {
        node: one
        for node, one in source.inputs
        if node == command.node or node not in later
        if node in graph.places and _takes_input(graph.nodes[graph.places[node]])
    }
    if command.input is not None:
        inputs[command.node] = command.input
    fork.forked_from, fork.forked_at = command.id, command.node
    fork.inputs = tuple(
        [(one, ctx.refs.hold(ctx.namespace, inputs[one])) for one in sorted(inputs)]
    )
    tables.size += sum([size_of(one) for one in inputs.values()])
    place = graph.places[command.node]
    note(ctx, tables, fork, EventKind.FORKED, place, fork.started_by, detail=command.id)


def _copy_outcomes(
    ctx: Context,
    tables: FlowTables,
    source: Workflow,
    fork: Workflow,
    inherited: dict[str, _Inherited],
) -> None:
    """Give a fork the inherited nodes, with their blobs and signals."""
    for name, one in inherited.items():
        _put_node(ctx, tables, fork, tables.graph(fork).places[name], one)
    pass_on(tables.tasks.blobs, source.serial, fork.serial, (fork.input, fork.parts, inherited))
    _copy_signals(ctx, tables, source, fork, inherited)


def _put_node(
    ctx: Context, tables: FlowTables, fork: Workflow, place: int, one: _Inherited
) -> None:
    graph, node, old = tables.graph(fork), tables.node_for_edit(fork, place), one.node
    node.state, node.why, node.facts = old.state, old.why, old.facts
    node.iteration, node.decisions = old.iteration, old.decisions
    node.total, node.next, node.done, node.failed = old.total, old.next, old.done, old.failed
    node.cancelled = old.cancelled
    if old.tasks is not None:
        node.tasks = [0] * len(old.tasks)
    if one.results or one.is_list or old.state is NodeState.DONE:
        results = one.results if one.results or one.is_list else (None,)
        set_results(ctx, tables, fork, node, results, one.loss)
        node.is_list = one.is_list
    set_items(ctx, tables, fork, place, one.items)
    for unit, lists in one.lists.items():
        set_lists(ctx, tables, fork, place, unit, lists)
    fork.ended += 1
    note(ctx, tables, fork, EventKind.INHERITED, place, detail=node.state.name)
    node.mod_revision, node.since_ms = ctx.revision, ctx.now_ms
    if graph.successors[place]:
        tables.jobs.append(Job(JobKind.RESOLVE, fork.serial, place))


def _copy_signals(
    ctx: Context, tables: FlowTables, source: Workflow, fork: Workflow, inherited: Container[str]
) -> None:
    """Give a fork the signals that no node of its source has taken, and the ids of those that the
    inherited waits have taken, so that a signal which is delivered again does not count twice."""
    known = _taken_by(tables, source, inherited)
    for number in range(1, source.signals + 1):
        old = tables.signals[source.serial, number]
        if old.taken and number not in known:
            continue
        signal = replace(old)
        add_signal(ctx, tables, fork, signal)
        index_signal(mailbox_of(fork), fork.signals, signal)


def _taken_by(tables: FlowTables, source: Workflow, nodes: Container[str]) -> set[int]:
    """Return the numbers of the signals that these nodes have taken. Waits take the signals of a
    name in the order in which they end."""
    graph, rows = tables.graph(source), rows_of(tables, source)
    takers: dict[str, list[str]] = {}
    for place in sorted(rows, key=lambda one: rows[one].mod_revision):
        spec, node = graph.nodes[place], rows[place]
        first = dict(node.facts).get("signal")
        if isinstance(spec.does, Wait) and first and node.why[0] != Why.OPERATOR:
            for name in spec.does.signals if spec.does.all else [str(first)]:
                takers.setdefault(name, []).append(spec.name)
    numbers: dict[str, list[int]] = {}
    for number in range(1, source.signals + 1):
        if (signal := tables.signals[source.serial, number]).taken:
            numbers.setdefault(signal.name, []).append(number)
    return {
        number
        for name, found in numbers.items()
        if len(takers.get(name, ())) <= len(found)  # otherwise some came from a parent's mailbox
        for number, taker in zip(found, takers.get(name, ()), strict=False)
        if taker in nodes
    }


def _take_over_key(ctx: Context, tables: FlowTables, source: Workflow, fork: Workflow) -> None:
    """Give a new fork the turn of a source that blocks its key, so that it runs before the newer
    workflows that the source has kept waiting. `fork` comes from `edit`."""
    if not blocks_key(source) or fork.turn is None or fork.state not in GOES_ON:
        return
    name = line_name(tables, source)
    if name != line_name(tables, fork) or source.serial not in tables.lines.get(name).holders:
        return
    if is_queued(fork):
        tables.lines.remove(name, fork.serial)
        tables.lines.add(name, fork.serial, waits=False)
        begin_turn(ctx, tables, fork)
    release_key(ctx, tables, tables.workflows.edit(source.serial))


COMMANDS: Final[tuple[CommandSpec, ...]] = (FORK,)
