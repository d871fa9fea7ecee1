"""The time that it takes to apply the command of journals: see `coord.core.cost`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.domain import Cost
from coord.core.journal.commands import WriteJournal
from coord.core.state import State
from coord.core.tasks.cost import charges_us

_ITEM_US: Final = 17


def _write(state: State, namespace: str, command: WriteJournal) -> int:
    return sum([_ITEM_US + charges_us(item.report) for item in command.items])


COSTS: Final[Mapping[type, Cost]] = {WriteJournal: _write}
