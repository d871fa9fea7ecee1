"""What the task of a workflow commits with its result: see coord.v1.Commit."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, NamedTuple


class CommittedItem(NamedTuple):
    """An item for a map: see coord.v1.MapItem. `limits` are sorted."""

    payload: bytes
    fairness_key: str = ""
    limits: tuple[tuple[str, int], ...] = ()


class CommittedSignal(NamedTuple):
    """A signal to the workflow. One with a known `id` is a repeat."""

    name: str
    value: bytes
    id: str


@dataclass(slots=True)
class Commit:
    """`facts` are sorted by name, and the values are text, numbers and flags. `children` are nodes
    (`coord.core.workflows.definitions.Node`) that are added to the workflow. `releases`: locks that
    the worker holds, with their fencing tokens."""

    facts: tuple[tuple[str, str | int | float | bool], ...] = ()
    items: tuple[CommittedItem, ...] = ()
    children: tuple[Any, ...] = ()
    signals: tuple[CommittedSignal, ...] = ()
    releases: tuple[tuple[str, int], ...] = ()
    items_in_result: bool = False  # maps take the result; otherwise empty `items` mean none
