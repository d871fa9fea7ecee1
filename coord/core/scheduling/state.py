"""The state of scheduling: tables of named limits, workers and tenants, with events and sizes."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import Enum
from typing import Any, Final

from coord.core.base.context import Context
from coord.core.base.limits import Limits
from coord.core.base.names import Name
from coord.core.base.sizes import ITEM_BYTES, labels_size
from coord.core.base.table import Table
from coord.core.scheduling.lanes import Key
from coord.core.scheduling.limits.limits import (
    KeyName,
    Limit,
    LimitKey,
    Rekeying,
    decode_key,
    decode_limit,
    decode_override,
    decode_rekeying,
    encode_key,
    encode_limit,
    encode_override,
    encode_rekeying,
)
from coord.core.scheduling.mentions import Mentions
from coord.core.scheduling.needs import ORDERED, Needs
from coord.core.scheduling.policies import Turns, decode_turns, encode_turns
from coord.core.scheduling.rivals import TURN_BYTES, LimitTurn, RivalIndex, decode_turn, encode_turn
from coord.core.scheduling.tenants import (
    Account,
    AccountKey,
    decode_account,
    decode_floor,
    encode_account,
    encode_floor,
)
from coord.core.scheduling.versions import Versions
from coord.core.scheduling.workers import Worker, decode_worker, encode_worker
from coord.core.sessions.state import SessionTables

WORKER: Final = 4  # a session resource; key: session id
KEY_TIMER: Final = 6  # ident: key name; in cluster time and, for budget periods, in Unix time
LIMIT_TURN_TIMER: Final = 810  # ident: the scope of a `LimitTurn`


class SchedulingEvent(Enum):
    """An event for waiting claims and handlers: something may have become available."""

    LIMIT_FREED = 1  # subject: the limit
    WORKER_CHANGED = 2  # subject: decimal session id; its offer, or what is free of it
    KEY_OPENED = 3  # subject: a limit; one of its keys has room for ready tasks
    KEY_FREED = 4  # subject: `subject_of` a key; for handlers that wait for it
    REJECTIONS_ENDED = 40  # subject: a queue; a worker that has rejected payloads in it has left


class SchedulingTables:
    """What decides, beside the tasks themselves, which of them is handed out to whom."""

    __slots__ = (
        "accounts",
        "floors",
        "hard_budgets",
        "in_use",
        "keyed",
        "keys",
        "keys_in_use",
        "limit_keyed",
        "limit_keys",
        "limit_turns",
        "limits",
        "mentions",
        "overridden",
        "overrides",
        "rekeyings",
        "rivals",
        "sessions",
        "turns",
        "versions",
        "workers",
        "workers_size",
    )

    def __init__(self, sessions: SessionTables) -> None:
        self.sessions = sessions
        self.limits: Table[Name, Limit] = Table("limits", encode_limit, decode_limit, place=130)
        self.workers: Table[int, Worker] = Table("workers", encode_worker, decode_worker, place=140)
        self.accounts: Table[AccountKey, Account] = Table(
            "accounts", encode_account, decode_account, place=150
        )
        self.floors: Table[Name, int] = Table("floors", encode_floor, decode_floor, place=160)
        # Of workers, where the placement of a queue has them take turns.
        self.turns: Table[Name, Turns] = Table("turns", encode_turns, decode_turns, place=200)
        self.limit_keys: Table[KeyName, LimitKey] = Table(
            "limit_keys", encode_key, decode_key, place=190
        )
        self.overrides: Table[KeyName, int] = Table(
            "budget_overrides", encode_override, decode_override, place=195
        )
        self.limit_turns: Table[KeyName, LimitTurn] = Table(
            "limit_turns", encode_turn, decode_turn, place=197
        )
        # Changes of limits with keys that go on in the next entries.
        self.rekeyings: Table[Name, Rekeying] = Table(
            "rekeyings", encode_rekeying, decode_rekeying, place=210
        )
        self.versions = Versions()  # `coord.core.deployments` lists its table
        # ---- derived
        self.mentions = Mentions()
        self.rivals = RivalIndex()
        self.keyed: dict[Name, None] = {}  # limits that have keys, or had them until now
        self.keys: dict[KeyName, Key] = {}  # those that ready tasks need
        self.overridden: dict[Name, int] = {}  # the number of overrides of a limit; never 0
        self.hard_budgets: dict[str, set[str]] = {}  # their names by namespace; never empty
        self.keys_in_use: dict[Name, int] = {}  # how many keys of a limit running tasks have
        # What running tasks have of named limits, whether these exist or not; none is 0.
        self.in_use: dict[Name, int] = {}
        self.workers_size = 0  # bytes of all workers
        # A hook of `coord.core.costs`, which gets the namespace and the label of a keyed limit.
        self.limit_keyed: Callable[[Context, Name], None]

    def tables(self) -> list[Table[Any, Any]]:
        """Those with rows."""
        return [
            self.limits,
            self.workers,
            self.accounts,
            self.floors,
            self.turns,
            self.limit_keys,
            self.overrides,
            self.limit_turns,
            self.rekeyings,
        ]


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> SchedulingTables:
    """Make the tables. Workers are sessions."""
    return SchedulingTables(parts["sessions"])


def index_limit(tables: SchedulingTables, name: Name) -> None:
    """Update `hard_budgets` for a limit that was set, deleted or restored."""
    limit, names = tables.limits.get(name), tables.hard_budgets.setdefault(name[0], set())
    if limit is not None and limit.budget is not None and limit.budget.is_hard:
        names.add(name[1])
    else:
        names.discard(name[1])
    if not names:
        del tables.hard_budgets[name[0]]


def forget_turns(tables: SchedulingTables, queue: Name) -> None:
    """Forget which worker of a queue is next."""
    if queue in tables.turns:
        tables.turns.remove(queue)


def worker_for_edit(tables: SchedulingTables, session_id: int) -> Worker:
    """The offer of a session; until it declares one, it handles all types and has its labels."""
    if session_id not in tables.workers:
        session = tables.sessions.sessions[session_id]
        worker = Worker(session_id, labels=session.labels)
        tables.workers.insert(session_id, worker)
        tables.workers_size += worker_size(worker)
        tables.sessions.hold(session_id, WORKER, session_id)
    return tables.workers.edit(session_id)


def note_code(tables: SchedulingTables, session_id: int, code: str) -> str:
    """Record the fingerprint of a worker's code, unless it has one. Return the one that holds."""
    worker = worker_for_edit(tables, session_id)
    if not worker.code:
        worker.code = code
        tables.workers_size += len(code)
        tables.sessions.workers_version += 1
    return worker.code


LIMIT_BYTES: Final = 1_200
WORKER_BYTES: Final = 900
ACCOUNT_BYTES: Final = 600
FLOOR_BYTES: Final = 250
KEY_BYTES: Final = 1_000  # of a limit: something is in use of it, or was spent
_OVERRIDE_BYTES: Final = 500
WAITING_KEY_BYTES: Final = 1_500  # ready tasks need it
_LANE_BYTES: Final = 1_300
_LINE_BYTES: Final = 800  # of an ordered key


def tables_size(tables: SchedulingTables) -> int:
    """The bytes of all tables."""
    return (
        len(tables.limits) * LIMIT_BYTES
        + tables.workers_size
        + len(tables.accounts) * ACCOUNT_BYTES
        + len(tables.floors) * FLOOR_BYTES
        + len(tables.limit_keys) * KEY_BYTES
        + len(tables.overrides) * _OVERRIDE_BYTES
        + len(tables.limit_turns) * TURN_BYTES
        + len(tables.keys) * WAITING_KEY_BYTES
    )


def worker_size(worker: Worker) -> int:
    """The bytes of a worker."""
    size = WORKER_BYTES + labels_size(worker.labels) + len(worker.code)
    for kind in worker.types:
        size += ITEM_BYTES + len(kind)
    for name, _ in worker.resources:
        size += ITEM_BYTES + len(name)
    return size


def needs_size(needs: Needs) -> int:
    """The bytes that the needs of a task may take, as if nothing shared them: a key that no other
    task has gets a lane of its own."""
    if not (needs.concurrency_key or needs.fairness_key):
        return 0
    line = _LINE_BYTES if needs.exclusive or needs.concurrency_strategy in ORDERED else 0
    return _LANE_BYTES + line + len(needs.concurrency_key) + len(needs.fairness_key)
