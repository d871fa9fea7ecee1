"""The judge of one workflow: its history against its graph.

It knows the graph and the events, and nothing of how the cluster evaluates graphs. Verified:

- A node opens once and ends once, unless a resume reopens it. No resume follows a compensation.
- It opens only when its join holds: so no child of a failed node opens, and no join is early.
- No join is late: a node whose join holds has opened, unless it has a condition.
- Nothing opens once the workflow is being stopped, and only cleanup happens after its end: its
  handlers run and, if it has completed, its parent may compensate it.
- A workflow that has ended has nothing live, and a completed one has ended all of its nodes.
- Nodes are undone at most once, and in the reverse order of their commits.
- No signal is taken by two nodes.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

SUCCESS, FAILURE, DONE, SKIPPED = range(4)  # as coord.v1.EdgeKind
_HOLD: Final = {
    "DONE": (SUCCESS, DONE),
    "FAILED": (FAILURE, DONE),
    "CANCELLED": (FAILURE, DONE),
    "SKIPPED": (SKIPPED,),
}
_UNDONE: Final = ("COMPENSATED", "COMPENSATION_FAILED")
TERMINAL: Final = ("COMPLETED", "FAILED", "CANCELLED", "TIMED_OUT")


class SeenNode(NamedTuple):
    """A node at the end. `after` has pairs of a name and an edge kind. `asks`: it has a condition.
    `live`: tasks that have not ended. `took`: the signals that it has taken."""

    name: str
    after: Sequence[tuple[str, int]] = ()
    join: int = 0
    asks: bool = False
    live: int = 0
    took: Sequence[str] = ()


class SeenEvent(NamedTuple):
    kind: str
    node: str = ""
    detail: str = ""


def judge(state: str, nodes: Sequence[SeenNode], events: Sequence[SeenEvent]) -> Iterator[str]:
    """Yield what is wrong with a workflow that is now in this state, and has all of its events."""
    replay = _Replay(nodes)
    for event in events:
        yield from replay.take(event)
    yield from replay.end(state)


class _Replay:
    def __init__(self, nodes: Sequence[SeenNode]) -> None:
        self._nodes = {node.name: node for node in nodes}
        self._opened: set[str] = set()
        self._ends: dict[str, str] = {}
        self._commits: dict[str, None] = {}  # in their order
        self._undone: list[str] = []
        self._stops = self._is_over = self._is_undone_late = False

    def take(self, event: SeenEvent) -> Iterator[str]:
        kind, name, _ = event
        if kind in {"REDRIVEN", "REOPENED", "INHERITED"}:
            yield from self._resume(event)
            return
        if self._is_over and not self._is_cleanup(kind, name):
            yield f"{kind} {name} after the end of the workflow"
        if kind == "OPENED":
            yield from self._open(name)
        elif kind in _HOLD and name:
            yield from self._end(name, kind)
        elif kind == "ADDED":  # by the task of a node that ends after them
            self._commits.setdefault(name)
        elif kind in _UNDONE:
            yield from self._undo(name)
        elif kind == "STOPPING":
            self._stops = True
        elif kind == "ENDED":
            self._is_over = True
        elif kind == "COMPENSATING":
            self._is_undone_late = self._is_over

    def _resume(self, event: SeenEvent) -> Iterator[str]:
        """Take an event of a resume or a fork. Its detail is the state that a node gets."""
        kind, name, state = event
        if kind == "INHERITED":
            self._ends[name] = state
        elif kind == "REDRIVEN":
            if self._undone or not (self._is_over and self._stops):
                yield "the workflow is resumed although it has not failed, or was compensated"
            self._stops = self._is_over = False
        elif self._ends.pop(name, None) is None:
            yield f"{name} is reopened, and has not ended"
        elif state == "BLOCKED":
            self._opened.discard(name)
        if kind == "REOPENED":
            self._commits.pop(name, None)

    def _is_cleanup(self, kind: str, name: str) -> bool:
        if kind == "RETRYING":  # of a handler, which has no node, or of a compensation
            return not name or self._is_undone_late
        is_undo = kind == "COMPENSATING" or kind in _UNDONE
        return kind.startswith("HANDLER_") or (is_undo and not self._stops)

    def _edges(self, name: str) -> tuple[int, int, int]:
        """Return how many edges of a node hold, how many may still do, and how many must."""
        node = self._nodes[name]
        ends = [(self._ends.get(one), on) for one, on in node.after]
        held = sum(end is not None and on in _HOLD[end] for end, on in ends)
        return held, sum(end is None for end, _ in ends), node.join or len(node.after)

    def _open(self, name: str) -> Iterator[str]:
        held, _, needed = self._edges(name)
        if name in self._opened or name in self._ends:
            yield f"{name} opens again"
        if held < needed:
            yield f"{name} opens when {held} of {needed} edges hold"
        if self._stops:
            yield f"{name} opens although the workflow is being stopped"
        self._opened.add(name)

    def _end(self, name: str, kind: str) -> Iterator[str]:
        held, left, needed = self._edges(name)
        if name in self._ends:
            yield f"{name} ends twice: {self._ends[name]}, {kind}"
        elif name not in self._opened:
            if kind in {"DONE", "CANCELLED"}:
                yield f"{name} is {kind}, and has never opened"
            elif held + left >= needed and not (held >= needed and self._nodes[name].asks):
                yield f"{name} is {kind} although its join may hold"
        self._ends[name] = kind
        self._commits.setdefault(name)

    def _undo(self, name: str) -> Iterator[str]:
        order = list(self._commits)
        if name in self._undone:
            yield f"{name} is undone twice"
        elif self._undone and order.index(name) > order.index(self._undone[-1]):
            yield f"{name} is undone after {self._undone[-1]}, which has committed before it"
        self._undone.append(name)

    def end(self, state: str) -> Iterator[str]:
        yield from self._signals()
        if (state in TERMINAL) != self._is_over:
            yield f"the workflow is {state}, and its history says something else"
        if state in TERMINAL:
            open_nodes = self._opened - self._ends.keys()
            live = [node.name for node in self._nodes.values() if node.live]
            live = [] if self._is_undone_late else live  # a compensation may still run
            if open_nodes or live:
                yield f"the workflow is {state}, and {sorted(open_nodes | set(live))} live on"
        missing = self._nodes.keys() - self._ends.keys()
        if state == "COMPLETED" and missing:
            yield f"the workflow is COMPLETED without {sorted(missing)}"
        for name in sorted(missing - self._opened) if state == "RUNNING" else ():
            held, _, needed = self._edges(name)
            if held >= needed:
                yield f"{name} does not open although its join holds"

    def _signals(self) -> Iterator[str]:
        takers: dict[str, str] = {}
        for node in self._nodes.values():
            for signal in node.took:
                if signal in takers:
                    yield f"{node.name} takes the signal {signal}, which {takers[signal]} has taken"
                takers[signal] = node.name
