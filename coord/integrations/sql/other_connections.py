"""Rejects the writes that a transaction's function makes on other connections. Each try would
repeat them, and a rollback would not undo them."""

from __future__ import annotations

import functools
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final, NoReturn

from sqlalchemy import Connection, Engine, event

_WRITE: Final = re.compile(
    r"(?>\s|--[^\n]*+|/\*.*?\*/)*+"  # comments
    r"(?:(?:INSERT|UPDATE|DELETE|MERGE|REPLACE|TRUNCATE)\b"
    r"|WITH\b.*?[()]\s*(?:INSERT\s+(?:INTO|OR)|DELETE\s+FROM|MERGE\s+INTO|UPDATE\s+\S+.*?\sSET)\s)",
    re.IGNORECASE | re.DOTALL,
)
_check: ContextVar[Callable[[Connection], None] | None] = ContextVar("sql_writes", default=None)


@contextmanager
def writing_only_to(own: Connection, refuse: Callable[[], NoReturn]) -> Iterator[None]:
    """Call `refuse` before the block writes to any other SQLAlchemy connection."""
    is_open = True  # a task that the block has started keeps its context

    def check(connection: Connection) -> None:
        if is_open and connection is not own:
            refuse()

    _listen()
    _check.set(check)
    try:
        yield
    finally:
        is_open = False
        _check.set(None)


@functools.cache  # once in each process
def _listen() -> None:
    event.listen(Engine, "before_cursor_execute", _before_statement)


def _before_statement(connection: Connection, _cursor: object, statement: str, *_: object) -> None:
    if (check := _check.get()) is not None and _WRITE.match(statement):
        check(connection)
