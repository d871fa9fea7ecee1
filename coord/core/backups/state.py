"""The record of the last backup, the progress of the backup schedule, and what it requires."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.base.limits import Limits
from coord.core.base.table import GivenRow, Row, Table
from coord.core.state import State

_KEY: Final = 0
_FIRST_BRANCH_FIELD: Final = 5
_FIRST_POLICY_FIELD: Final = 9


class Branches(NamedTuple):
    """The leaders that have written scheduled backups (`coord.storage.backup.ancestry`). `current`
    is the ID that the leader of `term` drew, or empty. `ended` has the ID and the last index of
    earlier ones, oldest first, and `floor` the last index in the files of those that no longer
    fit."""

    current: str = ""
    term: int = 0
    floor: int = 0
    ended: tuple[tuple[str, int], ...] = ()


class Policy(NamedTuple):
    """What every leader must know about the scheduled backups, whatever its own settings are.

    Attributes:
        last_file: The name of the last scheduled backup.
        destination: A digest of the destination that has `last_file`.
        sites: Each member's ID, with a digest of its host and data directory.
        moved_at: The log index at which all nodes were found at other sites, so that the cluster
            may be a copy. It is 0 if that has not happened, or an operator has confirmed the move.
    """

    is_scheduled: bool = False
    is_encrypted: bool = False
    last_file: str = ""
    destination: str = ""
    sites: tuple[tuple[str, str], ...] = ()
    moved_at: int = 0


class Backups(NamedTuple):
    """The table's only row. `series` is a random ID in the names of this cluster's scheduled
    backups, and `slot_unix_ms` is the scheduled time of the last one. The other fields describe the
    newest backup, whether scheduled or not, except for `branches` and `policy`."""

    series: str = ""
    slot_unix_ms: int = 0
    revision: int = 0
    created_unix_ms: int = 0
    node_id: str = ""
    branches: Branches = Branches()
    policy: Policy = Policy()


def _encode(key: int, backups: Backups) -> Row:
    policy = backups.policy if backups.policy != Policy() else ()
    branches = backups.branches if policy or backups.branches != Branches() else ()
    return (*backups[:_FIRST_BRANCH_FIELD], *branches, *policy)


def _decode(row: GivenRow) -> tuple[int, Backups]:
    backups = Backups(*row[:_FIRST_BRANCH_FIELD])
    if rest := row[_FIRST_BRANCH_FIELD:_FIRST_POLICY_FIELD]:
        current, term, floor, ended = rest
        pairs = tuple([(branch, end) for branch, end in ended])
        backups = backups._replace(branches=Branches(current, term, floor, pairs))
    if rest := row[_FIRST_POLICY_FIELD:]:
        policy = Policy(*rest)
        sites = tuple([(node_id, site) for node_id, site in policy.sites])
        backups = backups._replace(policy=policy._replace(sites=sites))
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
    prunes the files of the original. Its data is as sensitive as before, so it still needs a
    key."""
    if backups_in(table).policy.is_encrypted:
        put_backups(table, Backups(policy=Policy(is_encrypted=True)))
    elif _KEY in table:
        table.remove(_KEY)
