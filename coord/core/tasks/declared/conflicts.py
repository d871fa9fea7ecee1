"""Finds task types that two applications seem to have in one queue.

A deploy may move and edit a function, and two programs may serve one type on purpose. So a worker
is refused only if all the evidence comes together. Other conflicts are only reported."""

from __future__ import annotations

from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.refusal import Rejected
from coord.core.tasks.declared.records import Catalog, CatalogKey, TaskType
from coord.core.tasks.errors import type_conflict

_ROLLOUT_MS: Final = 30 * 60_000


class Conflicts(NamedTuple):
    """The competing definitions by type, and the time until more may be reported, or 0."""

    definitions: dict[str, list[str]]
    recheck_ms: int


def conflicts_in(catalogs: list[Catalog], now_ms: int) -> Conflicts:
    """Compare the catalogs of one queue that have workers."""
    found: dict[str, list[str]] = {}
    first: dict[str, tuple[Catalog, str]] = {}
    diverge: dict[tuple[CatalogKey, CatalogKey], bool] = {}
    recheck_ms = 0
    for catalog in [one for one in catalogs if one.workers]:
        for one in [one for one in catalog.types if one.definition and not one.unlisted]:
            other, definition = first.setdefault(one.name, (catalog, one.definition))
            if definition == one.definition:
                continue
            pair = other.key, catalog.key
            if pair not in diverge:
                diverge[pair] = _diverge(catalog.types, other.types)
            left_ms = max(catalog.seen_ms, other.seen_ms) + _ROLLOUT_MS - now_ms
            # Versions are meant to run side by side, for as long as their runs last.
            is_unexplained = catalog.version == other.version
            if (is_unexplained and left_ms <= 0) or _are_unrelated(
                definition, one.definition, diverge[pair]
            ):
                found.setdefault(one.name, [definition]).append(one.definition)
            elif is_unexplained:
                recheck_ms = max(recheck_ms, left_ms)
    return Conflicts({name: sorted(set(found[name])) for name in sorted(found)}, recheck_ms)


def refuse_other_application(
    queue: str, types: tuple[TaskType, ...], catalogs: list[Catalog]
) -> Rejected | None:
    """Refuse types if a catalog with workers has one of them in another module and with other code,
    and each side has a type that the other lacks."""
    own = {one.name: one.definition for one in types if one.definition and not one.unlisted}
    for catalog in [one for one in catalogs if one.workers and _diverge(types, one.types)]:
        for one in [one for one in catalog.types if one.definition and not one.unlisted]:
            pair = own.get(one.name, one.definition), one.definition
            if _is_edited(*pair) and _is_moved(*pair):
                return type_conflict(queue, one.name, *[at.rpartition("@")[0] for at in pair])
    return None


def _are_unrelated(first: str, second: str, types_diverge: bool) -> bool:
    """Return whether two definitions differ by more than an edit or a move."""
    return _is_edited(first, second) and (types_diverge or _is_moved(first, second))


def _is_edited(first: str, second: str) -> bool:
    return first.rpartition("@")[2] != second.rpartition("@")[2]


def _is_moved(first: str, second: str) -> bool:
    return first.partition(":")[0] != second.partition(":")[0]


def _diverge(first: tuple[TaskType, ...], second: tuple[TaskType, ...]) -> bool:
    return _has_more(first, second) and _has_more(second, first)


def _has_more(types: tuple[TaskType, ...], others: tuple[TaskType, ...]) -> bool:
    """Return whether one of the types is among the others under none of its names."""
    known = {name for one in others for name in (one.name, *one.aliases) if name}
    return True in [known.isdisjoint((one.name, *one.aliases)) for one in types]
