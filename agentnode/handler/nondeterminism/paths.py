"""What the scan knows at one point of a handler, and how that merges where paths meet."""

from __future__ import annotations

import ast
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field

from agentnode.handler.nondeterminism.names import Function
from agentnode.handler.nondeterminism.varying import UNKNOWN, Read, Value, either

Variable = tuple[ast.AST, str]
"""A function's definition, and the name of one of its variables."""


@dataclass(eq=False)
class Fork:
    """A branch or loop that a varying value decides. `actions` has, for each arm, the source of the
    durable calls and outcomes that depend on it. The fork is harmless if these are equal, as when
    one arm only logs. It `is_stale` if a durable call has come between the read and the fork."""

    function: Function
    node: ast.stmt | ast.expr
    read: Read
    is_stale: bool
    actions: list[set[str]]

    def contains(self, *kinds: type[ast.AST]) -> bool:
        """Return whether an arm has a statement of one of these kinds."""
        return any(isinstance(one, kinds) for one in ast.walk(self.node))


@dataclass
class Path:
    """The first `stale` reads have been followed by a durable call, so a replay repeats them.
    `arms` has the forks that decide whether this point is reached, each with the arm's index."""

    variables: dict[Variable, Value] = field(default_factory=dict)
    stale: int = 0
    arms: frozenset[tuple[Fork, int]] = frozenset()
    has_ended: bool = False

    def copy(self) -> Path:
        """Return the state for one arm of a branch."""
        return Path(dict(self.variables), self.stale, self.arms, self.has_ended)

    def is_stale(self, read: Read) -> bool:
        """Return whether a durable call has followed a read."""
        return read.number < self.stale

    def forget(self, value: Value) -> None:
        """Note that a container may have lost its varying parts, under any of its names."""
        if value.read is not None and value.parts is not None:
            for name, one in self.variables.items():
                if one.parts is not None and one.read is value.read:
                    self.variables[name] = UNKNOWN


def merged(paths: Iterable[Path]) -> Path:
    """Return the state where paths meet. A fork stops deciding where two of its arms do."""
    paths = list(paths)
    first, *others = live = [one for one in paths if not one.has_ended] or paths[:1]
    if not others:
        return first.copy()
    arms = frozenset().union(*(one.arms for one in live))
    counts = Counter(fork for fork, _ in arms)
    return Path(
        {
            name: either([one.variables.get(name, UNKNOWN) for one in live])
            for name in first.variables
        },
        max(one.stale for one in live),
        frozenset(one for one in arms if counts[one[0]] == 1),
    )
