"""The shop's books: a table of refunds, in the database at SUPPORT_DATABASE_URL. Without one, it is
in the SQLite file that SUPPORT_DATABASE names, or in the directory of `chaos run`."""

from __future__ import annotations

import functools
import os
import signal
import threading
from contextlib import suppress
from pathlib import Path
from typing import Any

import sqlalchemy as sa
from sqlalchemy.orm import Session
from sqlalchemy.schema import CreateTable

# `order` is not unique on purpose: the load test must be able to see a refund that is booked twice.
REFUNDS = sa.Table(
    "refunds",
    sa.MetaData(),
    sa.Column("id", sa.Integer, primary_key=True),
    sa.Column("order", sa.Integer, nullable=False),
    sa.Column("dollars", sa.Integer, nullable=False),
)
_creating = threading.Lock()


def _path() -> str:
    return os.environ.get("SUPPORT_DATABASE") or str(Path(os.environ["CHAOS_DIR"], "shop.db"))


def engine() -> sa.Engine:
    """Return the process's one engine, also if several threads ask for it first."""
    with _creating:
        return _engine()


@functools.cache
def _engine() -> sa.Engine:
    if url := os.environ.get("SUPPORT_DATABASE_URL"):
        return sa.create_engine(url)
    created = sa.create_engine(sa.URL.create("sqlite", database=_path()))

    @sa.event.listens_for(created, "connect")
    def prepare(connection: Any, _: object) -> None:
        connection.execute(str(CreateTable(REFUNDS, if_not_exists=True).compile(created)))

    _watch_commits(created)
    return created


def add_refund(session: Session, order: int, dollars: int) -> None:
    session.execute(REFUNDS.insert().values(order=order, dollars=dollars))


def remove_refund(session: Session, order: int) -> None:
    session.execute(REFUNDS.delete().where(REFUNDS.c.order == order))


def is_refunded(order: int) -> bool:
    with engine().connect() as connection:
        return bool(connection.scalar(sa.select(sa.exists().where(REFUNDS.c.order == order))))


def refunded_orders() -> list[int]:
    """Return the order number of each row."""
    with engine().connect() as connection:
        return list(connection.scalars(sa.select(REFUNDS.c.order)))


# ---- for the load test


def crash_request() -> Path:
    """While this file exists, the next worker that commits a refund deletes it and dies."""
    return Path(_path() + ".crash")


def crash() -> None:
    os.kill(os.getpid(), signal.SIGKILL)


def _watch_commits(watched: sa.Engine) -> None:
    @sa.event.listens_for(watched, "after_execute")
    def note_refund(connection: sa.Connection, statement: Any, *_: object) -> None:
        if isinstance(statement, sa.Insert) and statement.table is REFUNDS:
            connection.info["has_refund"] = True

    @sa.event.listens_for(watched, "checkin")
    def after_commit(_: object, record: Any) -> None:
        if record.info.pop("has_refund", False):
            with suppress(FileNotFoundError):
                crash_request().unlink()
                crash()
