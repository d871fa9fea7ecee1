"""Deciding an approval, and the gates that keep other commands from bypassing one.

One rejection is enough; approval needs the quorum. Each user decides once: the same decision again
changes nothing, and a different one is refused. The user who started the workflow may decide only
if the node allows it. An approval ends DONE either way, with the facts `approved` and `decided_by`.
Its result is the last answer. A retry opens an approval again as a new request, and a decision must
then name the ID of that request. Since the node says who may decide, the handler checks access.

Completing or skipping a node, upgrading a workflow and forking it can all run the nodes after an
approval without its answer. If the approval names roles, each is therefore allowed only to a caller
who could have given that answer alone. For every other caller, such an approval is a *gate*, and so
is a node whose child workflow contains one."""

from __future__ import annotations

from collections.abc import Container, Sequence
from typing import Final

from coord.common.records import dataclass
from coord.core.base.access import Access, Thing, Verb
from coord.core.base.bounds import MAX_TOKEN, check_bytes, check_range, validate_name
from coord.core.base.context import Caller, Context
from coord.core.base.levels import EARLY_DECISIONS_LEVEL, HIDDEN_NODES_LEVEL, REQUEST_IDS_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected, denied, limit_exceeded
from coord.core.domain import CommandSpec, Trim, always
from coord.core.state import State
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows import legacy
from coord.core.workflows.definitions.graph import SUCCESS, is_partial, names_needed
from coord.core.workflows.definitions.model import (
    Approval,
    Child,
    Condition,
    Edge,
    Node,
    digests_of,
    facts_in,
)
from coord.core.workflows.errors import (
    already_decided,
    bypasses_approval,
    needs_request_id,
    node_not_open,
    other_request,
    others_decide,
    too_early_to_decide,
    workflow_ended,
    workflow_not_found,
)
from coord.core.workflows.evaluation.waits import end_approval
from coord.core.workflows.operations.common import (
    SERVICE,
    NodeChanged,
    node_subject,
    place_here,
    settle_node,
    workflow_here,
)
from coord.core.workflows.state.history import note
from coord.core.workflows.state.records import (
    GOES_ON,
    NOT_ENDED,
    EventKind,
    FlowNode,
    NodeState,
    Workflow,
)
from coord.core.workflows.state.tables import FlowTables, find_workflow, flow_tables


@dataclass(slots=True)
class Decide:
    """Answer an approval. `by`: who does, for people; with rules in force it is the user."""

    id: str
    node: str
    approve: bool
    answer: bytes = b""
    by: str = ""
    request_id: int = 0


def _without_request_id(command: Decide) -> None:
    command.request_id = 0


def _validate(command: Decide, level: int) -> Rejected | None:
    return (
        validate_name("id", command.id)
        or validate_name("node", command.node)
        or check_bytes("answer", command.answer, LIMITS.max_payload_bytes)
        or validate_name("by", command.by, empty_allowed=True)
        or check_range("request_id", command.request_id, 0, MAX_TOKEN)
    )


def _decide(ctx: Context, tables: FlowTables, command: Decide) -> Rejected | NodeChanged:
    """Count a decision. The node stays open until enough have approved, or one has rejected."""
    workflow = workflow_here(ctx, tables, command.id)
    if isinstance(workflow, Rejected):
        return workflow
    if ctx.level >= HIDDEN_NODES_LEVEL and _is_hidden(ctx.caller, tables, workflow, command.node):
        return workflow_not_found(command.id)
    place = place_here(tables, workflow, command.node)
    if isinstance(place, Rejected):
        return place
    does = tables.graph(workflow).nodes[place].does
    user = command.by if ctx.caller is None else ctx.caller.user
    refused = None
    if ctx.caller is not None and isinstance(does, Approval):
        refused = _check_caller(ctx.caller, tables, workflow, command.node, does)
    if refused is not None:
        return refused
    node = tables.nodes.get((workflow.serial, place)) or FlowNode()
    if command.request_id not in (0, node.request_id):
        return other_request(workflow, command.node, command.request_id)
    before = dict(node.decisions).get(user)
    if before is command.approve:
        return NodeChanged(int(node.state), node.mod_revision)
    refused = _check_open(ctx, workflow, node, command.node, does)
    if refused is not None:
        return refused
    if node.is_repeated and not command.request_id:
        return needs_request_id(workflow, command.node, node.request_id)
    if before is not None:
        return already_decided(workflow, command.node, user)
    assert isinstance(does, Approval)
    if user and user in requesters_of(workflow) and not does.starter_may_decide:
        return others_decide(workflow, command.node, user)
    workflow = tables.workflows.edit(workflow.serial)
    return _count(ctx, tables, workflow, place, does, user, command)


def requesters_of(workflow: Workflow) -> tuple[str, ...]:
    """Return the users who count as the starter of a workflow in its approvals. For a fork, these
    are the one who started the first run, and those who have changed it in a fork since."""
    return workflow.requesters or (workflow.started_by,)


def _is_hidden(caller: Caller | None, tables: FlowTables, workflow: Workflow, node: str) -> bool:
    """Return whether a caller may not read a workflow, and names none of its approvals."""
    name = (workflow.name[0], tables.stored(workflow).definition.name)
    if caller is None or caller.may(Verb.READ, Thing.WORKFLOW, name):
        return False
    return _approval(tables, workflow, node) is None


def _approval(tables: FlowTables, workflow: Workflow, node: str) -> Approval | None:
    graph = tables.graph(workflow)
    place = graph.places.get(node)
    does = None if place is None else graph.nodes[place].does
    return does if isinstance(does, Approval) else None


def _check_caller(
    caller: Caller, tables: FlowTables, workflow: Workflow, node: str, does: Approval
) -> Rejected | None:
    """Whoever has a role of the node may decide or, if it names none, whoever may start the
    workflow. To those who may not even read it, it does not exist."""
    namespace, name = workflow.name[0], tables.stored(workflow).definition.name
    if does.roles:
        may = any(caller.has_role(role, namespace) for role in does.roles)
    else:
        may = caller.may(Verb.SUBMIT, Thing.WORKFLOW, (namespace, name))
    if may:
        return None
    if not caller.may(Verb.READ, Thing.WORKFLOW, (namespace, name)):
        return workflow_not_found(workflow.name[1])
    if does.roles:
        return others_decide(workflow, node, caller.user, does.roles)
    return denied(caller.user, Verb.SUBMIT, Thing.WORKFLOW, namespace)


def answer_schema(
    tables: FlowTables, namespace: str, command: Decide, caller: Caller | None
) -> bytes | Rejected:
    """Return the JSON Schema that the answer must match; empty if there is none. Refuses a caller
    who may not decide, so that it learns nothing."""
    workflow = find_workflow(tables, namespace, command.id)
    if workflow is None:
        return b""
    does = _approval(tables, workflow, command.node)
    if does is None:
        return b""
    if caller is None:
        return does.answer_schema
    return _check_caller(caller, tables, workflow, command.node, does) or does.answer_schema


def _check_open(
    ctx: Context, workflow: Workflow, node: FlowNode, name: str, does: object
) -> Rejected | None:
    if workflow.state not in GOES_ON:
        return workflow_ended(workflow)
    if (
        isinstance(does, Approval)
        and node.state is NodeState.BLOCKED
        and ctx.level >= EARLY_DECISIONS_LEVEL
    ):
        return too_early_to_decide(workflow, name)
    if not isinstance(does, Approval) or node.state is not NodeState.OPEN:
        return node_not_open(workflow, name, node.state.name, "approval")
    return None


def _count(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    does: Approval,
    user: str,
    command: Decide,
) -> NodeChanged:
    node = tables.nodes.edit((workflow.serial, place))
    node.decisions = (*node.decisions, (user, command.approve))
    said = "approved" if command.approve else "rejected"
    note(ctx, tables, workflow, EventKind.DECIDED, place, user, detail=said)
    node.mod_revision = ctx.revision
    if not command.approve or len(node.decisions) >= (does.quorum or 1):
        end_approval(ctx, tables, workflow, place, node, command.approve, user, command.answer)
    return NodeChanged(int(node.state), node.mod_revision)


DECIDE: Final = CommandSpec(
    Decide,
    _decide,
    access=Access(f"{SERVICE}/Decide", (), node_subject, audited=always),
    validate=_validate,
    settle=settle_node,
    legacy_digest=legacy.decide_digest,
    trims=(Trim(REQUEST_IDS_LEVEL, _without_request_id),),
)

MAX_EXAMINED: Final = 100_000
"""Nodes and edges that one check examines, in a workflow and the definitions of its children."""

_Found = tuple[str, Approval]
_Bits = dict[str | Condition, int]


class Gates:
    """The gates of one workflow for one caller."""

    def __init__(self, tables: FlowTables, workflow: Workflow, caller: Caller) -> None:
        self.tables = tables
        self.workflow = workflow
        self.graph = tables.graph(workflow)
        self.left = MAX_EXAMINED
        self._caller = caller
        self._namespace = workflow.name[0]
        self._within: dict[str, _Found | None] = {}

    def refusal(self, found: _Found | None) -> Rejected | None:
        """Return the refusal for the gate that a check has found, or for one that was cut short."""
        if found is not None:
            return bypasses_approval(self.workflow, found[0], self._caller.user, found[1].roles)
        if self.left < 0:
            return limit_exceeded("nodes_examined_for_approvals", MAX_EXAMINED)
        return None

    def row(self, place: int) -> FlowNode:
        return self.tables.nodes.get((self.workflow.serial, place)) or FlowNode()

    def is_approved(self, place: int) -> bool:
        """Return whether a node is an approval that was granted, or a child that has completed."""
        row = self.row(place)
        return row.state is NodeState.DONE and ("approved", False) not in row.facts

    def gate_in(self, node: Node) -> _Found | None:
        """Return the approval that makes a node a gate, if it is one."""
        does = node.does
        if isinstance(does, Approval):
            return (node.name, does) if does.roles and not self._decides_alone(does) else None
        if not isinstance(does, Child):
            return None
        if does.digest not in self._within:
            self._within[does.digest] = self._first_gate(does.digest)
        return self._within[does.digest]

    def _decides_alone(self, approval: Approval) -> bool:
        caller = self._caller
        if caller.user in requesters_of(self.workflow) and not approval.starter_may_decide:
            return False
        has_role = any(caller.has_role(role, self._namespace) for role in approval.roles)
        return has_role and approval.quorum <= 1

    def _first_gate(self, digest: str) -> _Found | None:
        seen, waiting = {digest}, [digest]
        while waiting and self.left >= 0:
            nodes = self._nodes_of(waiting.pop())
            for node in nodes:
                if isinstance(node.does, Approval) and (found := self.gate_in(node)) is not None:
                    return found
            inner = sorted(digests_of(nodes) - seen)
            seen.update(inner)
            waiting += inner
        return None

    def _nodes_of(self, digest: str) -> tuple[Node, ...]:
        stored = self.tables.definitions.get((self._namespace, digest))
        nodes = () if stored is None else stored.definition.nodes
        self.left -= sum([1 + len(node.after) for node in nodes])
        return nodes

    def _all_work(self, digest: str, nodes: Sequence[Node]) -> list[Node]:
        """Return the nodes of a definition, and its compensations and handlers as further nodes."""
        stored = self.tables.definitions.get((self._namespace, digest))
        handlers = [] if stored is None else stored.definition.cleanup.handlers()
        compensations = [
            Node(f"{node.name} compensation", node.compensate, (Edge(node.name),))
            for node in nodes
            if node.compensate is not None
        ]
        return [*nodes, *compensations, *[Node("a handler", spec) for spec in handlers]]

    def ended_with(self, place: int) -> _Found | None:
        """Return a gate that ends with a node: the node itself, or one that its task has added."""
        waiting = [place]
        while waiting and self.left >= 0:
            at = waiting.pop()
            added = self.graph.children.get(at, [])
            self.left -= 1 + len(added)
            if self.row(at).state in NOT_ENDED:
                found = self.gate_in(self.graph.nodes[at])
                if found is not None:
                    return found
                waiting += added
        return None

    def before(self, place: int) -> _Found | None:
        """Return a gate that a blocked node still waits for, or that has rejected it."""
        graph, seen, waiting = self.graph, {place}, [place]
        while waiting and self.left >= 0:
            at = waiting.pop()
            earlier = [graph.places[edge.node] for edge in graph.nodes[at].after]
            earlier += graph.needs.get(at, [])
            self.left -= 1 + len(earlier)
            for one in sorted(set(earlier) - seen):
                seen.add(one)
                state, found = self.row(one).state, self.ended_with(one)
                if state is not NodeState.SKIPPED and not self.is_approved(one):
                    found = found or self.gate_in(graph.nodes[one])
                if found is not None:
                    return found
                if state is not NodeState.DONE:
                    waiting.append(one)
        return None

    def weakened_by(self, digest: str, settled: Container[str]) -> _Found | None:
        """Return a gate that another definition removes, changes or leads around. The nodes in
        `settled` no longer guard anything."""
        first = (self.workflow.digest, digest)
        seen, waiting = {first}, [first]
        while waiting and self.left >= 0:
            pair = waiting.pop()
            old, new = self._nodes_of(pair[0]), self._nodes_of(pair[1])
            gates = self.among([one for one in old if pair != first or one.name not in settled])
            by_name = {node.name: node for node in new}
            for node in [one for one in old if one.name in gates]:
                other = by_name.get(node.name)
                if other is None or _terms(other) != _terms(node):
                    return gates[node.name]
                if isinstance(node.does, Child) and isinstance(other.does, Child):
                    inner = (node.does.digest, other.does.digest)
                    if inner not in seen and inner[0] != inner[1]:
                        seen.add(inner)
                        waiting.append(inner)
            name = _bypassed(
                self._all_work(pair[0], old), self._all_work(pair[1], new), list(gates)
            )
            if name is not None:
                return gates[name]
        return None

    def among(self, nodes: Sequence[Node]) -> dict[str, _Found]:
        """Return the gates among some nodes, by name."""
        found = [(node.name, self.gate_in(node)) for node in nodes]
        return {name: gate for name, gate in found if gate is not None}


def gates_of(state: State, caller: Caller, namespace: str, workflow_id: str) -> Gates | None:
    tables = flow_tables(state)
    workflow = find_workflow(tables, namespace, workflow_id)
    return None if workflow is None else Gates(tables, workflow, caller)


def _terms(node: Node) -> tuple[object, ...]:
    """Return what must stay the same in a gate. The wording of its question may change."""
    if isinstance(node.does, Approval):
        return node.does._replace(question="", answer_schema=b""), node.when
    return isinstance(node.does, Child), node.when, node.map


def _bypassed(old: Sequence[Node], new: Sequence[Node], gates: list[str]) -> str | None:
    """Return a gate behind which some work is in the old nodes, but not in the new ones. Work is
    recognized by the name of its node, or by its queue and type."""
    if not gates:
        return None
    bits: _Bits = {name: 1 << at for at, name in enumerate(gates)}
    owners = list(gates)
    for node in old:
        if node.when is not None and node.when not in bits:
            asked = [fact.node for fact in facts_in(node.when) if fact.node in bits]
            if asked:
                bits[node.when] = 1 << len(owners)
                owners.append(asked[0])
    was, now = _behind(old, bits, len(gates)), _behind(new, bits, len(gates))
    by_work: dict[tuple[str, str], int] = {}
    for node in old:
        if (work := _work_of(node)) is not None:
            by_work[work] = by_work.get(work, -1) & was[node.name]
    for node in new:
        work = _work_of(node)
        needed = was.get(node.name, 0) | (0 if work is None else by_work.get(work, 0))
        if lost := needed & ~now[node.name]:
            return owners[lost.bit_length() - 1]
    return None


def _behind(nodes: Sequence[Node], bits: _Bits, gate_count: int) -> dict[str, int]:
    """Return, for each node, the bits of the gates that must end before it opens, and those of the
    conditions on their answers that must hold. A condition holds along edges of success only."""
    found: dict[str, int] = {}
    gates = (1 << gate_count) - 1
    for node in nodes:
        mask = -1 if is_partial(node) else 0
        for name, on in node.after:
            earlier = found.get(name, 0) & (-1 if on == SUCCESS else gates)
            mask = mask & earlier if is_partial(node) else mask | earlier
        for name in names_needed(node):
            mask |= found.get(name, 0) & gates
        if node.when is not None:
            mask |= bits.get(node.when, 0)
        found[node.name] = mask | bits.get(node.name, 0)
    return found


def _work_of(node: Node) -> tuple[str, str] | None:
    if isinstance(node.does, TaskSpec):
        return node.does.queue, node.does.type
    return ("", node.does.digest) if isinstance(node.does, Child) else None


COMMANDS: Final[tuple[CommandSpec, ...]] = (DECIDE,)
