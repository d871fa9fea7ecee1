"""Finds task types that two applications seem to have in one queue.

The evidence is never certain. A deploy may move and edit a function, and two programs may serve one
type on purpose. So a conflict is only reported, and changes nothing."""

from __future__ import annotations

from typing import Final

from coord.common.records import NamedTuple
from coord.core.tasks.declared.records import Catalog, CatalogKey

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
                diverge[pair] = _has_more(catalog, other) and _has_more(other, catalog)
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


def _are_unrelated(first: str, second: str, types_diverge: bool) -> bool:
    """Return whether two definitions differ by more than an edit or a move."""
    is_edited = first.rpartition("@")[2] != second.rpartition("@")[2]
    return is_edited and (types_diverge or first.partition(":")[0] != second.partition(":")[0])


def _has_more(catalog: Catalog, other: Catalog) -> bool:
    """Return whether a catalog has a type that the other knows under none of its names."""
    known = other.by_name.keys() - {""}
    return True in [known.isdisjoint((one.name, *one.aliases)) for one in catalog.types]
