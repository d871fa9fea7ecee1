"""The table of markers, which has one row for each call of `transaction`.

A row with an outcome was committed together with the application's writes. A row without one is a
fence: the call has failed under that fencing token, and an earlier holder of the task, which may be
frozen just before its commit, must not commit any more. The primary key decides every race."""

from __future__ import annotations

import time
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection, exc
from sqlalchemy.schema import CreateTable

from agentnode import PermanentError, TaskCancelledError
from coord.integrations.sql import tenancy
from coord.integrations.sql.database import TransientError, begin, is_duplicate, is_transient

TABLE: Final = sa.Table(
    "coord_transactions",
    sa.MetaData(),
    sa.Column("idempotency_key", sa.String(36), primary_key=True),
    sa.Column("cluster_id", sa.Text, nullable=False),
    sa.Column("namespace", sa.Text, nullable=False),
    sa.Column("task_id", sa.Text, nullable=False),
    sa.Column("submitted_unix_ms", sa.BigInteger, nullable=False),
    sa.Column("fencing_token", sa.BigInteger, nullable=False),
    sa.Column("written_unix_ms", sa.BigInteger, nullable=False),
    sa.Column("outcome", sa.LargeBinary),
)
_IS_OWN: Final = TABLE.c.idempotency_key == sa.bindparam("key")
# It always has one row, which also carries the connection's settings.
_FIND: Final = sa.select(TABLE.c.outcome, TABLE.c.fencing_token).select_from(
    sa.select(sa.literal_column("1").label("one")).subquery().outerjoin(TABLE, _IS_OWN)
)
_DELETE_FENCE: Final = TABLE.delete().where(
    _IS_OWN, TABLE.c.outcome.is_(None), TABLE.c.fencing_token <= sa.bindparam("token")
)


def now_ms() -> int:
    """Return the time by which rows are dated."""
    return time.time_ns() // 1_000_000


def select(connection: Connection, query: Any, parameters: Any = None) -> list[Any]:
    """Read from the table, which is created if necessary. This is a transaction of its own, or
    serializable transactions would conflict over the table although their data is unrelated."""

    def read() -> list[Any]:
        try:
            return list(connection.execute(query, parameters))
        finally:
            connection.rollback()

    try:
        return read()
    except exc.DBAPIError as error:
        if is_transient(error):
            raise
    problem = None
    try:
        begin(connection)
        TABLE.create(connection, checkfirst=True)
        connection.commit()
    except exc.DBAPIError as error:  # another worker may have created it at the same time
        if is_transient(error):
            raise
        problem = error
        connection.rollback()
    try:
        return read()
    except exc.DBAPIError as error:
        if problem is None or is_transient(error):
            raise
    statement = " ".join(str(CreateTable(TABLE).compile(connection)).split())
    reason = str(problem.orig).partition("\n")[0]
    raise PermanentError(
        f"the table {TABLE.name} does not exist, and cannot be created ({reason}). Create it, and"
        f" grant SELECT, INSERT and DELETE on it: {statement}"
    )


class Marker:
    """The row of one call. `owner` has the columns that identify its task."""

    def __init__(self, key: str, token: int, **owner: object) -> None:
        self._key, self._token, self._owner = key, token, owner
        self._has_fence = self._has_inserted = False

    def outcome(self, connection: Connection) -> bytes | None:
        """Return the committed outcome, if there is one. Raises TaskCancelledError if a later
        holder of the task has left a fence."""
        return self.find(connection)[0]

    def find(self, connection: Connection) -> tuple[bytes | None, tenancy.Settings]:
        """Return the same as `outcome`, and the settings under which it was read."""
        query = _FIND.add_columns(*tenancy.columns(connection))
        [(outcome, token, *values)] = select(connection, query, {"key": self._key})
        if outcome is not None and token == self._token and not self._has_inserted:
            # Test clusters all start at the same virtual time, so their keys repeat.
            raise PermanentError(
                f"{TABLE.name} has a row for this call that another cluster has written:"
                " empty that table before each test, together with your own"
            )
        if outcome is None and token is not None:
            if token > self._token:
                raise TaskCancelledError("lease lost: another worker has taken over the task")
            self._has_fence = True
        return None if outcome is None else bytes(outcome), tenancy.Settings(connection, values)

    def insert(self, connection: Connection, outcome: bytes | None) -> None:
        """Add the row to the open transaction. This waits for another transaction that has added
        it, and raises TransientError if that one commits."""
        if self._has_fence:
            connection.execute(_DELETE_FENCE, {"key": self._key, "token": self._token})
        self._has_inserted = True
        row = {"idempotency_key": self._key, "fencing_token": self._token, "outcome": outcome}
        try:
            connection.execute(TABLE.insert(), {**row, **self._owner, "written_unix_ms": now_ms()})
        except exc.DBAPIError as error:
            if not is_duplicate(error):
                raise
            raise TransientError(f"cannot add a row to {TABLE.name}: {error.orig}") from None
