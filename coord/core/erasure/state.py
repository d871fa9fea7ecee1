"""What an erasure works on. The domain has no rows of its own."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.auth.state import AuthTables
from coord.core.base.table import Table
from coord.core.boards.store import BoardStore
from coord.core.costs.state import CostTables
from coord.core.history.state import HistoryTables
from coord.core.kv.store import KvStore
from coord.core.mailboxes.state import MailboxTables
from coord.core.schedules.state import ScheduleTables
from coord.core.tasks.tables import TaskTables
from coord.core.workflows.state.tables import FlowTables

_MAX_DIGITS: Final = 18  # SQLite stores signed 64-bit integers


class ErasureTables:
    """The tables of the other domains."""

    __slots__ = ("auth", "boards", "costs", "flows", "history", "kv", "mail", "schedules", "tasks")

    def __init__(self, parts: Mapping[str, Any]) -> None:
        self.tasks: TaskTables = parts["tasks"]
        self.auth: AuthTables = parts["auth"]
        self.flows: FlowTables = parts["workflows"]
        self.mail: MailboxTables = parts["mailboxes"]
        self.boards: BoardStore = parts["boards"].store
        self.schedules: ScheduleTables = parts["schedules"]
        self.history: HistoryTables = parts["history"]
        self.costs: CostTables = parts["costs"]
        self.kv: KvStore = parts["kv"]

    def tables(self) -> list[Table[Any, Any]]:
        return []


class Found(NamedTuple):
    """See coord.v1.Erasable."""

    name: str = ""
    matches: bool = False
    differs: bool = False
    serial: int = 0
    parent: int = 0
    workflow_id: str = ""
    forked_from: str = ""
    mailbox: str = ""
    is_workflow: bool = False
    running: bool = False
    needed: bool = False
    recorded: int = 0


class Wanted(NamedTuple):
    """See coord.v1.FindErasableRequest."""

    namespace: str
    labels: Mapping[str, str]
    prefixes: tuple[str, ...]

    def compare(self, name: str, labels: Iterable[tuple[str, str]]) -> Found:
        """Return a record with these labels. Nothing matches an empty selection."""
        equal = [self.labels[key] == value for key, value in labels if key in self.labels]
        return Found(name, 0 < sum(equal) == len(self.labels), not all(equal))


def key_text(parts: Iterable[int | str | bytes]) -> str:
    """Return the parts of a table's key as text."""
    encoded = [part.encode() if isinstance(part, str) else part for part in parts]
    return ".".join([part.hex() if isinstance(part, bytes) else str(part) for part in encoded])


def key_parts(text: str, shape: tuple[type, ...]) -> tuple[Any, ...] | None:
    """Reverse `key_text`. Return None unless the parts have these types."""
    try:
        return tuple([_part(one, kind) for one, kind in zip(text.split("."), shape, strict=True)])
    except ValueError:
        return None


def _part(text: str, kind: type) -> int | str | bytes:
    if kind is not int:
        return bytes.fromhex(text).decode() if kind is str else bytes.fromhex(text)
    if not (text.isascii() and text.isdigit()) or len(text) > _MAX_DIGITS:
        raise ValueError(text)
    return int(text)
