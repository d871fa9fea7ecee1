"""Resumes and forks for the model in `tests.support.flow_model`, written from
docs/reference/workflow-recovery.md."""

from __future__ import annotations

from copy import deepcopy

from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.definitions.model import Child, EdgeKind
from tests.support.flow_model import GOES_ON, TERMINAL, FlowModel, named_by
from tests.support.flow_records import Flow, ModelNode, ModelTask

FAILURES = {"FAILED", "CANCELLED"}
UNDONE = {"COMPENSATING", "COMPENSATED", "COMPENSATION_FAILED"}
NOT_ENDED = {"BLOCKED", "OPEN"}
RESUMABLE = {"FAILED", "TIMED_OUT"}


class ResumingModel(FlowModel):
    # ---- what the world does

    def redrive(self, name: str) -> bool:
        """Whether the request is accepted."""
        flow = self.flows[name]
        if flow.state in GOES_ON:
            self._retry_all(flow)
            return True
        if flow.goal not in RESUMABLE and self._root(flow).goal not in RESUMABLE:
            return True
        return self._resume(flow, None)

    def retry(self, name: str, node_name: str) -> bool:
        flow, node = self.flows[name], self.flows[name].nodes[node_name]
        if flow.state not in GOES_ON:
            return self._resume(flow, node)
        if node.child and node.state == "OPEN":
            return self._retry_all(self.flows[node.child])
        return super().retry(name, node_name)

    def fork(self, name: str, node_name: str, new_id: str) -> bool:
        source = self.flows[name]
        if source.nodes[node_name].parent:
            return False
        void = {node_name} | {_declared(source, one) for one in self._undone(source)}
        for spec in source.definition.nodes:
            if void & (named_by(spec) | dict(spec.after).keys()):
                void.add(spec.name)
        void |= {one.spec.name for one in self._to_reopen(source)}
        nodes = {spec.name: ModelNode(spec) for spec in source.definition.nodes}
        deadline_ms = source.definition.deadline_ms and self.now_ms + source.definition.deadline_ms
        fork = self.flows[new_id] = Flow(new_id, source.definition, nodes, deadline_ms)
        fork.signals = list(source.signals)
        fork.signal_ids = {signal_id for _, signal_id in source.signals}
        self.news.append((self._begin, fork))
        for old in sorted(source.nodes.values(), key=lambda one: one.ended):
            if not old.parent and old.state not in NOT_ENDED and old.spec.name not in void:
                nodes[old.spec.name] = node = deepcopy(old)
                node.told = node.late = node.has_result = False
                node.committed, node.completed, node.child, node.inherited = 0, [], "", True
                fork.signal_ids |= node.signal_ids
                self.news.append((self._tell, fork, node))
        self.settle()
        return True

    # ---- what is decided

    def _retry_all(self, flow: Flow) -> bool:
        found = False
        for name in flow.open() if flow.state in GOES_ON else ():
            found |= self.retry(flow.id, name)
        return found

    def _root(self, flow: Flow) -> Flow:
        parent = flow.parent and self.flows[flow.parent[0]]
        return self._root(parent) if parent and parent.goal else flow

    def _undone(self, flow: Flow) -> list[ModelNode]:
        is_stopping = flow.undone_for or (flow.goal and flow.state not in TERMINAL)
        found = [one for one in flow.nodes.values() if one.state in UNDONE or one.cut]
        return found + (self._to_undo(flow) if is_stopping else [])

    def _resume(self, flow: Flow, node: ModelNode | None) -> bool:
        root = self._root(flow)
        if root.state not in RESUMABLE or root.parent is not None:
            return False
        tree = self._tree(root)
        if flow.id not in [one.id for one in tree] or any(map(self._is_final, tree)):
            return False
        if node is not None and node.state != "BLOCKED" and node not in self._to_reopen(flow):
            return False
        self._reopen(root)
        self.settle()
        return True

    def _tree(self, flow: Flow) -> list[Flow]:
        """A workflow, and the children that are resumed with it."""
        children = [self.flows[one.child] for one in self._to_reopen(flow) if one.child]
        ended = [one for one in children if one.state in TERMINAL - {"COMPLETED"}]
        return [flow, *[each for one in ended for each in self._tree(one)]]

    def _is_final(self, flow: Flow) -> bool:
        reopened = self._to_reopen(flow)
        is_used_up = any(
            one.why in {"LOOP", "FACT"} and not self._is_handled(flow, one) for one in reopened
        )
        cleans_up = any(one.state in NOT_ENDED for one in flow.handlers.values())
        return is_used_up or cleans_up or bool(self._undone(flow))

    def _to_reopen(self, flow: Flow) -> list[ModelNode]:
        """Add nodes until there are no more."""
        found: list[ModelNode] = []
        while flow.goal:
            ended = [one for one in flow.nodes.values() if one.state not in NOT_ENDED | UNDONE]
            more = [one for one in ended if self._runs_again(flow, one, found)]
            if more == found:
                break
            found = more
        return found

    def _runs_again(self, flow: Flow, node: ModelNode, others: list[ModelNode]) -> bool:
        name, loop = node.spec.name, node.spec.loop
        if node.state in FAILURES:
            joins = [one for one in others if one.why == "JOIN"]
            is_cause = any((name, EdgeKind.SUCCESS) in one.spec.after for one in joins)
            return node.late or is_cause or not self._is_handled(flow, node)
        if node.why == "OPERATOR":
            return False
        if node.state == "SKIPPED" and not node.late:
            acted_on = {
                one.spec.name
                for one in others
                if not one.late and (one.state == "SKIPPED" or self._is_handled(flow, one))
            }
            before = named_by(node.spec) | dict(node.spec.after).keys()
            return bool(acted_on & ({node.parent} if node.why == "ADDER" else before))
        is_unfinished = (loop and not self._holds(flow, loop.until)) or node.failed_units()
        has_added = any(one.parent == name for one in others)
        return node.late and bool(has_added or (node.state == "DONE" and is_unfinished))

    # ---- what follows

    def _reopen(self, flow: Flow) -> None:
        reopened = self._to_reopen(flow)
        flow.state, flow.goal, flow.handlers, flow.undoing = "RUNNING", "", {}, None
        flow.deadline_ms = flow.definition.deadline_ms and self.now_ms + flow.definition.deadline_ms
        for node in reopened:
            is_work = isinstance(node.spec.does, TaskSpec | Child)
            if is_work and node.opened and not node.inherited:
                node.state, node.goal, node.why = "OPEN", "", ""
            else:
                fresh = ModelNode(node.spec, node.parent, node.unit)
                flow.nodes[node.spec.name] = fresh
        for name in flow.open():
            self._continue(flow, flow.nodes[name])
        for node in sorted(flow.nodes.values(), key=lambda one: one.ended):
            node.told = node.late = False
            if node.state not in NOT_ENDED:
                self.news.extend([(self._drop_added, flow, node), (self._tell, flow, node)])
        self.news.append((self._begin, flow))
        for node in flow.nodes.values():
            if node.parent and not node.spec.after:
                self.news.append((self._open, flow, node))
        if all(one.state not in NOT_ENDED for one in flow.nodes.values()):
            self._finish(flow, "COMPLETED")

    def _continue(self, flow: Flow, node: ModelNode) -> None:
        if node.spec.map is not None:
            node.facts = {}
            node.stopped = set()
            for unit, how in enumerate(node.units):
                node.units[unit] = "REDO" if how not in {"COMPLETED", "GROWS"} else "COMPLETED"
                if self._added(flow, node, unit):
                    node.units[unit] = "GROWS"
            self.news.append((self._map_changed, flow, node))
        elif node.child:
            self.news.append((self._wait_again, flow, node))
        elif isinstance(node.spec.does, Child):
            node.again = True
            self.news.append((self._repeat, flow, node))
        elif node.has_result:
            self.news.append((self._close, flow, node, 0))
        else:
            node.tasks[0] = ModelTask()

    def _wait_again(self, flow: Flow, node: ModelNode) -> None:
        child = self.flows[node.child]
        child.parent = (flow.id, node.spec.name)
        if child.state == "COMPLETED":
            self.news.append((self._child_ended, child, *child.parent))
        elif child.state in TERMINAL:
            self._reopen(child)
        else:
            self._retry_all(child)


def _declared(flow: Flow, node: ModelNode) -> str:
    return _declared(flow, flow.nodes[node.parent]) if node.parent else node.spec.name
