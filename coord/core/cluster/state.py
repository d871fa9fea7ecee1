"""The settings of the whole cluster, which are part of the replicated state.

compact_after   the revision at which COMPACT_TASKS_LEVEL was reached
quota_bytes     the maximum size of the state; if missing, the leader derives it from its memory
disk_quota      the maximum size of the values on disk; if missing, the free space decides
spared_through  the revision at which SPARING_LEVEL was reached, unless that is 0
calls_since     when an upgrade let the history record model calls, in Unix milliseconds
guarded         1 once access control is enabled; it cannot be disabled again

`coord.core.cluster.hold` adds those of a restored cluster, and `coord.core.idle_queues` its own."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from coord.core.base.context import Context
from coord.core.base.limits import Limits
from coord.core.base.table import GivenRow, Row, Table

_COMPACT_AFTER: Final = "compact_after"
_QUOTA_BYTES: Final = "quota_bytes"
_DISK_QUOTA: Final = "disk_quota"
CALLS_SINCE: Final = "calls_since"
SPARED_THROUGH: Final = "spared_through"
GUARDED: Final = "guarded"


def _encode(name: str, value: int) -> Row:
    return (name, value)


def _decode(row: GivenRow) -> tuple[str, int]:
    return row[0], row[1]


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> Table[str, int]:
    """Return the table of settings by name."""
    return Table("settings", _encode, _decode, place=120)


def tables_size(tables: Table[str, int]) -> int:
    """Return 0: there are so few settings that they do not count."""
    return 0


def note_level_1(ctx: Context, tables: Table[str, int]) -> None:
    """Record the revision at which COMPACT_TASKS_LEVEL is reached."""
    put_setting(tables, _COMPACT_AFTER, ctx.revision)


def level_1_since(tables: Table[str, int]) -> int | None:
    """Return the revision at which COMPACT_TASKS_LEVEL was reached, or None below it."""
    return tables.get(_COMPACT_AFTER)


def quota_bytes(tables: Table[str, int]) -> int:
    """Return the maximum size of the state, or 0 if none is set."""
    return tables.get(_QUOTA_BYTES) or 0


def set_quota_bytes(tables: Table[str, int], limit_bytes: int) -> None:
    """Set the quota, or remove it if `limit_bytes` is 0."""
    if limit_bytes:
        put_setting(tables, _QUOTA_BYTES, limit_bytes)
    else:
        tables.remove(_QUOTA_BYTES)


def disk_quota_bytes(tables: Table[str, int]) -> int:
    """Return the maximum size of the values on disk, or 0 if none is set."""
    return tables.get(_DISK_QUOTA) or 0


def set_disk_quota_bytes(tables: Table[str, int], limit_bytes: int) -> None:
    """Set the disk quota, or remove it if `limit_bytes` is 0."""
    if limit_bytes:
        put_setting(tables, _DISK_QUOTA, limit_bytes)
    else:
        tables.remove(_DISK_QUOTA)


def is_guarded(tables: Table[str, int]) -> bool:
    """Return whether access control is enabled."""
    return GUARDED in tables


def guard(tables: Table[str, int]) -> None:
    """Enable access control."""
    put_setting(tables, GUARDED, 1)


def put_setting(tables: Table[str, int], name: str, value: int) -> None:
    """Add or replace a setting."""
    if name in tables:
        tables.replace(name, value)
    else:
        tables.insert(name, value)
