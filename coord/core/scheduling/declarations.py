"""What each version of an application declares: schedules, mailbox agents, limits and workflows.

All versions share these objects, so only the declarations of the current version are in effect.
The others are kept for a promotion or a rollback. Each domain encodes its own, and registers a
function that applies them."""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum
from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.table import GivenRow, Row, Table

MAX_DECLARATIONS: Final = 1_000  # of one kind in one version, because one command applies them
MAX_DECLARED_BYTES: Final = 64 << 20  # in the cluster
ROW_BYTES: Final = 700


class Declared(IntEnum):
    """The numbers are stored."""

    RATE = 1
    AGENT = 2
    SCHEDULE = 3
    WORKFLOW = 4
    BUDGET = 5


class Declaration(NamedTuple):
    """`is_addition`: the object did not exist when the version first declared it."""

    row: Row
    size: int = ROW_BYTES
    is_addition: bool = False


Key = tuple[str, str, int, str]  # namespace, version, kind and name


class Declarations:
    """The declarations of all known versions. `coord.core.deployments` lists the table."""

    __slots__ = ("appliers", "rows", "size")

    def __init__(self) -> None:
        self.rows: Table[Key, Declaration] = Table(
            "version_declarations", _encode, _decode, place=705
        )
        self.appliers: dict[Declared, Callable[[Context, Name, GivenRow], None]] = {}
        self.size = 0  # derived

    def get(self, version: Name, kind: Declared, name: str) -> Declaration | None:
        """Return one declaration of a version."""
        return self.rows.get((version[0], version[1], int(kind), name))

    def of(self, version: Name, kind: Declared) -> dict[str, Declaration]:
        """Return a version's declarations of one kind, by name."""
        return {key[3]: self.rows[key] for key in self.rows.keys_between(*_span(version, kind))}

    def keep(
        self, ctx: Context, version: Name, kind: Declared, name: str, new: Declaration
    ) -> bool:
        """Add or replace a declaration. Return False if there is no capacity for it."""
        key, (low, high) = (version[0], version[1], int(kind), name), _span(version, kind)
        old = self.rows.get(key)
        growth = new.size - (0 if old is None else old.size)
        is_full = growth > 0 and self.size + growth > MAX_DECLARED_BYTES
        if is_full and not ctx.has_reserve("declared_bytes", new.size):
            return False
        if old is not None:
            new = new._replace(is_addition=old.is_addition)
            if not growth:
                self.rows.replace(key, new)
                return True
            self.size -= self.rows.remove(key).size  # so that the reserve sees the new size
        elif self.rows.rank(high) - self.rows.rank(low) >= MAX_DECLARATIONS:
            return False
        self.rows.insert(key, new)
        self.size += new.size
        return True

    def apply(self, ctx: Context, version: Name) -> None:
        """Put all declarations of a version into effect."""
        for kind in sorted(self.appliers):
            for name, one in self.of(version, kind).items():
                self.appliers[kind](ctx, (version[0], name), one.row)

    def apply_changes(self, ctx: Context, former: Name, version: Name, *, adds: bool) -> None:
        """Apply what a version declares differently from the former one and, with `adds`, what
        the former one does not declare. Everything else stays as an operator has left it."""
        for kind in sorted(self.appliers):
            before = self.of(former, kind)
            for name, one in self.of(version, kind).items():
                if before[name].row != one.row if name in before else adds:
                    self.appliers[kind](ctx, (version[0], name), one.row)

    def count(self, version: Name) -> int:
        """Return the number of a version's declarations."""
        low, high = _span(version, min(Declared))[0], _span(version, max(Declared))[1]
        return self.rows.rank(high) - self.rows.rank(low)

    def purge(self, version: Name) -> None:
        """Remove the declarations of an evicted version."""
        for kind in Declared:
            for key in list(self.rows.keys_between(*_span(version, kind))):
                self.size -= self.rows.remove(key).size


def without_declarer(command: Any) -> None:
    """Below `DECLARATIONS_LEVEL`, every declaration takes effect immediately."""
    command.version = None


def _span(version: Name, kind: Declared) -> tuple[Key, Key]:
    return (version[0], version[1], int(kind), ""), (version[0], version[1], int(kind) + 1, "")


def _encode(key: Key, one: Declaration) -> Row:
    return (*key, *one)


def _decode(row: GivenRow) -> tuple[Key, Declaration]:
    return (row[0], row[1], row[2], row[3]), Declaration(_as_tuples(row[4]), row[5], row[6])


def _as_tuples(value: Any) -> Any:
    return tuple([_as_tuples(one) for one in value]) if isinstance(value, (list, tuple)) else value
