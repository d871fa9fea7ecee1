"""SQL databases for tests, and a ledger table in them that shows every write that has committed."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from tests.support.ports import free_port


class Base(DeclarativeBase):
    pass


class Booking(Base):
    """Only `reference` is unique, so a repeated write shows as a second row."""

    __tablename__ = "bookings"
    id: Mapped[int] = mapped_column(primary_key=True)
    text: Mapped[str]
    reference: Mapped[str | None] = mapped_column(unique=True)


def book(session: Session, text: str, reference: str | None = None) -> int:
    session.add(booking := Booking(text=text, reference=reference))
    session.flush()
    return booking.id


class Database:
    """A database with an empty ledger. `engine` is a blocking one."""

    def __init__(self, url: str) -> None:
        self.url, self.engine = url, sa.create_engine(url)
        if url.startswith("sqlite"):
            sa.event.listen(self.engine, "connect", _without_fsync)
        self._observer = sa.create_engine(url)  # tests inject no faults into this one
        self.reset()

    def reset(self) -> None:
        self.execute("DROP TABLE IF EXISTS coord_transactions")
        Base.metadata.drop_all(self._observer)
        Base.metadata.create_all(self._observer)

    def execute(self, statement: str, **parameters: object) -> list[sa.Row]:
        with self._observer.begin() as connection:
            result = connection.execute(sa.text(statement), parameters)
            return list(result) if result.returns_rows else []

    def rows(self) -> dict[int, str]:
        return dict(map(tuple, self.execute("SELECT id, text FROM bookings ORDER BY id")))

    def texts(self) -> list[str]:
        return list(self.rows().values())

    def markers(self) -> list[str]:
        """Return the task of each marker."""
        rows = self.execute("SELECT task_id FROM coord_transactions WHERE task_id != ''")
        return sorted(task for (task,) in rows)

    def close(self) -> None:
        """A cancelled transaction's thread may still be rolling back, and `dispose` would leave
        its connection open."""
        deadline = time.monotonic() + 30
        while self.engine.pool.checkedout():
            assert time.monotonic() < deadline, "a connection was never returned to the pool"
            time.sleep(0.01)
        self.engine.dispose()
        self._observer.dispose()


def _without_fsync(connection, _) -> None:
    connection.execute("PRAGMA synchronous = OFF")


def sqlite(folder: str | Path) -> contextlib.closing[Database]:
    return contextlib.closing(Database(f"sqlite:///{folder}/ledger.db"))


class PostgreSQL:
    """A server on loopback, which keeps its data and its port when it restarts."""

    def __init__(self, initdb: Path, folder: str) -> None:
        user = "nobody" if os.geteuid() == 0 else None  # it refuses to run as root
        if user:
            shutil.chown(folder, user)
        self._options = {"user": user, "cwd": folder, "env": {"LC_ALL": "C"}}
        create = [initdb, "-D", "data", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-sync"]
        subprocess.run(create, check=True, stdout=subprocess.DEVNULL, **self._options)
        port, self._log = free_port(), Path(folder, "log")
        self._command = [initdb.with_name("postgres"), "-D", "data", "-h", "127.0.0.1"]
        self._command += ["-p", str(port), "-k", "", "-F", "-c", "deadlock_timeout=50ms"]
        self._process: subprocess.Popen[bytes] | None = None
        self.url = f"postgresql+psycopg://postgres@127.0.0.1:{port}/postgres"

    def start(self) -> None:
        """Start the server, unless it is running."""
        if self._process is not None:
            return
        with self._log.open("w") as log:
            self._process = subprocess.Popen(self._command, stdout=log, stderr=log, **self._options)
        while "ready to accept connections" not in self._log.read_text():
            assert self._process.poll() is None, self._log.read_text()
            time.sleep(0.02)

    def stop(self) -> None:
        """Stop the server if it is running, without waiting for its clients."""
        if self._process is not None:
            self._process.send_signal(signal.SIGINT)
            self._process.wait()
            self._process = None


@contextlib.contextmanager
def postgresql() -> Iterator[PostgreSQL]:
    """Run a server. Skips the test if PostgreSQL is missing."""
    found = [shutil.which("initdb"), *Path("/usr/lib/postgresql").glob("*/bin/initdb")]
    initdb = next((Path(one).resolve() for one in found if one), None)
    if initdb is None:
        pytest.skip("PostgreSQL is not installed: apt-get install postgresql")
    with tempfile.TemporaryDirectory(prefix="coord-postgresql-") as folder:
        server = PostgreSQL(initdb, folder)
        try:
            server.start()
            yield server
        finally:
            server.stop()


@contextlib.contextmanager
def postgresql_server() -> Iterator[str]:
    """Run a server, and yield its URL."""
    with postgresql() as server:
        yield server.url
