"""The rule that an approval gates the nodes that follow it in a workflow.

A rejected approval succeeds too, with the fact `approved` set to false. So each node that comes
after an approval, directly or not, must say what the decision means for it. Clients apply this rule
to report a mistake early, and the cluster applies it to every new definition. It is a rule of the
state machine, so a change needs a feature level."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import reduce
from operator import and_, or_
from typing import Final

from coord.common.records import NamedTuple

APPROVED: Final = "approved"
"""The name of the fact that holds the decision."""

# The numbers of coord.v1.EdgeKind.
_FAILURE: Final = 1
_SKIPPED: Final = 3


class Outline(NamedTuple):
    """What the rule needs to know about a node."""

    name: str
    is_approval: bool
    edges: Sequence[tuple[str, int]]  # each source, with a coord.v1.EdgeKind
    needs_all_edges: bool
    reads: Collection[str]  # the nodes whose results, items or facts it uses
    compares: Collection[str]  # the nodes whose decision its condition compares with a value
    accepts: Collection[str]  # those whose decision it receives, or only tests for presence


def ignored_decisions(nodes: Iterable[Outline]) -> Iterator[tuple[str, str]]:
    """Yield each node that follows an approval without depending on its decision, together with
    that approval. The nodes after such a node are not reported for the same approval."""
    approvals: list[str] = []
    bits: dict[str, int] = {}  # sets of approvals are bit masks
    checked: dict[str, int] = {}  # by node, the decisions that a condition tests before it starts
    unchecked: dict[str, int] = {}  # by node, the approvals that it follows whatever they decide

    def mask(table: dict[str, int], names: Iterable[str]) -> int:
        return reduce(or_, [table.get(name, 0) for name in names], 0)

    for node in nodes:
        sources = {name for name, _ in node.edges}
        decided = [name for name, on in node.edges if on not in {_FAILURE, _SKIPPED}]
        decided += [name for name in node.reads if name not in sources]
        follows = mask(bits, decided) | mask(unchecked, [*sources, *node.reads])
        by_edge = [0 if on == _SKIPPED else checked.get(name, 0) for name, on in node.edges]
        inherited = reduce(or_ if node.needs_all_edges else and_, by_edge) if by_edge else 0
        checked[node.name] = inherited | mask(bits, node.compares)
        left, accepted = follows & ~checked[node.name], mask(bits, node.accepts)
        unchecked[node.name] = left & accepted
        if ignored := left & ~accepted:
            yield node.name, approvals[ignored.bit_length() - 1]
        if node.is_approval:
            bits[node.name] = 1 << len(approvals)
            approvals.append(node.name)


def ignored_decision_text(node: str, approval: str, python_fact: str = "") -> str:
    """Return the error message. It shows the remedies in the syntax of workflow files, or in Python
    if `python_fact` is the expression for the decision."""
    if python_fact:
        require, either = f".when({python_fact})", f".when({python_fact}.present)"
    else:
        require, either = (
            f"when: {{fact: {approval}.{APPROVED}, {sign}: true}}" for sign in ("equals", "present")
        )
    return (
        f"{node!r} follows the approval {approval!r} but ignores the decision, so it would also run"
        f" after a rejection. Add `{require}` to require approval, or `{either}` to run it either"
        " way"
    )
