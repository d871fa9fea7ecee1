"""Short forms of the names of nodes, for people.

A node that a task has added has the name of the task's node before its own. So the names of an
agent's plans within plans are long, and mostly the same. Commands take the whole names."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import groupby
from typing import Final

lazy from coord.client import WorkflowNode

_LONG: Final = 24  # characters; names up to this length stay as they are
_LEFT_OUT: Final = "…/"


def short_names(nodes: Iterable[WorkflowNode]) -> Mapping[str, str]:
    """Return a short form for each long name, which no other one has: "…/check" for the only name
    that ends so, and "plan×3/check" for "plan/plan/plan/check"."""
    parts = {node.name: _parts(node.name) for node in nodes}
    ends = Counter([end for one in parts.values() for end in _ends(one)])
    shorter = {
        name: _shortest(one, ends) if len(name) > _LONG else name for name, one in parts.items()
    }
    taken = Counter([*shorter.values(), *[name for name in parts if shorter[name] != name]])
    return {name: short if taken[short] == 1 else name for name, short in shorter.items()}


def name_below(node: WorkflowNode) -> str:
    """Return the name of a node as it is clear below that of the task that has added it."""
    return node.name.removeprefix(f"{node.added_by}/")


def _parts(name: str) -> tuple[str, ...]:
    """Return the parts of a name, of which equal ones in a row become one with their number."""
    runs = [(part, len([*same])) for part, same in groupby(name.split("/"))]
    return tuple([f"{part}×{count}" if count > 1 else part for part, count in runs])


def _ends(parts: tuple[str, ...]) -> Iterable[tuple[str, ...]]:
    return [parts[start:] for start in range(len(parts))]


def _shortest(parts: tuple[str, ...], ends: Mapping[tuple[str, ...], int]) -> str:
    """Return the shortest end of a name that only this one has, or all of it."""
    whole = "/".join(parts)
    alone = [end for end in _ends(parts) if ends[end] == 1]
    short = f"{_LEFT_OUT}{'/'.join(alone[-1])}" if alone else whole
    return short if len(short) < len(whole) else whole
