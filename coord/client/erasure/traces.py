"""How a run's journal links it to a named thread that has no record of its writers.

A *trace* is a value that both have: the ID of a call of `run_graph`, which is in the metadata of
its checkpoints, or the hash of a session's ID, which is in the keys of the steps that add items."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from coord.client.context import ClientContext
from coord.client.history.history import History
from coord.client.journal import Journal
from coord.client.journal_types import JournalEntry
from coord.client.transport.errors import NotFoundError

_SESSION: Final = re.compile(r"session\.add\[([0-9a-f]{16})\]")
_GRAPH: Final = re.compile(rb'\["([0-9a-f]{32})"')


async def traces_of(core: ClientContext, serial: int) -> set[str]:
    """Return the traces in the journal of a task, which may be live or in the history."""
    entries = await _journal(core, f"t{serial}", omit_values=True)
    traces = {found[1] for one in entries if (found := _SESSION.search(one.key))}
    if any(map(_begins_graph, entries)):
        entries = await _journal(core, f"t{serial}", omit_values=False)
        outcomes = [_GRAPH.match(one.outcome) for one in entries if _begins_graph(one)]
        traces.update(found[1].decode() for found in outcomes if found)
    return traces


def _begins_graph(entry: JournalEntry) -> bool:
    return "begin_graph" in entry.key


async def _journal(core: ClientContext, task_id: str, omit_values: bool) -> Sequence[JournalEntry]:
    with suppress(NotFoundError):
        return await Journal(core).read(task_id, omit_outcomes=omit_values, omit_large=True)
    with suppress(NotFoundError):
        return (await History(core).get(task_id, kind="task", omit_values=omit_values)).steps
    return ()
