"""The catalogs of all queues, and which of them applies to a task.

Catalogs with connected workers take precedence, and among those the one declared last. So a rolling
deploy takes effect with its first worker, and an aborted one is undone with its last. A catalog
outlives its workers, because tasks are also submitted while none runs."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.sorted_keys import SortedKeys
from coord.core.base.table import GivenRow, Row, Table
from coord.core.scheduling.versions import Versions
from coord.core.tasks.declared.records import (
    Catalog,
    CatalogKey,
    TaskType,
    decode_catalog,
    encode_catalog,
    size_of_code,
    size_of_types,
)
from coord.core.tasks.spec import TaskSpec

DECLARATION: Final = 720  # a session resource; key: a `DeclarerKey`

DeclarerKey = tuple[int, str]
"""A session and a queue."""


class Declarations:
    """The task types of all namespaces."""

    __slots__ = (
        "_versions",
        "affected",
        "catalogs",
        "catching_up",
        "declarers",
        "on_change",
        "queues",
        "ranked",
        "size",
        "waiting",
    )

    def __init__(self, versions: Versions) -> None:
        self._versions = versions
        self.catalogs: Table[CatalogKey, Catalog] = Table(
            "type_catalogs", encode_catalog, decode_catalog, place=720
        )
        self.declarers: Table[DeclarerKey, CatalogKey] = Table(
            "type_declarers", _encode_declarer, _decode_declarer, place=721
        )
        # The queues whose early tasks are getting their options, each with the next serial.
        self.catching_up: Table[Name, int] = Table(
            "type_catch_ups", _encode_catch_up, _decode_catch_up, place=722
        )
        # Those that wait for the leader to supply the arguments of that task, by its serial.
        self.waiting: Table[int, Name] = Table("type_waits", _encode_wait, _decode_wait, place=723)
        # ---- derived
        self.ranked: dict[Name, list[Catalog]] = {}  # by queue, in order of precedence
        self.queues: SortedKeys[Name] = SortedKeys()  # the keys of `ranked`
        # The number of catalogs with options, by namespace, queue and type.
        self.affected: dict[tuple[str, str, str], int] = {}
        self.size = 0  # bytes of all catalogs
        # The domain of schedules reacts when a catalog gets its first worker or loses its last.
        self.on_change: Callable[[Context, Catalog], None]

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [self.catalogs, self.declarers, self.catching_up, self.waiting]

    def catch_up(self, queue: Name, serial: int) -> None:
        """Have the early tasks of a queue get their options, from this serial on."""
        if self.is_waiting(queue):
            self.waiting.remove(self.catching_up[queue])
        if queue in self.catching_up:
            serial = min(serial, self.catching_up.remove(queue))
        self.catching_up.insert(queue, serial)

    def is_waiting(self, queue: Name) -> bool:
        """Return whether a queue cannot continue to catch up until the leader supplies values."""
        return queue in self.catching_up and self.waiting.get(self.catching_up[queue]) == queue

    def holds(self, queue: Name) -> bool:
        """Return whether a queue assigns no tasks, because it is catching up."""
        return self.catching_up.size > 0 and queue in self.catching_up

    def affects(self, namespace: str, specs: list[TaskSpec]) -> bool:
        """Return whether any task may get declared options. This is on the path of every submit."""
        for spec in specs:
            if not spec.payload_form and (namespace, spec.queue, spec.type) in self.affected:
                return True
        return False

    def find(self, queue: Name, kind: str, version: str = "") -> TaskType | None:
        """Return the declaration for a task that is pinned to a version or, with "", to none."""
        version = version or self.current_version(queue, kind)
        for catalog in self.ranked.get(queue, ()):
            if kind in catalog.by_name and catalog.version == version:
                return catalog.by_name[kind]
        return None

    def current_version(self, queue: Name, kind: str) -> str:
        """Return the version whose declaration applies to a task that has none. Restarting a worker
        of an old version, which finishes its runs, does not change it."""
        found = [one.version for one in self.ranked.get(queue, ()) if kind in one.by_name]
        if not found or not found[0]:
            return ""
        for version in found:
            known = self._versions.known.get((queue[0], version))
            if known is not None and known.is_current:
                return version
        return found[0]

    def candidates(self, queue: Name, kind: str) -> list[TaskType]:
        """Return every declaration of a type, for callers that do not know the version yet."""
        return [one.by_name[kind] for one in self.ranked.get(queue, ()) if kind in one.by_name]

    def index(self, catalog: Catalog) -> None:
        """Derive the data of a catalog that is in the table. `rank` must follow."""
        queue = catalog.key[:2]
        catalog.by_name = {name: one for one in catalog.types for name in (one.name, *one.aliases)}
        catalog.size = size_of_types(catalog.types)
        catalog.size += size_of_code(catalog.application, catalog.mentions)
        self.size += catalog.size
        self._count(catalog, 1)
        if queue not in self.ranked:
            self.queues.add(queue)
        self.ranked.setdefault(queue, []).append(catalog)

    def rank(self, queue: Name) -> None:
        """Restore the order of precedence of a queue's catalogs."""
        self.ranked[queue].sort(key=precedence)

    def remove(self, catalog: Catalog) -> None:
        """Remove a catalog that has no workers."""
        queue = catalog.key[:2]
        self.size -= self.catalogs.remove(catalog.key).size
        self._count(catalog, -1)
        self.ranked[queue].remove(catalog)
        if not self.ranked[queue]:
            del self.ranked[queue]
            self.queues.remove(queue)

    def remove_idle(self, queue: Name) -> None:
        """Remove the catalogs of a queue that have no workers."""
        for catalog in [one for one in self.ranked.get(queue, ()) if not one.workers]:
            self.remove(catalog)

    def _count(self, catalog: Catalog, change: int) -> None:
        for name, one in catalog.by_name.items():
            key = (*catalog.key[:2], name)
            if one.has_options and (count := self.affected.pop(key, 0) + change):
                self.affected[key] = count


def precedence(catalog: Catalog) -> tuple[bool, int]:
    """Return the sort key that puts the preferred catalog first."""
    return not catalog.workers, -catalog.revision


def _encode_declarer(key: DeclarerKey, catalog: CatalogKey) -> Row:
    return (key[0], *catalog)


def _decode_declarer(row: GivenRow) -> tuple[DeclarerKey, CatalogKey]:
    return (row[0], row[2]), (row[1], row[2], row[3])


def _encode_catch_up(queue: Name, serial: int) -> Row:
    return (*queue, serial)


def _decode_catch_up(row: GivenRow) -> tuple[Name, int]:
    return (row[0], row[1]), row[2]


def _encode_wait(serial: int, queue: Name) -> Row:
    return (serial, *queue)


def _decode_wait(row: GivenRow) -> tuple[int, Name]:
    return row[0], (row[1], row[2])
