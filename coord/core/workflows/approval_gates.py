"""The commands of operators must not get around an approval that names roles.

Completing or skipping a node, upgrading a workflow and forking it can all run the nodes behind an
approval without its answer. Each is therefore allowed only to a caller who could have given that
answer alone. Such an approval, or a node whose child workflow contains one, is a *gate* for every
other caller."""

from __future__ import annotations

from collections.abc import Container, Sequence
from typing import Final

from coord.core.base.context import Caller
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.state import State
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.approvals import requesters_of
from coord.core.workflows.commands import ControlNode, ForkWorkflow, NodeControl, UpgradeWorkflow
from coord.core.workflows.conditions import facts_in
from coord.core.workflows.definitions import Approval, Child, Condition, Edge, Node, digests_of
from coord.core.workflows.forking import downstream
from coord.core.workflows.graph import SUCCESS, is_partial, names_needed
from coord.core.workflows.lookup import find_definition, find_workflow
from coord.core.workflows.records import FlowNode, Workflow
from coord.core.workflows.refusals import bypasses_approval
from coord.core.workflows.states import GOES_ON, NOT_ENDED, NodeState
from coord.core.workflows.tables import FlowTables, graph_of

MAX_EXAMINED: Final = 100_000
"""Nodes and edges that one check examines, in a workflow and the definitions of its children."""

_Found = tuple[str, Approval]
_Bits = dict[str | Condition, int]


class _Gates:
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


def _gates_of(state: State, caller: Caller, namespace: str, workflow_id: str) -> _Gates | None:
    tables: FlowTables = state.parts["workflows"]
    workflow = find_workflow(tables, namespace, workflow_id)
    return None if workflow is None else _Gates(tables, workflow, caller)


def check_control(
    state: State, caller: Caller, namespace: str, command: ControlNode
) -> Rejected | None:
    """Refuse to complete or skip a gate, or a node behind one if more nodes follow it."""
    gates = _gates_of(state, caller, namespace, command.id)
    if gates is None or command.control == NodeControl.RETRY or gates.workflow.state not in GOES_ON:
        return None
    place = gates.graph.places.get(command.node)
    if place is None:
        return None
    found, does = gates.ended_with(place), gates.graph.nodes[place].does
    signed = dict(command.facts).get("decided_by", caller.user)
    if isinstance(does, Approval) and does.roles and signed != caller.user:
        found = (command.node, does)
    is_blocked = gates.row(place).state is NodeState.BLOCKED
    if found is None and is_blocked and gates.graph.successors[place]:
        found = gates.before(place)
    return gates.refusal(found)


def check_upgrade(
    state: State, caller: Caller, namespace: str, command: UpgradeWorkflow
) -> Rejected | None:
    """Refuse a definition that weakens a gate which has not approved yet."""
    gates = _gates_of(state, caller, namespace, command.id)
    if gates is None or gates.workflow.state not in GOES_ON:
        return None
    stored = find_definition(gates.tables, namespace, command.definition)
    if stored is None or stored.digest == gates.workflow.digest:
        return None
    declared, places = gates.tables.stored(gates.workflow).definition.nodes, gates.graph.places
    settled = {node.name for node in declared if gates.is_approved(places[node.name])}
    return gates.refusal(gates.weakened_by(stored.digest, settled))


def check_fork(
    state: State, caller: Caller, namespace: str, command: ForkWorkflow
) -> Rejected | None:
    """Refuse a fork whose definition weakens a gate, or that would reuse the answer of a gate for
    another input."""
    gates = _gates_of(state, caller, namespace, command.id)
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
