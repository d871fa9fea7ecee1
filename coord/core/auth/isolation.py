"""The isolated namespaces: those in which a user has had a role, until they are erased.

Keys have no namespaces, and the built-in roles name all keys. In the default namespace, these
roles therefore exclude the keys that begin with `NAMESPACE/`, and the namespace's named blobs."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from coord.common.records import NamedTuple
from coord.core.auth.intervals import EVERYTHING, Intervals
from coord.core.auth.records import ALL_NAMESPACES, Binding
from coord.core.base.access import Span, beginning_with
from coord.core.base.names import DEFAULT_NAMESPACE


class Isolation(NamedTuple):
    """The isolated namespaces, and the keys that belong to none of them."""

    namespaces: frozenset[str]
    other_keys: Intervals

    def owner_in(self, span: Span) -> str:
        """Return the first isolated namespace that has keys in an interval, or "" if none has."""
        first = self.other_keys.first_missing(span)
        return "" if first is None else first.partition(b"/")[0].decode()


NO_ISOLATION: Final = Isolation(frozenset(), EVERYTHING)


def isolation_of(namespaces: Iterable[str]) -> Isolation:
    """Return the isolation of these namespaces."""
    names = frozenset(namespaces)
    return Isolation(names, Intervals([keys_of(one) for one in names]).complement())


def keys_of(namespace: str) -> Span:
    """Return the keys of a named namespace."""
    return beginning_with(f"{namespace}/")


def namespaces_in(bindings: Iterable[Binding]) -> list[str]:
    """Return the named namespaces of these bindings, in order."""
    return sorted({one.namespace for one in bindings} - {DEFAULT_NAMESPACE, ALL_NAMESPACES})
