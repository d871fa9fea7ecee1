"""Keeps tasks away from workers that cannot read their journals, and would repeat their work.

A journal has the *dialect* of the worker that has written it, and only that dialect reads it. The
journals of Python workers have no dialect, nor have stored ones that predate dialects. They have a
*format* instead, and every Python worker reads the formats before its own:

    format 1   entries under plain keys
    format 2   keys may carry hints: steps without a key, recorded failures, concurrent waits
    format 3   outcomes, payloads and inputs may be pointers to large values
    format 4   runs under the strict replay rules
    format 5   paths of workspaces, the state of tools, changed Gemini chats
    format 6   paused graphs
    format 7   strict runs that are not spared, and those of commands

A claim that names neither has been given the plain dialect by `coord.node.rpc.defaults`.

The leader releases a task that the log has assigned to the wrong worker, before that worker hears
of it. This is no rule of the state machine, so a new format needs no feature level."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from itertools import chain
from typing import Final

from coord.common.causes import ReturnCause
from coord.common.journal_keys import (
    ANY_HINT,
    HINT_MARK,
    REQUEST_BRANCH,
    SDK_CALL_HINT,
    STRICT_FIELD,
)
from coord.common.released_messages import FOREIGN
from coord.common.request_defaults import PLAIN_DIALECT
from coord.core.attachments.queries import needs_pointers
from coord.core.journal.queries import journal_of
from coord.core.state import State
from coord.core.tasks.commands.claim import HandedOut
from coord.core.tasks.records import Task, serial_of
from coord.core.tasks.sparing import is_spared
from coord.pb import task_pb2 as pb

_PLAIN_KEYS: Final = 1
_HINTS: Final = 2
_POINTERS: Final = 3
_STRICT: Final = 4
_PATHS: Final = 5
_PATH_KEY: Final = "about the workspace: directory "  # see `agentnode.replay.journal.lease_paths`
_STATE_KEY: Final = "about the tool state: "  # see `coord.integrations.recorded_state`
_CHATS_KEY: Final = f": gemini chats 0{HINT_MARK}"  # see `agentnode.replay.journal.history`
_PAUSED_GRAPHS: Final = 6
_GRAPH_KEY: Final = "about the paused graph: "  # see `coord.integrations.langgraph.run`
_NEW_RUNS: Final = 7
_REQUEST_FIELDS: Final = f";{REQUEST_BRANCH}{STRICT_FIELD}"
_NEWEST: Final = _NEW_RUNS

# In stored tasks, this means that the node could not tell which kind of worker wrote the journal.
# It counts as no dialect, so that both plain and Python workers can continue such a run.
_UNNAMED: Final = "unnamed"

# A released task waits briefly, then goes to the next worker in line. The delays grow with the
# number of such tasks, so that they neither flood the log nor starve the tasks after them.
_MIN_DELAY_S: Final = 0.5
_MAX_DELAY_S: Final = 60.0
_SPACING_S: Final = 0.02


class Withholding:
    """Decides which of its claimed tasks a worker must not get."""

    def __init__(self) -> None:
        self._last_return_s = 0.0

    def withheld(
        self, state: State, claim: pb.ClaimRequest, tasks: Sequence[HandedOut]
    ) -> dict[str, pb.ReleaseItem]:
        """Return the items that release these tasks, by task id."""
        dialect, readable = _named(claim.journal_dialect), claim.journal_format or _PLAIN_KEYS
        found = {}
        for task_id, token, _, _ in tasks:
            task = state.tasks.get(serial_of(task_id))
            if task is None or task.lease is None or task.token != token:
                continue  # a repeated claim names tasks that it has lost since
            if readable >= _NEWEST and task.dialect == dialect == "":
                continue
            if reason := _foreign_reason(state, task, dialect, readable):
                found[task_id] = pb.ReleaseItem(
                    task_id=task_id,
                    fencing_token=token,
                    reason=reason,
                    rejected_by="dialect",
                    cause=ReturnCause.FOREIGN_JOURNAL,
                )
            elif reason := _format_reason(state, task, readable):
                found[task_id] = pb.ReleaseItem(
                    task_id=task_id,
                    fencing_token=token,
                    delay_ms=self._next_delay_ms(),
                    reason=reason,
                )
        return found

    def _next_delay_ms(self) -> int:
        now_s = asyncio.get_running_loop().time()
        delay_s = min(max(self._last_return_s + _SPACING_S - now_s, _MIN_DELAY_S), _MAX_DELAY_S)
        self._last_return_s = now_s + delay_s
        return round(delay_s * 1000)


def _named(dialect: str) -> str:
    return "" if dialect == _UNNAMED else dialect


def _foreign_reason(state: State, task: Task, dialect: str, readable: int) -> str:
    """Return why a task's journal is not in a worker's dialect, or "" if it may be."""
    if written := _named(task.dialect):
        is_foreign = written != dialect
    elif dialect == PLAIN_DIALECT:  # it may have begun the run before there were dialects
        is_foreign = _is_from_sdk(state, task) or _key_format(state, task) > readable
    else:
        is_foreign = bool(dialect) and _is_begun(state, task)
    if not is_foreign:
        return ""
    writer = f"has journal_dialect {written!r}" if written else "has no journal_dialect"
    reader = f"has {dialect!r}" if dialect else "has none"
    python = "" if written and dialect else " (Python workers have none)"
    return f"{FOREIGN}the worker that wrote it {writer}, and this one {reader}{python}"


def _format_reason(state: State, task: Task, readable: int) -> str:
    """Return why a worker of the right dialect cannot read a task, or "" if it can."""
    if readable < _POINTERS and needs_pointers(state, task):
        return (
            "the task has a value of more than 1 MiB, which the worker cannot read, so the task"
            " waits for a worker that sets journal_format 3 or more"
        )
    needed = _PLAIN_KEYS if _named(task.dialect) else _key_format(state, task)
    if needed <= readable:
        return ""
    reader = f"a worker that sets journal_format {needed} or more"
    if task.needs is not None and task.needs.affinity_key and not task.needs.affinity_over:
        # Each release pins it to the same worker again, so no newer worker ever gets it.
        return (
            "the worker is too old to read the task's journal, but owns its affinity key:"
            f" drain the worker, or replace it with {reader}"
        )
    return (
        "the worker is too old to read the task's journal and would repeat its work, so the task"
        f" waits for {reader}"
    )


def _key_format(state: State, task: Task) -> int:
    """Return the format that the keys of a task's journal need."""
    keys = _keys_of(state, task)
    hints = "\n".join([keys, *(one.marks for one in journal_of(state).entries.of(task.serial))])
    # The code of an earlier worker may break the strict rules, and would fail the run.
    is_new = STRICT_FIELD in hints and not is_spared(state.ctx, state.task_tables, task.serial)
    if is_new or _REQUEST_FIELDS in hints:
        return _NEW_RUNS
    if _GRAPH_KEY in keys:
        return _PAUSED_GRAPHS
    if any(key in keys for key in (_PATH_KEY, _STATE_KEY, _CHATS_KEY)):
        return _PATHS
    if STRICT_FIELD in hints:
        return _STRICT
    return _HINTS if ANY_HINT.search(keys) else _PLAIN_KEYS


def _is_begun(state: State, task: Task) -> bool:
    """Return whether a task's journal has anything but signals, or is about to."""
    journal = journal_of(state).journals.get(task.serial)
    has_calls = journal is not None and bool(journal.steps or journal.effects or journal.waits)
    return has_calls or task.wait is not None


def _is_from_sdk(state: State, task: Task) -> bool:
    """Return whether a journal shows that the Python SDK has written it."""
    entries = journal_of(state).entries.of(task.serial)
    return any(one.marks for one in entries) or bool(SDK_CALL_HINT.search(_keys_of(state, task)))


def _keys_of(state: State, task: Task) -> str:
    """Return the keys that may have hints, one on each line."""
    journal = journal_of(state).journals.get(task.serial)
    keys = () if journal is None else chain(journal.steps, journal.waits)
    return "\n".join(chain(keys, () if task.wait is None else (task.wait.key,)))
