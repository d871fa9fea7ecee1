"""Journals of tasks: steps that need not run again, and effects that must not happen twice."""

from __future__ import annotations

from typing import Any, Final

from coord.core.base.refusal import Reason
from coord.core.base.replies import ReplyKind
from coord.core.base.sizes import ITEM_BYTES
from coord.core.domain import Chore, Steps, Trim, always, domain_of_tables
from coord.core.journal.access import ACCESS
from coord.core.journal.bounds import BOUNDS
from coord.core.journal.checks import check, check_step, mark
from coord.core.journal.commands import EntryState, ForkTask, JournalWritten, WriteJournal, Written
from coord.core.journal.cost import COSTS
from coord.core.journal.digests import DIGESTS
from coord.core.journal.forking import FORK, fork_task, refusal_text, settle_source
from coord.core.journal.handlers import (
    has_left_journals,
    rebuild,
    remove_left_journals,
    settle_held,
    write_journal,
)
from coord.core.journal.sizes import tables_size
from coord.core.journal.tables import make_tables
from coord.core.tasks.levels import CHARGES_LEVEL

_BEGINS: Final = frozenset({int(EntryState.STEP), int(EntryState.BEGUN)})


def _adds(command: Any) -> bool:
    """Return whether a command adds entries. One that only says how effects ended is never refused
    for want of room: the outcome would be lost."""
    return any(item.state in _BEGINS for item in command.items)


def _without_charges(command: WriteJournal) -> None:
    for item in command.items:
        item.report = None


def _items_size(reply: JournalWritten) -> int:
    return ITEM_BYTES * len(reply.items)


JOURNAL: Final = domain_of_tables(
    "journal",
    tables=make_tables,
    handlers={WriteJournal: write_journal, ForkTask: fork_task},
    access=ACCESS,
    bounds=BOUNDS,
    digests=DIGESTS,
    settle={WriteJournal: settle_held, ForkTask: settle_source},
    sentences={(Reason.INVALID_ARGUMENT, FORK): refusal_text},
    rebuild=rebuild,
    trims={WriteJournal: (Trim(CHARGES_LEVEL, _without_charges),)},
    check=check,
    size=tables_size,
    replies={40: ReplyKind(Written), 41: ReplyKind(JournalWritten, _items_size)},
    costs=COSTS,
    grows={WriteJournal: _adds, ForkTask: always},
    refused_last=frozenset({WriteJournal}),
    chore=Chore(3, has_left_journals, remove_left_journals),
    steps=Steps(mark, check_step),
)
