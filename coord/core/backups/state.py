"""The record of the last backup, and the progress of the backup schedule."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.base.limits import Limits
from coord.core.base.table import GivenRow, Row, Table
from coord.core.state import State

_KEY: Final = 0
_FIRST_BRANCH_FIELD: Final = 5


class Branches(NamedTuple):
    """The leaders that have written scheduled backups (`coord.storage.backup.ancestry`). `current`
    is the ID that the leader of `term` drew, or empty. `ended` has the ID and the last index of
    earlier ones, oldest first, and `floor` the last index in the files of those that no longer
    fit."""

    current: str = ""
    term: int = 0
    floor: int = 0
    ended: tuple[tuple[str, int], ...] = ()


class Backups(NamedTuple):
    """The table's only row. `series` is a random ID in the names of this cluster's scheduled
    backups, and `slot_unix_ms` is the scheduled time of the last one. The other fields describe the
    newest backup, whether scheduled or not, except for `branches`."""

    series: str = ""
    slot_unix_ms: int = 0
    revision: int = 0
    created_unix_ms: int = 0
    node_id: str = ""
    branches: Branches = Branches()


def _encode(key: int, backups: Backups) -> Row:
    return (*backups[:-1], *(backups.branches if backups.branches != Branches() else ()))


def _decode(row: GivenRow) -> tuple[int, Backups]:
    backups, rest = Backups(*row[:_FIRST_BRANCH_FIELD]), row[_FIRST_BRANCH_FIELD:]
    if rest:
        current, term, floor, ended = rest
        pairs = tuple([(branch, end) for branch, end in ended])
        backups = backups._replace(branches=Branches(current, term, floor, pairs))
    return _KEY, backups


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> Table[int, Backups]:
    return Table("backups", _encode, _decode, place=905)


def backups_in(table: Table[int, Backups]) -> Backups:
    return table.get(_KEY) or Backups()


def backups_of(state: State) -> Backups:
    """Return the record, which is empty before the first backup."""
    return backups_in(state.parts["backups"])


def put_backups(table: Table[int, Backups], backups: Backups) -> None:
    if _KEY in table:
        table.replace(_KEY, backups)
    else:
        table.insert(_KEY, backups)


def forget_backups(table: Table[int, Backups]) -> None:
    """Clear the record. A restored cluster starts its own series, so that it never replaces or
    prunes the files of the original."""
    if _KEY in table:
        table.remove(_KEY)
