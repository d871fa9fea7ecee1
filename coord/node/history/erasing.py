"""The runs that an erasure covers in this node's history. Blocking.

The node follows the links itself, because it may have recorded runs that the leader lacks."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from coord.core.history.state import Erasure, term
from coord.node.history.records import Head
from coord.node.history.segment import Conditions, Segment
from coord.node.history.terms import Filter, query_of

_AT_ONCE: Final = 200
_NEVER: Final = 1 << 62


def groups(serials: Iterable[int]) -> list[list[int]]:
    """Divide serials into groups that fit one statement."""
    ordered = sorted(serials)
    return [ordered[at : at + _AT_ONCE] for at in range(0, len(ordered), _AT_ONCE)]


def matching(segment: Segment, erasure: Erasure, revision: int) -> list[Head]:
    """Return the runs up to a revision that have the labels of an erasure."""
    return list(_heads(segment, " AND ".join(erasure.terms), revision)) if erasure.terms else []


def in_namespace(segment: Segment, namespace: str, revision: int) -> list[int]:
    """Return the serials of all runs of a namespace up to a revision."""
    return [head.serial for head in _heads(segment, query_of(Filter(namespace)), revision)]


def callers(segment: Segment, erasure: Erasure, revision: int) -> list[int]:
    """Return the serials of the tasks whose model calls or turns an erasure selects by label or
    namespace. The history need not have the end of these tasks."""
    query = " AND ".join([term(erasure.namespace, "calls"), *erasure.terms])
    serials, last = set[int](), revision if erasure.terms or erasure.everything else 0
    turns = " AND ".join([term(erasure.namespace, "turns"), *erasure.terms])
    serials.update(segment.serials(turns, last))
    while last > 0:
        reports, lowest = segment.calls(query, 1, last, _AT_ONCE)
        serials.update([one.serial for one in reports])
        last = lowest - 1
    return sorted(serials)


def children(
    segment: Segment, namespace: str, parents: set[int], workflows: list[Head], revision: int
) -> list[Head]:
    """Return the runs that these tasks submitted or these workflows contain."""
    found: list[Head] = []
    for group in groups(parents):
        query = " OR ".join([term(namespace, "parent", serial) for serial in group])
        found += _heads(segment, query, revision)
    for workflow in workflows:  # an earlier or later workflow may have had the same ID
        within = _heads(segment, term(namespace, "within", workflow.id), revision)
        found += [one for one in within if workflow.serial < one.serial <= workflow.revision]
    return found


def _heads(segment: Segment, query: str, revision: int) -> Iterator[Head]:
    last = revision
    while last > 0:
        found, lowest = segment.search(Conditions(query, b"", 0, _NEVER), 1, last, _AT_ONCE)
        yield from segment.heads(found, revision, _NEVER)
        last = lowest - 1
