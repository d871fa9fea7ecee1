"""Connections and transactions that behave alike on every engine.

The functions here block. `off_loop` runs them in a thread, or in SQLAlchemy's greenlet bridge if
the engine is async."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any, Final, NoReturn, TypeAlias, TypeVar

from sqlalchemy import Connection, Engine, event, exc, pool, util

from agentnode import PermanentError
from agentnode.base.outage import mark_outage

if TYPE_CHECKING:  # it needs greenlet, which a blocking engine does not
    from sqlalchemy.ext.asyncio import AsyncEngine

_T = TypeVar("_T")
AnyEngine: TypeAlias = "Engine | AsyncEngine"

_CONFLICT_STATES: Final = ("40001", "40P01")  # serialization failure, deadlock
_SQLITE_CONFLICTS: Final = (5, 6)  # SQLITE_BUSY, SQLITE_LOCKED
_NO_SAVEPOINT_STATES: Final = ("3B001", "25P01")  # unknown savepoint, no open transaction
_DUPLICATE_STATE: Final = "23505"
_READ_ONLY_STATE: Final = "25006"
_IS_READ_ONLY: Final = (
    "SELECT pg_is_in_recovery() OR current_setting('default_transaction_read_only')::bool"
)
# A connection error, too many connections, and a server that is stopping or starting.
_UNAVAILABLE_STATES: Final = ("08", "53300", "57P01", "57P02", "57P03")
# libpq reports no state for a failed connection, so these texts show that waiting will not help.
_MISCONFIGURED: Final = re.compile(
    "authentication failed|no password|does not exist|pg_hba|permission denied|not permitted"
    "|certificate|invalid|does not support SSL"
)
_ENDS_TRANSACTION: Final = re.compile(
    r"\s*(COMMIT|END|ROLLBACK|ABORT)(\s+(WORK|TRANSACTION))?(\s+AND(\s+NO)?\s+CHAIN)?[\s;]*", re.I
)


class TransientError(Exception):
    """The transaction should be tried again."""


def check_engine(engine: object) -> None:
    """Raise PermanentError unless this is an engine that can isolate concurrent transactions."""
    inner = getattr(engine, "sync_engine", engine)
    if not isinstance(inner, Engine) or hasattr(engine, "sync_connection"):
        raise PermanentError(
            f"a SQLAlchemy engine is required, not {type(engine).__name__}: pass the result of"
            " create_engine or create_async_engine"
        )
    if inner.dialect.name not in ("postgresql", "sqlite"):
        # MySQL, for example, commits at every DDL statement, and cannot roll back some tables.
        raise PermanentError(
            f"only PostgreSQL and SQLite are supported, not {inner.dialect.name}: write in a step,"
            " and store ctx.idempotency_key in a unique column"
        )
    if inner is engine and inner.dialect.is_async:
        raise PermanentError("the engine has an async driver: pass the AsyncEngine itself")
    if isinstance(inner.pool, pool.StaticPool | pool.SingletonThreadPool):
        raise PermanentError(
            f"the engine uses {type(inner.pool).__name__}, as in-memory SQLite does, so it cannot"
            " give each transaction its own connection: use a database file and the default pool"
        )


async def off_loop(engine: AnyEngine, work: Callable[[Engine], _T]) -> _T:
    """Return the result of blocking database code, without blocking the event loop."""
    if isinstance(engine, Engine):
        return await asyncio.to_thread(work, engine)
    return await util.greenlet_spawn(work, engine.sync_engine)


def connect(engine: Engine) -> Connection:
    """Open a connection. If the server is unavailable, the error is marked as an outage."""
    try:
        return engine.connect()
    except Exception as error:
        if _is_unavailable(error, engine):
            mark_outage(error)
        raise


def _is_unavailable(error: Exception, engine: Engine) -> bool:
    if state := _state(error):
        return state.startswith(_UNAVAILABLE_STATES)
    if "hosts match the target attribute" in str(error):  # asyncpg has found no primary
        return True
    is_of_driver = isinstance(error, exc.OperationalError | exc.InterfaceError)
    is_of_network = isinstance(error, OSError) or (is_of_driver and engine.name == "postgresql")
    return is_of_network and not _MISCONFIGURED.search(str(error))


def is_transient(error: BaseException | None) -> bool:
    """Return whether an error, or its cause, is a conflict or a broken connection."""
    seen = set[int]()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        if isinstance(error, TransientError | exc.TimeoutError):  # the pool's timeout
            return True
        if isinstance(error, exc.DBAPIError):
            is_locked = getattr(error.orig, "sqlite_errorcode", 0) & 0xFF in _SQLITE_CONFLICTS
            return error.connection_invalidated or is_locked or _state(error) in _CONFLICT_STATES
        error = error.__cause__
    return False


def is_duplicate(error: exc.DBAPIError) -> bool:
    """Return whether an insert has violated a constraint."""
    return isinstance(error, exc.IntegrityError) or _state(error) == _DUPLICATE_STATE


def has_lost_savepoint(error: exc.DBAPIError) -> bool:
    """Return whether a savepoint could not be released because its transaction had ended."""
    return _state(error) in _NO_SAVEPOINT_STATES or str(error.orig).startswith("no such savepoint")


def _state(error: Exception) -> str | None:
    """Return the SQLSTATE. pg8000 has only the fields of the server's message, as its argument."""
    own: Any = getattr(error, "orig", error)
    fields = next(iter(getattr(own, "args", ())), None)
    state = getattr(own, "sqlstate", None) or getattr(own, "pgcode", None)
    return state or (fields.get("C") if isinstance(fields, dict) else None)


def _has_disconnected(error: Exception) -> bool:
    return any(getattr(one, "connection_invalidated", False) for one in (error, error.__cause__))


def _is_demoted(connection: Connection) -> bool:
    """Return whether the server accepts no writes at all, as after a failover."""
    connection.rollback()
    return bool(connection.exec_driver_sql(_IS_READ_ONLY).scalar())


@contextmanager
def closing(connection: Connection) -> Iterator[Connection]:
    """Close a connection at the end of the block, and roll back what it has not committed. If the
    connection has broken or its server is read-only, the block's error is marked as an outage."""
    try:
        yield connection
    except Exception as error:
        if _has_disconnected(error):
            mark_outage(error)
        # After a failed commit, SQLAlchemy would return it to the pool in mid-transaction.
        if not (connection.closed or connection.invalidated):
            try:
                connection.connection.rollback()
                if _state(error) == _READ_ONLY_STATE and _is_demoted(connection):
                    mark_outage(error)
                    connection.invalidate()  # a new one may reach the new primary
            except Exception:
                connection.invalidate()
        raise
    finally:
        with suppress(exc.DBAPIError):  # it must not hide the outcome of the block
            connection.close()


def begin(connection: Connection, *, exclusive: bool = True) -> None:
    """Begin a transaction. An `exclusive` one takes SQLite's write lock first, so it waits for
    other writers instead of conflicting with them. Raises PermanentError in autocommit mode."""
    connection.begin()
    driver: Any = connection.connection.dbapi_connection
    if connection.dialect.name == "sqlite":
        driver = connection.connection.driver_connection
        driver = getattr(driver, "_conn", driver)  # aiosqlite wraps the standard connection
    # The sqlite3 module begins only at the first write, which would leave reads unprotected.
    needs_begin = connection.dialect.name == "sqlite" and not driver.in_transaction
    if getattr(driver, "autocommit", None) is True or (
        needs_begin and driver.isolation_level is None
    ):
        raise PermanentError(
            "the engine is in AUTOCOMMIT mode, so it cannot roll back: pass an engine with another"
            ' isolation level, such as engine.execution_options(isolation_level="SERIALIZABLE")'
        )
    if needs_begin:
        connection.exec_driver_sql("BEGIN IMMEDIATE" if exclusive else "BEGIN")


@contextmanager
def kept_open(connection: Connection, name: str) -> Iterator[None]:
    """Raise PermanentError if the function `name` ends the connection's transaction."""

    def refuse(*_: object) -> NoReturn:
        raise PermanentError(
            f"{name!r} tried to end its transaction through the connection, which would separate"
            " its writes from their record: return to commit, or raise an exception to roll back"
        )

    def check(_connection: object, _cursor: object, statement: str, *_: object) -> None:
        if _ENDS_TRANSACTION.fullmatch(statement):
            refuse()

    began = connection.get_transaction()
    listeners: dict[str, Callable[..., None]] = {"commit": refuse, "before_cursor_execute": check}
    for kind, listener in listeners.items():
        event.listen(connection, kind, listener)
    try:
        yield
    finally:
        for kind, listener in listeners.items():
            event.remove(connection, kind, listener)
    if began is None or not began.is_active:
        refuse()
