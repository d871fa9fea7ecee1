"""The settings of a connection with which a function selects its tenant: the role, the search path
and SQLAlchemy's schema map. A marker must be written where it was looked for, so its insert uses
the settings from before the function."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection

# In this order, because setting the first resets the second.
_NAMES: Final = ("session_authorization", "role", "search_path")
_COLUMNS: Final[list[Any]] = [sa.literal_column(f"current_setting('{name}')") for name in _NAMES]


def columns(connection: Connection) -> Sequence[Any]:
    """Return the expressions that read the database's settings. SQLite has none."""
    return _COLUMNS if connection.dialect.name == "postgresql" else ()


class Settings:
    """The settings of a connection, given the `values` of their `columns`."""

    def __init__(self, connection: Connection, values: Sequence[str]) -> None:
        self._connection, self._values = connection, tuple(values)
        self._schemas = connection.get_execution_options().get("schema_translate_map")
        self._were_changed = False

    @contextmanager
    def restored(self) -> Iterator[None]:
        """Use these settings for a block. Deferred triggers then get the function's again."""
        own = self._read()
        self._were_changed = own != self._values
        self._connection.execution_options(schema_translate_map=self._schemas)
        if self._were_changed:
            self._write(self._values, is_local=True)
        yield
        if self._were_changed:
            self._write(own, is_local=True)

    def reset(self) -> None:
        """After the commit, undo a `SET` without `LOCAL`. The next call on this pooled connection
        would otherwise keep its marker in another table than a retry on a new connection."""
        if not self._were_changed:
            return
        try:
            if self._read() != self._values:
                self._write(self._values, is_local=False)
            self._connection.commit()
        except Exception:  # the transaction has committed, so its call must succeed
            self._connection.invalidate()

    def _read(self) -> tuple[str, ...]:
        return tuple(self._connection.execute(sa.select(*_COLUMNS)).one()) if self._values else ()

    def _write(self, values: Sequence[str], *, is_local: bool) -> None:
        pairs = zip(_NAMES, values, strict=True)
        self._connection.execute(sa.select(*[sa.func.set_config(*one, is_local) for one in pairs]))
