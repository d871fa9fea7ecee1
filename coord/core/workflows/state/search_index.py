"""The index that finds workflows by attribute, definition and state."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from heapq import merge
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.names import Name
from coord.core.base.sorted_keys import SortedKeys
from coord.core.workflows.definitions.model import FactValue
from coord.core.workflows.state.records import Facts, Workflow, WorkflowState

_BEHIND_ALL: Final = 1 << 64
_LEAST_NUMBER: Final = -(1 << 63)
_STATE: Final = "state"  # no type of an attribute is called so

Key = tuple[str, str, str, FactValue]
"""(namespace, name, type, value): values of different types are never compared. States have an
entry under the name of the definition, and one under the empty name."""

Entry = tuple[str, str, str, FactValue, int]
"""A key, and the serial of a workflow."""

_MOST_IN_ORDER: Final = 2_000
"""Workflows within a range of values that are put in the order of their start to be listed."""


class Between(NamedTuple):
    """The values from `low` up to `high`, which is not one of them. None: there is no such bound.
    What is given has one type, which is `kind`."""

    kind: type[int] | type[str]
    low: FactValue | None
    high: FactValue | None


Ranges = tuple[tuple[str, Between], ...]
"""Names of attributes, and where their values must be."""


class AttributeIndex:
    """The serials of workflows by what is looked for. One sorted set holds all of them, because
    there are mostly few workflows with the same value."""

    __slots__ = ("_keys",)

    def __init__(self) -> None:
        self._keys: SortedKeys[Entry] = SortedKeys()

    def entries(self) -> list[Entry]:
        """Return everything in the index, for checks."""
        return list(self._keys)

    def add(self, workflow: Workflow, definition: str) -> None:
        """Index a workflow."""
        for key in _all_keys(workflow, definition):
            self._keys.add((*key, workflow.serial))

    def remove(self, workflow: Workflow, definition: str) -> None:
        """Forget a workflow."""
        for key in _all_keys(workflow, definition):
            self._keys.remove((*key, workflow.serial))

    def enter_state(self, workflow: Workflow, definition: str, state: WorkflowState) -> None:
        """Change the state of a workflow."""
        for key in _state_keys(workflow, definition):
            self._keys.remove((*key, workflow.serial))
        workflow.state = state
        for key in _state_keys(workflow, definition):
            self._keys.add((*key, workflow.serial))

    def count_in_state(self, definition: Name, state: WorkflowState) -> int:
        """Return the number of workflows of a definition that are in a state."""
        return self._count((definition[0], definition[1], _STATE, int(state)))

    def find(
        self,
        namespace: str,
        definition: str = "",
        state: int = 0,
        attributes: Facts = (),
        before: int = 0,
        ranges: Ranges = (),
    ) -> Iterator[int]:
        """Yield the serials of workflows that have the rarest of these properties, newest first.
        `before`: only smaller ones; 0: all. A range counts only if few workflows are in it,
        because those have to be put in order."""
        states = [state] if state else [int(one) for one in WorkflowState]
        choices = [[key] for key in _keys_of(namespace, attributes)]
        choices.append([(namespace, definition, _STATE, one) for one in states])
        counts = [sum([self._count(key) for key in keys]) for keys in choices]
        fewest = min(counts)
        for begin, end in [_ends_of(namespace, *one) for one in ranges]:
            if self._count_between(begin, end) < min(fewest, _MOST_IN_ORDER):
                return self._in_order(begin, end, before or _BEHIND_ALL)
        rarest = choices[counts.index(fewest)]
        return merge(*[self._serials(key, before) for key in rarest], reverse=True)

    def _in_order(self, begin: Entry, end: Entry, before: int) -> Iterator[int]:
        found = [entry[4] for entry in self._keys.between(begin, end)] if begin < end else []
        return iter(sorted([one for one in found if one < before], reverse=True))

    def _serials(self, key: Key, before: int) -> Iterator[int]:
        for entry in self._keys.between((*key, 0), (*key, before or _BEHIND_ALL), reverse=True):
            yield entry[4]

    def _count(self, key: Key) -> int:
        return self._count_between((*key, 0), (*key, _BEHIND_ALL))

    def _count_between(self, low: Entry, high: Entry) -> int:
        return self._keys.rank(high) - self._keys.rank(low)


def _ends_of(namespace: str, name: str, wanted: Between) -> tuple[Entry, Entry]:
    """Return where a range of values begins and ends in the index."""
    kind, low, high = wanted
    least: FactValue = "" if kind is str else _LEAST_NUMBER
    begin = (namespace, name, kind.__name__, least if low is None else low, 0)
    if high is None:  # before all types with a name behind this one
        return begin, (namespace, name, f"{kind.__name__}\0", least, 0)
    return begin, (namespace, name, kind.__name__, high, 0)


def is_within(workflow: Workflow, ranges: Ranges) -> bool:
    """Return whether the attributes of a workflow are all in these ranges."""
    own = dict(workflow.attributes)
    return all(_holds(wanted, own.get(name)) for name, wanted in ranges)


def _holds(wanted: Between, value: FactValue | None) -> bool:
    kind, low, high = wanted
    if value is None or type(value) is not kind:
        return False
    return (low is None or value >= low) and (high is None or value < high)  # type: ignore[operator]


def has_all(workflow: Workflow, attributes: Facts) -> bool:
    """Return whether a workflow has all of these attributes."""
    own = set(_keys_of("", workflow.attributes))
    return own.issuperset(_keys_of("", attributes))


def _keys_of(namespace: str, attributes: Facts) -> Iterable[Key]:
    return [(namespace, name, type(value).__name__, value) for name, value in attributes]


def _state_keys(workflow: Workflow, definition: str) -> Iterable[Key]:
    namespace, state = workflow.name[0], int(workflow.state)
    return [(namespace, "", _STATE, state), (namespace, definition, _STATE, state)]


def _all_keys(workflow: Workflow, definition: str) -> Iterable[Key]:
    return [
        *_keys_of(workflow.name[0], workflow.attributes),
        *_state_keys(workflow, definition),
    ]
