"""A slow and plain model of workflows, written from docs/reference/workflow-model.md.

It keeps no counters: whoever wants to know something counts anew. The world tells it what has
happened; it says which tasks there must be, and in which state every node is."""

from __future__ import annotations

from collections import deque
from typing import Any

from coord.core.tasks.flows import Commit
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.definitions.model import (
    Approval,
    Child,
    Combine,
    Condition,
    Definition,
    EdgeKind,
    Node,
    OnTimeout,
    Wait,
)
from tests.support.flow_records import Flow, ModelNode, ModelTask

HOLDS = {
    "DONE": {EdgeKind.SUCCESS, EdgeKind.DONE},
    "FAILED": {EdgeKind.FAILURE, EdgeKind.DONE},
    "CANCELLED": {EdgeKind.FAILURE, EdgeKind.DONE},
    "SKIPPED": {EdgeKind.SKIPPED},
}
GOES_ON = {"RUNNING", "PAUSED"}
TERMINAL = {"COMPLETED", "FAILED", "CANCELLED", "TIMED_OUT"}
GRACE_MS = 10_000
HANDLER_UNITS = {"on_failure": -1, "on_exit": -2}


class FlowModel:
    def __init__(self) -> None:
        self.now_ms = 0
        self.definitions: dict[str, Definition] = {}  # by digest
        self.flows: dict[str, Flow] = {}
        self.commits = self.ends = 0
        self.news: deque[Any] = deque()  # what others are still to be told, the oldest first

    # ---- what the world does

    def start(self, name: str, definition: Definition, parent: tuple[str, str] | None) -> None:
        nodes = {node.name: ModelNode(node) for node in definition.nodes}
        deadline_ms = definition.deadline_ms and self.now_ms + definition.deadline_ms
        flow = self.flows[name] = Flow(name, definition, nodes, deadline_ms, parent)
        self.news.append((self._begin, flow))
        if parent is None:
            self.settle()

    def _begin(self, flow: Flow) -> None:
        for node in list(flow.nodes.values()):
            if not node.spec.after and not node.parent:
                self._open(flow, node)

    def settle(self) -> None:
        """Tell everybody what concerns them, until nothing changes any more."""
        while self.news:
            tell, *what = self.news.popleft()
            tell(*what)

    def claimable(self) -> set[tuple[str, str, int]]:
        """The tasks that a worker may get now."""
        return {
            (flow.id, name, unit)
            for flow in self.flows.values()
            for name, node in flow.working().items()
            for unit, task in node.tasks.items()
            if not task.held and not task.asks and (unit < 0 or not self._is_halted(flow))
        }

    def live(self) -> dict[tuple[str, str, int], bool]:
        """All tasks that have not ended, and whether somebody holds them."""
        return {
            (flow.id, name, unit): task.held
            for flow in self.flows.values()
            for name, node in flow.working().items()
            for unit, task in node.tasks.items()
            if not task.asks
        }

    def _is_halted(self, flow: Flow) -> bool:
        """Whether a workflow, or one that waits for it and does not abandon it, stands still."""
        if flow.state != "RUNNING":
            return True
        above = self._above(flow)
        return above is not None and self._is_halted(above)

    def _above(self, flow: Flow) -> Flow | None:
        if flow.parent is None:
            return None
        parent = self.flows[flow.parent[0]]
        does = parent.nodes[flow.parent[1]].spec.does
        return None if isinstance(does, Child) and does.abandon else parent

    def hold(self, key: tuple[str, str, int], held: bool) -> None:
        flow = self.flows[key[0]]
        flow.working()[key[1]].tasks[key[2]].held = held
        if not held and key[2] >= 0 and flow.state not in GOES_ON:
            self.task_ended(key, "CANCELLED", None)

    def task_ended(self, key: tuple[str, str, int], how: str, commit: Commit | None) -> None:
        flow, node, unit = self.flows[key[0]], self.flows[key[0]].working()[key[1]], key[2]
        if key[1] in flow.handlers:
            del node.tasks[unit]
            node.state = {"COMPLETED": "DONE", "DEAD": "FAILED"}.get(how, how)
            self._next_handler(flow)
        elif unit < 0:
            del node.tasks[unit]
            node.undo_failed |= how != "COMPLETED"
            self.news.append((self._undo, flow))
        elif (
            how == "DEAD"
            and node.spec.does.on_exhausted == 2
            and not node.goal
            and (flow.state in GOES_ON)
        ):
            node.tasks[unit] = ModelTask(asks=True)
        else:
            del node.tasks[unit]
            if commit is not None and how == "COMPLETED":
                self._commit(flow, node, unit, commit)
            if node.spec.map is None:
                self._single_ended(flow, node, how)
            else:
                grows = how == "COMPLETED" and self._added(flow, node, unit)
                node.units[unit] = how
                node.stopped |= {unit} if node.goal else set()
                if grows and flow.state in GOES_ON:
                    node.units[unit] = "GROWS"
                    self._note_commit(node)
                self._map_changed(flow, node)
        self.settle()

    def signal(self, name: str, signal: str, signal_id: str) -> bool:
        """Whether the signal is taken, or was known."""
        flow = self.flows[name]
        if signal_id in flow.signal_ids:
            return True
        if flow.state not in GOES_ON:
            return False
        self._deliver(flow, signal, signal_id)
        self.settle()
        return True

    def decide(self, name: str, node_name: str, approve: bool, user: str) -> bool:
        flow, node = self.flows[name], self.flows[name].nodes[node_name]
        if flow.state not in GOES_ON or node.state != "OPEN" or user in node.approvals:
            return False
        assert isinstance(node.spec.does, Approval)
        node.approvals.add(user)
        if not approve or len(node.approvals) >= (node.spec.does.quorum or 1):
            node.facts = {"approved": approve, "decided_by": user}
            self._end(flow, node, "DONE")
        self.settle()
        return True

    def cancel(self, name: str, grace_ms: int) -> None:
        self._stop(self.flows[name], "CANCELLED", grace_ms or GRACE_MS)
        self.settle()

    def pause(self, name: str) -> None:
        flow = self.flows[name]
        if flow.state != "RUNNING":
            return
        flow.state = "PAUSED"
        for child in self._children(flow):
            self.pause(child.id)

    def resume(self, name: str) -> None:
        flow = self.flows[name]
        if flow.state != "PAUSED":
            return
        flow.state = "RUNNING"
        for node in list(flow.nodes.values()):
            if node.state == "BLOCKED" and node.told is False:
                self._look(flow, node)
            elif node.again:
                self._repeat(flow, node)
            elif node.spec.map is not None and node.state == "OPEN":
                self._fill(flow, node)
        for child in self._children(flow):
            self.resume(child.id)
        self.settle()

    def _children(self, flow: Flow) -> list[Flow]:
        """The workflows that a workflow waits for, and that do not go on without it."""
        return [
            self.flows[node.child]
            for node in flow.nodes.values()
            if node.state == "OPEN" and node.child and not node.spec.does.abandon
        ]

    def retry(self, name: str, node_name: str) -> bool:
        flow, node = self.flows[name], self.flows[name].nodes[node_name]
        asked = [task for task in node.tasks.values() if task.asks]
        for task in asked:
            task.asks = False
        return bool(asked) and flow.state in GOES_ON

    def finish_node(self, name: str, node_name: str, how: str, facts: dict[str, Any]) -> bool:
        """Skip or complete a node. `facts`: those of a completed one."""
        flow, node = self.flows[name], self.flows[name].nodes[node_name]
        if flow.state not in GOES_ON or node.state not in {"BLOCKED", "OPEN"} or node.goal:
            return False
        if how == "DONE":
            node.facts, node.given = facts, True
        node.why = "OPERATOR"
        if node.child:
            self.news.append((self._stop, self.flows[node.child], "CANCELLED", 0))
        self._drop(flow, node, how, spare=False)
        self.settle()
        return True

    def next_due_ms(self) -> int:
        dues = [node.due_ms for flow in self.flows.values() for node in flow.nodes.values()]
        dues += [
            flow.deadline_ms if flow.state in GOES_ON else flow.revoked_ms
            for flow in self.flows.values()
            if flow.state not in TERMINAL
        ]
        return min((due for due in dues if due), default=0)

    def pass_time(self, now_ms: int) -> None:
        """Fire all timers that are due, and only then evaluate their consequences."""
        self.now_ms = now_ms
        for flow in list(self.flows.values()):
            if flow.state in GOES_ON and 0 < flow.deadline_ms <= now_ms:
                self._stop(flow, "TIMED_OUT", GRACE_MS)
            elif flow.state not in GOES_ON and 0 < flow.revoked_ms <= now_ms:
                flow.revoked_ms = 0
                self._stop_open(flow)
            for node in list(flow.nodes.values()):
                if 0 < node.due_ms <= now_ms:
                    self._time_out(flow, node)
        self.settle()

    # ---- what follows

    def _time_out(self, flow: Flow, node: ModelNode) -> None:
        does = node.spec.does
        if isinstance(does, Approval):
            if does.on_timeout == OnTimeout.FAIL:
                self._end(flow, node, "FAILED")
                return
            approved = does.on_timeout == OnTimeout.APPROVE
            node.facts = {"approved": approved, "decided_by": ""}
            self._end(flow, node, "DONE")
        else:
            node.facts = {"signal": "", "timed_out": True}
            fails = does.signals and does.on_timeout == OnTimeout.FAIL
            self._end(flow, node, "FAILED" if fails else "DONE")

    def _look(self, flow: Flow, node: ModelNode) -> None:
        """Open or skip a node if the edges that are decided allow no other outcome."""
        if flow.state not in GOES_ON or node.state != "BLOCKED":
            return
        edges = node.spec.after
        needed = node.spec.join or len(edges)
        told = [(flow.nodes[name], on) for name, on in edges if flow.nodes[name].told]
        held = [(one, on) for one, on in told if on in HOLDS[one.state]]
        missed = [(one, on) for one, on in told if on not in HOLDS[one.state]]
        if len(held) >= needed:
            self._open(flow, node)
        elif len(edges) - len(missed) < needed:
            hurt = any(
                on == EdgeKind.SUCCESS and one.state in {"FAILED", "CANCELLED"}
                for one, on in missed
            )
            node.why = "JOIN" if hurt and needed < len(edges) else ""
            self._end(flow, node, "FAILED" if node.why else "SKIPPED")

    def _open(self, flow: Flow, node: ModelNode) -> None:
        if flow.state != "RUNNING" or node.state != "BLOCKED":
            return
        if any(flow.nodes[name].state in {"BLOCKED", "OPEN"} for name in named_by(node.spec)):
            return
        handled = [flow.nodes[edge.node] for edge in node.spec.after if edge.on]
        is_undecided = any(one.why == "FACT" and not one.iteration for one in handled)
        if is_undecided or (node.spec.when is not None and self._lacks_fact(flow, node.spec.when)):
            node.why = "FACT"
            self._end(flow, node, "FAILED")
            return
        if node.spec.when is not None and not self._holds(flow, node.spec.when):
            self._end(flow, node, "SKIPPED")
            return
        node.state, node.opened, does = "OPEN", True, node.spec.does
        if node.spec.map is not None:
            over = flow.nodes[node.spec.map.over]
            node.total = over.items or (0 if over.given else over.tail_items)
            if over.spec.map is not None:
                node.total = 1 if over.given else len(over.units)
            self._map_changed(flow, node)
        elif isinstance(does, TaskSpec):
            node.iteration = 1 if node.spec.loop else 0
            node.tasks[0] = ModelTask()
        elif isinstance(does, Child):
            node.iteration = 1 if node.spec.loop else 0
            self._start_child(flow, node)
        else:
            node.due_ms = does.timeout_ms and self.now_ms + does.timeout_ms
            if isinstance(does, Wait):
                self._take(flow, node, does)

    def _start_child(self, flow: Flow, node: ModelNode) -> None:
        node.child = f"{flow.id}/{node.spec.name}" + (
            f"/{node.iteration}" if node.iteration else ""
        )
        self.start(node.child, self.definitions[node.spec.does.digest], (flow.id, node.spec.name))

    def _holds(self, flow: Flow, one: Condition) -> bool:
        if one.kind == Combine.ALL:
            return all(self._holds(flow, each) for each in one.of)
        if one.kind == Combine.ANY:
            return any(self._holds(flow, each) for each in one.of)
        if one.kind == Combine.NOT:
            return not self._holds(flow, one.of[0])
        node = flow.nodes[one.node]
        known = {"iteration": node.iteration} if node.iteration else {}
        value = (known | node.facts).get(one.name)
        return value is not None and value >= one.value  # the only comparison that is made here

    def _lacks_fact(
        self, flow: Flow, one: Condition, loop: ModelNode | None = None, is_last: bool = False
    ) -> bool:
        """Whether a condition fails its node. `loop`: the node whose round has just ended."""
        if one.of:
            return any(self._lacks_fact(flow, each, loop, is_last) for each in one.of)
        node = flow.nodes[one.node]
        is_known = one.name in node.facts or (one.name == "iteration" and node.iteration)
        is_due = is_last if node is loop else node.state == "DONE"
        return node.why == "FACT" or (is_due and not is_known)

    def _deliver(self, flow: Flow, signal: str, signal_id: str) -> None:
        if signal_id in flow.signal_ids:
            return
        flow.signal_ids.add(signal_id)
        flow.signals.append((signal, signal_id))
        for node in flow.nodes.values():
            if node.state == "OPEN" and isinstance(node.spec.does, Wait):
                self._take(flow, node, node.spec.does)
        self.news.append((self._offer, flow))

    def _offer(self, flow: Flow) -> None:
        """Let the waits of children take what a workflow has left, one level after the other."""
        for node in flow.nodes.values():
            if node.state == "OPEN" and node.child and flow.state in GOES_ON:
                self.news.append((self.news.append, (self._offer_to, self.flows[node.child])))

    def _offer_to(self, child: Flow) -> None:
        for node in list(child.nodes.values()) if child.state in GOES_ON else ():
            if node.state == "OPEN" and isinstance(node.spec.does, Wait):
                self._take(child, node, node.spec.does)
        self._offer(child)

    def _signals_for(self, flow: Flow) -> list[tuple[Flow, tuple[str, str]]]:
        """The signals that a wait may take: its own, and those that no workflow above waits for."""
        found = [(flow, one) for one in flow.signals]
        reserved: set[str] = set()
        while flow.parent is not None:
            flow = self.flows[flow.parent[0]]
            waits = [
                one.spec.does for one in flow.nodes.values() if one.state in {"BLOCKED", "OPEN"}
            ]
            reserved |= {name for one in waits if isinstance(one, Wait) for name in one.signals}
            found += [(flow, one) for one in flow.signals if one[0] not in reserved]
        return found

    def _take(self, flow: Flow, node: ModelNode, wait: Wait) -> None:
        first: dict[str, tuple[Flow, tuple[str, str]]] = {}
        for holder, one in self._signals_for(flow):
            if one[0] in wait.signals:
                first.setdefault(one[0], (holder, one))
        if not first or (wait.all and len(first) < len(wait.signals)):
            return
        taken = [first[name] for name in wait.signals] if wait.all else [next(iter(first.values()))]
        for holder, one in taken:
            holder.signals.remove(one)
        node.signal_ids = {one[1] for holder, one in taken if holder is flow}
        node.facts = {"signal": taken[0][1][0], "timed_out": False}
        self._end(flow, node, "DONE")

    def _commit(self, flow: Flow, node: ModelNode, unit: int, commit: Commit) -> None:
        if commit.facts:
            node.facts = dict(commit.facts)
        if commit.items:
            node.items, last = len(commit.items), node
            while last.parent and flow.nodes[last.parent].tail == last.spec.name:
                last = flow.nodes[last.parent]
                last.tail_items = node.items
        prefix = node.spec.name
        if node.spec.map is not None:
            prefix += f"/{unit * (node.spec.map.batch or 1)}"
        elif node.spec.loop is not None:
            prefix += f"/{node.iteration}"
        node.cut |= bool(commit.children) and flow.state not in GOES_ON
        for child in commit.children if flow.state in GOES_ON else ():
            after = tuple(one._replace(node=f"{prefix}/{one.node}") for one in child.after)
            added = child._replace(name=f"{prefix}/{child.name}", after=after)
            flow.nodes[added.name] = ModelNode(added, node.spec.name, unit)
            if not after:
                self.news.append((self._open, flow, flow.nodes[added.name]))
        before = {edge.node for child in commit.children for edge in child.after}
        ends = [child.name for child in commit.children if child.name not in before]
        node.tail = f"{prefix}/{ends[0]}" if len(ends) == 1 and node.spec.map is None else ""
        for signal, _, signal_id in commit.signals:
            self._deliver(flow, signal, signal_id)

    def _added(self, flow: Flow, node: ModelNode, unit: int | None = None) -> list[ModelNode]:
        """The nodes that tasks of a node, or one of them, have added, and that have not ended."""
        return [
            one
            for one in flow.nodes.values()
            if one.parent == node.spec.name
            and one.state in {"BLOCKED", "OPEN"}
            and unit in {None, one.unit}
        ]

    def _note_commit(self, node: ModelNode) -> None:
        self.commits += 1
        node.committed = self.commits

    def _single_ended(self, flow: Flow, node: ModelNode, how: str) -> None:
        if how != "COMPLETED":
            self._end(flow, node, node.goal or ("CANCELLED" if how == "CANCELLED" else "FAILED"))
            return
        self._note_commit(node)
        node.has_result = True
        if not self._added(flow, node) or flow.state not in GOES_ON:
            self._go_on(flow, node)

    def _go_on(self, flow: Flow, node: ModelNode) -> None:
        loop = node.spec.loop
        is_met = loop is None or self._holds(flow, loop.until)
        is_last = loop is None or is_met or node.iteration >= loop.max_iterations
        if loop is not None and self._lacks_fact(flow, loop.until, node, is_last):
            node.why = "FACT"
            self._end(flow, node, "FAILED")
        elif loop is None or is_met or flow.state not in GOES_ON:
            self._end(flow, node, "DONE")
        elif node.iteration >= loop.max_iterations:
            node.why = "LOOP"
            self._end(flow, node, "FAILED")
        else:
            node.again, node.child = True, ""
            self.news.append((self._repeat, flow, node))

    def _repeat(self, flow: Flow, node: ModelNode) -> None:
        if flow.state == "RUNNING" and node.state == "OPEN" and node.again:
            node.again = node.has_result = False
            node.iteration += 1
            node.items = node.tail_items = 0  # a map works on those of the last iteration only
            if isinstance(node.spec.does, Child):
                self._start_child(flow, node)
            else:
                node.tasks[0] = ModelTask()

    def _map_changed(self, flow: Flow, node: ModelNode) -> None:
        """End a map, or give it further tasks."""
        over = node.spec.map
        assert over is not None
        batch = over.batch or 1
        sizes = [min(batch, node.total - at) for at in range(0, node.total, batch)]
        failed = sum(
            size
            for unit, (size, how) in enumerate(zip(sizes, node.units, strict=False))
            if how in {"DEAD", "CANCELLED"} and unit not in node.stopped
        )
        is_too_many = failed * 1_000 > over.tolerate_permille * node.total
        if not node.goal and is_too_many and not over.finish_all:
            self._drop(flow, node, "FAILED", spare=False)
            return
        self._fill(flow, node)
        is_whole = len(node.units) == len(sizes) and not {"GROWS", "REDO"} & {*node.units}
        if node.tasks or not (is_whole or node.goal):
            return
        node.goal = node.goal or ("FAILED" if is_too_many else "")
        done = sum(size for size, how in zip(sizes, node.units, strict=False) if how == "COMPLETED")
        if not node.given:
            node.facts = {"total": node.total, "done": done, "failed": failed}
        if done:
            self._note_commit(node)
        self._end(flow, node, "DONE" if done == node.total or not node.goal else node.goal)

    def _fill(self, flow: Flow, node: ModelNode) -> None:
        over = node.spec.map
        assert over is not None
        count = -(-node.total // (over.batch or 1))
        while (
            flow.state == "RUNNING"
            and not node.goal
            and (len(node.units) < count or "REDO" in node.units)
            and len(node.tasks) + node.units.count("GROWS") < (over.window or 100)
        ):
            if "REDO" in node.units:  # of a resumed map
                unit = node.units.index("REDO")
                node.tasks[unit], node.units[unit] = ModelTask(), ""
                continue
            unit, source, batch = len(node.units), flow.nodes[over.over], over.batch or 1
            ends = source.units[unit * batch : (unit + 1) * batch]
            places = range(unit * batch, unit * batch + len(ends))
            is_there = source.spec.map is None or source.given
            if is_there or any(
                end == "COMPLETED" and at not in source.missing
                for at, end in zip(places, ends, strict=True)
            ):
                node.tasks[unit] = ModelTask()
                node.units.append("")
            else:
                node.missing.add(unit)
                node.units.append("COMPLETED")

    def _drop(self, flow: Flow, node: ModelNode, goal: str, *, spare: bool) -> None:
        """Cancel the tasks of a node, and end it after that. `spare`: not those that are held."""
        node.goal = node.goal or goal
        for unit, task in list(node.tasks.items()):
            if not (spare and task.held):
                del node.tasks[unit]
                if node.units:
                    node.units[unit] = "ASKED" if task.asks else "CANCELLED"
                    node.stopped.add(unit)
        if node.tasks:
            return
        if node.spec.map is not None and node.state == "OPEN":
            self._map_changed(flow, node)
        else:
            self._end(flow, node, node.goal)

    def _end(self, flow: Flow, node: ModelNode, state: str) -> None:
        node.state, node.due_ms, node.again = state, 0, False
        self.ends += 1
        node.ended, node.late = self.ends, flow.state not in GOES_ON
        if state == "DONE" and not node.committed:
            self._note_commit(node)
        if node.parent:
            parent = flow.nodes[node.parent]
            if not self._added(flow, parent, node.unit if parent.spec.map is not None else None):
                self.news.append((self._close, flow, parent, node.unit))
        if flow.state not in GOES_ON:
            self.news.append((self._undo, flow))
        elif state in {"FAILED", "CANCELLED"} and not self._is_handled(flow, node):
            flow.torn = bool(self.news)
            self._stop(flow, "FAILED", 0)
        elif all(one.state not in {"BLOCKED", "OPEN"} for one in flow.nodes.values()):
            self._finish(flow, "COMPLETED")
        else:
            self.news.append((self._tell, flow, node))
            if self._added(flow, node):
                self.news.append((self._drop_added, flow, node))

    def _drop_added(self, flow: Flow, node: ModelNode) -> None:
        """Skip what the task of a node has added that has ended without it."""
        for one in self._added(flow, node):
            if flow.state in GOES_ON and not one.goal:
                one.why = "ADDER"
                self._drop(flow, one, "SKIPPED", spare=False)

    def _close(self, flow: Flow, node: ModelNode, unit: int) -> None:
        if node.state != "OPEN":
            return
        if node.spec.map is not None:
            node.units[unit] = "COMPLETED"
            self._map_changed(flow, node)
        elif not node.tasks and not self._added(flow, node):
            self._go_on(flow, node)

    def _tell(self, flow: Flow, node: ModelNode) -> None:
        node.told = True
        for one in list(flow.nodes.values()):
            name = node.spec.name
            if name in named_by(one.spec) or any(edge.node == name for edge in one.spec.after):
                self._look(flow, one)

    def _is_handled(self, flow: Flow, node: ModelNode) -> bool:
        return any(
            name == node.spec.name
            and (
                on in {EdgeKind.FAILURE, EdgeKind.DONE}
                or (on == EdgeKind.SUCCESS and 0 < one.spec.join < len(one.spec.after))
            )
            for one in flow.nodes.values()
            for name, on in one.spec.after
        )

    def _stop(self, flow: Flow, goal: str, grace_ms: int) -> None:
        if flow.state not in GOES_ON:
            return
        flow.state, flow.goal = "CANCELLING", goal
        flow.revoked_ms = grace_ms and self.now_ms + grace_ms
        self.news.append((self._stop_open, flow))

    def _stop_open(self, flow: Flow) -> None:
        left_ms = max(0, flow.revoked_ms - self.now_ms) if flow.revoked_ms else 0
        for name in flow.open() if flow.state == "CANCELLING" else ():
            node = flow.nodes[name]
            does = node.spec.does
            if node.child and not does.abandon:
                self._stop(self.flows[node.child], "CANCELLED", left_ms)
                continue
            if node.child:
                self.flows[node.child].parent = None
            self._drop(flow, node, "CANCELLED", spare=flow.revoked_ms > 0)
        self.news.append((self._undo, flow))

    def _undo(self, flow: Flow) -> None:
        """Undo the next thing, if everything has ended."""
        if not (flow.undone_for or flow.state in {"CANCELLING", "COMPENSATING"}) or flow.open():
            return
        if flow.undoing is None:
            done = self._to_undo(flow)
            done.sort(key=lambda one: one.committed)
            flow.undoing = [one.spec.name for one in done]
            for one in done:
                ends = enumerate(one.units)
                is_done = {at for at, how in ends if how in {"COMPLETED", "GROWS"}}
                one.undo = sorted(is_done - one.missing)
                if one.spec.map is None or (one.given and not one.opened):
                    one.undo = [0] if one.spec.compensate else []
        while flow.undoing:
            if not flow.undone_for:
                flow.state, flow.revoked_ms = "COMPENSATING", 0
            node = flow.nodes[flow.undoing[-1]]
            node.state = "COMPENSATING"
            if any(unit < 0 for unit in node.tasks):
                return
            if node.completed:
                child = self.flows[node.completed[-1]]
                if not child.undone_for:
                    child.undone_for = (flow.id, node.spec.name)
                    self.news.append((self._undo, child))
                return
            if node.undo:
                node.tasks[~node.undo.pop()] = ModelTask()
                return
            node.state = "COMPENSATION_FAILED" if node.undo_failed else "COMPENSATED"
            flow.undoing.pop()
        if flow.undone_for is None:
            self._finish(flow, flow.goal)
            return
        (name, waiting), flow.undone_for = flow.undone_for, None
        node = self.flows[name].nodes[waiting]
        node.completed.pop()
        node.undo_failed |= any(one.undo_failed for one in flow.nodes.values())
        self.news.append((self._undo, self.flows[name]))

    def _to_undo(self, flow: Flow) -> list[ModelNode]:
        nodes = flow.nodes.values()
        return [one for one in nodes if one.committed and (one.spec.compensate or one.completed)]

    def _next_handler(self, flow: Flow) -> None:
        """Handlers run one after the other."""
        left = [one for one in flow.handlers.values() if one.state in {"BLOCKED", "OPEN"}]
        if left and left[0].state == "BLOCKED":
            left[0].state = "OPEN"
            left[0].tasks[HANDLER_UNITS[left[0].spec.name]] = ModelTask()

    def _clean_up(self, flow: Flow) -> None:
        """Start the handlers of a workflow that has ended, and offer it for compensation."""
        on_failure, on_exit, _ = flow.definition.cleanup
        specs = {"on_failure": flow.state != "COMPLETED" and on_failure, "on_exit": on_exit}
        flow.handlers = {name: ModelNode(Node(name, one)) for name, one in specs.items() if one}
        self._next_handler(flow)
        parent = self._above(flow)
        if parent is None or flow.parent is None or flow.state != "COMPLETED":
            return
        node = parent.nodes[flow.parent[1]]
        is_kept = parent.definition.cleanup.keep_children or node.spec.compensate
        if self._to_undo(flow) and not is_kept and parent.undoing is None:
            node.completed.append(flow.id)
            self._note_commit(node)

    def _finish(self, flow: Flow, state: str) -> None:
        flow.state, flow.revoked_ms = state, 0
        self._clean_up(flow)
        if flow.parent is not None:
            self.news.append((self._child_ended, flow, *flow.parent))

    def _child_ended(self, child: Flow, name: str, node_name: str) -> None:
        flow, node = self.flows[name], self.flows[name].nodes[node_name]
        if node.state != "OPEN" or child.parent is None:
            return
        if child.state != "COMPLETED":
            self._end(flow, node, "CANCELLED" if child.state == "CANCELLED" else "FAILED")
            return
        specs = child.definition.nodes
        named = {name for one in specs for name in (*named_by(one), *dict(one.after))}
        last = [one.name for one in specs if one.name not in named]
        node.facts = dict(child.nodes[last[0]].facts) if len(last) == 1 else {}
        if node.spec.loop is not None:
            self._note_commit(node)
        self._go_on(flow, node)


def named_by(spec: Node) -> set[str]:
    """The nodes that have ended in any case when this one opens."""
    left = [one for one in (spec.when, spec.loop and spec.loop.until) if one is not None]
    found = {spec.map.over} if spec.map is not None else set()
    while left:
        one = left.pop()
        left += one.of
        found.add(one.node)
    return found - {"", spec.name}
