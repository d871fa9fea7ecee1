"""Reads stored data: a state from below feature level 8, which has no references. Its large values
move to the nodes' stores.

When the feature level that brought references is reached, each table that holds values gets a
cursor. Every following log entry moves one of the cursors by a bounded number of rows and bytes,
until it has passed the row that was last at the start. Later rows need no conversion. The cursors
are replicated, so all nodes convert the same values in the same entry, also across snapshots."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from itertools import islice
from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.base.context import Context
from coord.core.base.invariants import invariant
from coord.core.base.levels import VALUES_LEVEL
from coord.core.base.limits import Limits
from coord.core.base.table import GivenRow, Row, Table
from coord.core.domain import Chore, Domain, ValueTable
from coord.core.state import State

BYTES_AT_ONCE: Final = 1_048_576  # hashing them takes 3 ms; the last row may exceed this
_ROWS_FOR_A_STEP: Final = 4


class Cursor(NamedTuple):
    """The rows of a table that remain: those from the key `first` up to and including `last`."""

    first: Any
    last: Any


def _encode(name: str, cursor: Cursor) -> Row:
    return (name, cursor.first, cursor.last)


def _decode(row: GivenRow) -> tuple[str, Cursor]:
    return row[0], Cursor(_key_in(row[1]), _key_in(row[2]))


def _key_in(value: Any) -> Any:
    return tuple([_key_in(part) for part in value]) if isinstance(value, list | tuple) else value


class ConversionTables:
    """The cursors, and the tables that hold values with the tables of their domains. Both are keyed
    by the names of these tables."""

    __slots__ = ("cursors", "sources")

    def __init__(self, domains: Sequence[Domain], limits: Limits, parts: Mapping[str, Any]) -> None:
        self.cursors: Table[str, Cursor] = Table("conversions", _encode, _decode, place=790)
        self.sources: dict[str, tuple[ValueTable, Any]] = {
            source.table(parts[domain.name]).name: (source, parts[domain.name])
            for domain in domains
            for source in domain.value_tables
        }

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [self.cursors]


def _begin(ctx: Context, tables: ConversionTables, old_level: int) -> None:
    if not old_level < VALUES_LEVEL <= ctx.level:
        return
    for name, (source, of_domain) in tables.sources.items():
        table = source.table(of_domain)
        if len(table):
            last = next(table.keys_between(reverse=True))
            tables.cursors.insert(name, Cursor(next(iter(table)), last))


def _is_pending(tables: ConversionTables) -> bool:
    return tables.cursors.size > 0


def _convert_some(ctx: Context, tables: ConversionTables, max_steps: int) -> int:
    name, cursor = next(tables.cursors.items())
    source, of_domain = tables.sources[name]
    max_rows, until_size = max_steps * _ROWS_FOR_A_STEP, ctx.refs.size + BYTES_AT_ONCE
    remaining = source.table(of_domain).keys_between(*cursor, inclusive=(True, True))
    keys = list(islice(remaining, max_rows + 1))
    done = 0
    while done < min(len(keys), max_rows) and ctx.refs.size < until_size:
        source.convert(ctx, of_domain, keys[done])
        done += 1
    if done == len(keys):
        tables.cursors.remove(name)
    else:
        tables.cursors.replace(name, Cursor(keys[done], cursor.last))
    return done // _ROWS_FOR_A_STEP


def _check(state: State) -> None:
    if state.level < VALUES_LEVEL:
        tables: ConversionTables = state.parts["conversion"]
        unused = not _is_pending(tables) and not state.ctx.refs.count
        invariant(unused, "references need their feature level", state.level)


def _size(tables: ConversionTables) -> int:
    return 0


def conversion_of(domains: Sequence[Domain]) -> Domain:
    """Return the domain that converts the `value_tables` of these. It must follow them."""
    return Domain(
        "conversion",
        tables=partial(ConversionTables, domains),
        check=_check,
        size=_size,
        chore=Chore(90, _is_pending, _convert_some),
        level_raised=_begin,
    )
