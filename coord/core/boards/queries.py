"""Reads of boards."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.common.advice import Quoted, command_line
from coord.core.base.paging import Step
from coord.core.base.values import size_of
from coord.core.boards.state import board_store, board_tables
from coord.core.boards.store import Entry, Scope
from coord.core.scheduling.blockers import Blocker
from coord.core.state import State
from coord.core.tasks.records import serial_of

WAITING_FOR: Final = "its handler is waiting for "


def value_size(state: State, entry: Entry) -> int:
    """Return the size of an entry's value, wherever that is kept."""
    contents = state.task_tables.blobs.contents
    return contents[entry.content].size if entry.content else size_of(entry.value)


def key_step(state: State, scope: Scope, prefix: str, count: int, after: str) -> Step:
    """Return the next keys of a board that have a prefix."""
    store = board_store(state)
    board = store.boards.get(scope)
    if board is None:
        return Step((), after, True)
    first = (board.serial, max(prefix, after + "\0" if after else ""))
    some = islice(store.entries.keys_between(first, (board.serial + 1, "")), count)
    return _step([key for _, key in some if key.startswith(prefix)], count, after)


def name_step(state: State, namespace: str, prefix: str, count: int, after: str) -> Step:
    """Return the next names of boards that have a prefix."""
    first = (namespace, 0, max(prefix, after + "\0" if after else ""))
    some = islice(board_store(state).boards.keys_between(first, (namespace, 1, "")), count)
    return _step([name for _, _, name in some if name.startswith(prefix)], count, after)


def _step(found: list[str], count: int, after: str) -> Step:
    return Step(tuple(found), found[-1] if found else after, len(found) < count)


def awaited_key(state: State, task_id: str, signal: str) -> Blocker | None:
    """Return the key that a task waits for with a signal, or None if that is not of a watch."""
    at = board_store(state).watching.get(serial_of(task_id), {}).get(signal)
    if at is None:
        return None
    _, serial, name, key, _ = at
    workflow = board_tables(state).flows.workflows.get(serial)
    if workflow is None:
        board = f"board {name!r}"
        write = command_line("coord board set", Quoted(name), Quoted(key), "VALUE")
    else:
        board = f"the board of workflow {workflow.name[1]!r}"
        owner = ("--workflow", Quoted(workflow.name[1]))
        write = command_line("coord board set", owner, Quoted(key), "VALUE")
    why = f"a change of key {key!r} on {board}"
    when = f"the key is written: {write}"
    return Blocker("dependency", key, "WAITING", f"{WAITING_FOR}{why}", when)
