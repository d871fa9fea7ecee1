"""The tables of scheduling: named limits, workers, and the accounts of tenants."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from coord.core.base.limits import Limits
from coord.core.base.names import Name
from coord.core.base.table import Table
from coord.core.scheduling.gates import Key
from coord.core.scheduling.limit_keys import (
    KeyName,
    LimitKey,
    Rekeying,
    decode_key,
    decode_rekeying,
    encode_key,
    encode_rekeying,
)
from coord.core.scheduling.limits import Limit, decode_limit, encode_limit
from coord.core.scheduling.policies import Turns, decode_turns, encode_turns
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
from coord.core.sessions.tables import SessionTables


class SchedulingTables:
    """What decides, beside the tasks themselves, which of them is handed out to whom."""

    __slots__ = (
        "accounts",
        "floors",
        "in_use",
        "keyed",
        "keys",
        "keys_in_use",
        "limit_keys",
        "limits",
        "rekeyings",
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
        # Changes of limits with keys that go on in the next entries.
        self.rekeyings: Table[Name, Rekeying] = Table(
            "rekeyings", encode_rekeying, decode_rekeying, place=210
        )
        self.versions = Versions()  # `coord.core.deployments` lists its table
        # ---- derived
        self.keyed: dict[Name, None] = {}  # limits that have keys, or had them until now
        self.keys: dict[KeyName, Key] = {}  # those that ready tasks need
        self.keys_in_use: dict[Name, int] = {}  # how many keys of a limit running tasks have
        # What running tasks have of named limits, whether these exist or not; none is 0.
        self.in_use: dict[Name, int] = {}
        self.workers_size = 0  # bytes of all workers

    def tables(self) -> list[Table[Any, Any]]:
        """Those with rows."""
        return [
            self.limits,
            self.workers,
            self.accounts,
            self.floors,
            self.turns,
            self.limit_keys,
            self.rekeyings,
        ]


def forget_turns(tables: SchedulingTables, queue: Name) -> None:
    """Forget which worker of a queue is next."""
    if queue in tables.turns:
        tables.turns.remove(queue)


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> SchedulingTables:
    """Make the tables. Workers are sessions."""
    return SchedulingTables(parts["sessions"])
