"""The time that it takes to apply the command of journals: see `coord.core.cost`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.domain import Cost
from coord.core.journal.commands import ForkTask, WriteJournal
from coord.core.journal.queries import journal_of
from coord.core.state import State
from coord.core.tasks.cost import charges_us
from coord.core.tasks.records import serial_of

_ITEM_US: Final = 17


def _write(state: State, namespace: str, command: WriteJournal) -> int:
    return sum([_ITEM_US + charges_us(item.report) for item in command.items])


def _fork(state: State, namespace: str, command: ForkTask) -> int:
    journal = journal_of(state).journals.get(serial_of(command.task_id))
    return _ITEM_US * (2 + (0 if journal is None else journal.last))


COSTS: Final[Mapping[type, Cost]] = {WriteJournal: _write, ForkTask: _fork}
