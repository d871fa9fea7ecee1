"""Waits in the middle of a task: for a signal, or for a time."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.base.context import Context
from coord.core.base.replies import ReplyKind
from coord.core.domain import Cost, Trim, domain_of_tables
from coord.core.state import State
from coord.core.waits.access import ACCESS
from coord.core.waits.bounds import BOUNDS
from coord.core.waits.checks import check
from coord.core.waits.commands import Signalled, SignalTask, Waited, WaitTask
from coord.core.waits.digests import DIGESTS
from coord.core.waits.handlers import settle_named, signal_task, wait_task
from coord.core.waits.tables import WaitTables, make_tables

_COMMAND_US: Final = 30


def _cost(state: State, namespace: str, command: WaitTask | SignalTask) -> int:
    return _COMMAND_US


def _rebuild(ctx: Context, tables: WaitTables) -> None:
    """Nothing is derived that tasks and journals do not derive."""


def _size(tables: WaitTables) -> int:
    """Return 0: signals are on the account of their tasks."""
    return 0


def _grows(command: SignalTask) -> bool:
    """Return True: every signal adds its value."""
    return True


def _one_wait_only(command: WaitTask) -> None:
    command.journal_length = None


COSTS: Final[Mapping[type, Cost]] = {WaitTask: _cost, SignalTask: _cost}

WAITS: Final = domain_of_tables(
    "waits",
    tables=make_tables,
    handlers={WaitTask: wait_task, SignalTask: signal_task},
    access=ACCESS,
    bounds=BOUNDS,
    digests=DIGESTS,
    settle={WaitTask: settle_named, SignalTask: settle_named},
    rebuild=_rebuild,
    check=check,
    size=_size,
    replies={42: ReplyKind(Waited), 43: ReplyKind(Signalled)},
    costs=COSTS,
    trims={WaitTask: (Trim(8, _one_wait_only),)},
    grows={SignalTask: _grows},
)
