"""Invariants of a state, and of the transition from one state to the next.

`check_state` walks the whole state and is meant for tests, simulation and offline checks.
`check_delta` compares the marks of two moments. Both raise InvariantViolation. They read indexes
and records separately and trust neither."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from coord.common.records import NamedTuple
from coord.core.base.invariants import invariant
from coord.core.base.values import Ref, Refs
from coord.core.domain import Domain
from coord.core.domains import DOMAINS
from coord.core.state import State


def check_state(state: State, domains: Iterable[Domain] = DOMAINS) -> None:
    """Check everything that must hold between batches."""
    for domain in domains:
        domain.check(state)
    if state.ctx.refs.count:
        _check_references(state)


def _check_references(state: State) -> None:
    """The totals of references are what a recount of all rows gives."""
    sizes = [ref.size for ref in references_in(state)]
    refs = state.ctx.refs
    totals, found = (refs.count, refs.size), (len(sizes), sum(sizes))
    invariant(totals == found, "number and bytes of references", (totals, found))


def references_in(state: State) -> list[Ref]:
    """Return the references in all rows, each as often as it occurs."""
    found: list[Ref] = []
    for table in state.tables():
        for key in table:
            _add_references(table.row(key), found)
    return found


def _add_references(row: Any, found: list[Ref]) -> None:
    for item in row:
        kind = type(item)
        if kind is Ref:
            found.append(item)
        elif kind is Refs:
            found += item.unpack()
        elif isinstance(item, tuple | list):
            _add_references(item, found)


class Marks(NamedTuple):
    """The parts of an earlier state that `check_delta` needs. `parts` is keyed by domain name."""

    revision: int
    now_ms: int
    parts: dict[str, Any]


def mark(state: State, domains: Iterable[Domain] = DOMAINS) -> Marks:
    """Return the marks of a state. This walks the whole state."""
    parts = {domain.name: domain.steps.mark(state) for domain in domains if domain.steps}
    return Marks(state.revision, state.now_ms, parts)


def check_delta(before: Marks, state: State, domains: Iterable[Domain] = DOMAINS) -> None:
    """Check that one or more batches can have led from the earlier state to this one."""
    invariant(before.revision <= state.revision, "revision does not go back", state.revision)
    invariant(before.now_ms <= state.now_ms, "cluster time does not go back", state.now_ms)
    for domain in domains:
        if domain.steps:
            domain.steps.check(before.parts[domain.name], domain.steps.mark(state))
