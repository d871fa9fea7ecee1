"""What the caller of a fork must know about it."""

from __future__ import annotations

from typing import Final

from coord.common.advice import Quoted, cited
from coord.core.state import State
from coord.core.workflows.state.records import EventKind
from coord.core.workflows.state.tables import flow_tables

_FIRST_EVENTS: Final = 8  # BOARD_COPIED directly follows the events of the start


def warning_of_fork(state: State, serial: int) -> str:
    """Return a warning if the board of a fork may hold later writes, and "" otherwise."""
    tables = flow_tables(state)
    fork = tables.workflows.get(serial)
    if fork is None:
        return ""
    for event in map(tables.events.__getitem__, fork.log[:_FIRST_EVENTS]):
        if event.kind == EventKind.BOARD_COPIED:
            example = f", such as those to key {event.detail!r}" if event.detail else ""
            return (
                f"the board of fork {fork.name[1]!r} is a copy of the current board of"
                f" {fork.forked_from!r}, and may hold later writes: those of the nodes that run"
                f" again could not be undone{example}. Check it with"
                f" {cited('coord board show', ('--workflow', Quoted(fork.name[1])))}"
            )
    return ""
