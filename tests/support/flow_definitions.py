"""Random definitions of workflows, and random commits of their tasks."""

from __future__ import annotations

from hashlib import sha256

from hypothesis import strategies as st

from coord.core.tasks.flows import Commit, CommittedItem, CommittedSignal
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.definitions.model import (
    Approval,
    Child,
    Cleanup,
    Combine,
    Comparison,
    Condition,
    Definition,
    Edge,
    EdgeKind,
    Loop,
    MapOver,
    Node,
    OnTimeout,
    Wait,
    Work,
)

SIGNALS = ["s", "t"]
_LETTERS = "abcdefgh"
_EDGES = [*EdgeKind, EdgeKind.SUCCESS, EdgeKind.SUCCESS, EdgeKind.SUCCESS]


def digest_of(definition: Definition) -> str:
    return sha256(repr(definition).encode()).hexdigest()


@st.composite
def definitions(draw: st.DrawFn, name: str, others: list[str]) -> Definition:
    """`others`: digests of definitions whose workflows it may start."""
    nodes: list[Node] = []
    for place in range(draw(st.integers(1, 3) if name == "inner" else st.integers(3, 7))):
        nodes.append(draw(_nodes(nodes, _LETTERS[place], place + 10 * len(others), others)))
    deadline_ms = draw(st.sampled_from([0, 0, 20_000 + 503 * (1 + len(others))]))
    handlers = st.sampled_from([None, _task()])
    cleanup = Cleanup(draw(handlers), draw(handlers), draw(st.sampled_from([False, False, True])))
    return Definition(name, tuple(nodes), deadline_ms, cleanup=cleanup)


@st.composite
def sagas(draw: st.DrawFn, name: str, others: list[str]) -> Definition:
    """Like `definitions`, but children often complete before their parent fails."""
    task = _task()
    cleanup = Cleanup(draw(st.sampled_from([None, task])), task)
    if not others:
        return Definition(name, (Node("a", task, compensate=task),), cleanup=cleanup)
    loop = draw(st.sampled_from([None, Loop(_fact("b", "n", 2), 2)]))
    nodes = (
        Node("a", Child(others[0])),
        Node("b", Child(others[0]), loop=loop),
        Node("c", task, compensate=task),
        Node("d", Wait(("s",), False, 4_001), (Edge("a"), Edge("b"))),
    )
    return Definition(name, nodes, 20_503, cleanup=cleanup)


@st.composite
def _nodes(draw: st.DrawFn, before: list[Node], name: str, number: int, others: list[str]) -> Node:
    """`number`: no two nodes have the same, so that nothing is due at the same moment."""
    known = [node.name for node in before]
    chosen = (
        draw(
            st.lists(
                st.sampled_from(known),
                min_size=min(1, draw(st.integers(0, 3))),
                max_size=3,
                unique=True,
            )
        )
        if known
        else []
    )
    after = tuple(Edge(one, draw(st.sampled_from(_EDGES))) for one in sorted(chosen))
    join = draw(st.integers(0, len(after)))
    named = [one.node for one in after]
    when = over = loop = None
    if named and draw(st.integers(0, 3)) == 0:
        when = _fact(draw(st.sampled_from(named)), "n", draw(st.integers(1, 2)))
        if draw(st.booleans()):
            when = Condition(Combine.NOT, (when,))
    does = draw(_work(number, others))
    if isinstance(does, TaskSpec):
        singles = {one.name for one in before if isinstance(one.does, TaskSpec)} & set(named)
        kind = draw(st.sampled_from(["map", "map", "loop", "", ""]))
        if singles and kind == "map":
            over = MapOver(draw(st.sampled_from(sorted(singles))), *draw(_MAPS))
            over = over._replace(finish_all=draw(st.booleans()))
        elif kind == "loop":
            fact = draw(st.sampled_from(["n", "iteration"]))
            loop = Loop(_fact(name, fact, 2), draw(st.integers(1, 3)))
    elif isinstance(does, Child) and draw(st.integers(0, 2)) == 0:
        loop = Loop(_fact(name, draw(st.sampled_from(["n", "iteration"])), 2), 2)
    undo = draw(st.sampled_from([None, None, _task()])) if isinstance(does, TaskSpec) else None
    return Node(name, does, after, join, when, None, over, loop, undo)


_MAPS = st.tuples(
    st.sampled_from([0, 1, 2]), st.sampled_from([0, 0, 400, 1_000]), st.sampled_from([0, 2])
)


def _fact(node: str, name: str, least: int) -> Condition:
    return Condition(Combine.FACT, (), node, name, Comparison.GREATER_OR_EQUAL, least)


def _task(on_exhausted: int = 0) -> TaskSpec:
    return TaskSpec("q", b"", max_attempts=1_000, backoff_initial_ms=1, on_exhausted=on_exhausted)


@st.composite
def _work(draw: st.DrawFn, number: int, others: list[str]) -> Work:
    kind = draw(st.sampled_from(["task"] * 6 + ["ask", "wait", "time", "approval", "child"]))
    timeout_ms = 4_000 + (1 << number % 10) + 1_000 * (number // 10)
    late = draw(st.sampled_from([0, timeout_ms]))
    if kind == "child" and others:
        return Child(draw(st.sampled_from(others)), draw(st.booleans()))
    if kind == "wait":
        names = draw(st.lists(st.sampled_from(SIGNALS), min_size=1, unique=True))
        on_timeout = draw(st.sampled_from([OnTimeout.FAIL, OnTimeout.GO_ON]))
        return Wait(tuple(names), draw(st.booleans()), late, on_timeout)
    if kind == "time":
        return Wait((), False, timeout_ms)
    if kind == "approval":
        ends = [OnTimeout.FAIL, OnTimeout.APPROVE, OnTimeout.REJECT]
        return Approval((), draw(st.integers(0, 2)), late, draw(st.sampled_from(ends)))
    return _task(2 if kind == "ask" else 0)


@st.composite
def commits(draw: st.DrawFn, *, grows: bool, is_part: bool) -> Commit | None:
    """`grows`: it may add nodes. `is_part`: its task is one of a map."""
    if draw(st.integers(0, 4)) == 0:
        return None
    facts = draw(st.sampled_from([(), (("n", 1),), (("n", 2),)]))
    items = (CommittedItem(b"i"),) * draw(st.sampled_from([0, 1, 3, 3, 5]))
    signals = draw(
        st.sampled_from(
            [(), (), (CommittedSignal("s", b"", "s1"),), (CommittedSignal("t", b"", "c"),)]
        )
    )
    children: tuple[Node, ...] = ()
    if grows and draw(st.integers(0, 3)) == 0:
        on = draw(st.sampled_from([EdgeKind.SUCCESS, EdgeKind.DONE]))
        children = (Node("x", _task()), Node("y", _task(), (Edge("x", on),)))
    return Commit((), (), children, signals) if is_part else Commit(facts, items, children, signals)
