"""Keeps tasks away from workers that cannot read their journals, and would repeat their work.

A journal has the *dialect* of the worker that has written it, and only that dialect reads it. The
journals of Python workers have no dialect, nor have those from before feature level 10. They have a
*format* instead, and every Python worker reads the formats before its own:

    format 0   agents of 0.1.0 record effects in the key-value store, and ignore the journal
    format 1   agents of 0.2.0 read entries under plain keys
    format 2   keys may carry hints: steps without a key, recorded failures, concurrent waits
    format 3   outcomes, payloads and inputs may be pointers to large values
    format 4   runs under the strict replay rules, from feature level 11
    format 5   paths of workspaces, the state of tools, changed Gemini chats, from feature level 12

The leader releases a task that the log has assigned to the wrong worker, before that worker hears
of it. This is no rule of the state machine, so it also holds before the feature level is raised,
which is when old and new agents mix."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence
from itertools import chain
from typing import Final

from coord.common.causes import ReturnCause
from coord.common.released_messages import FOREIGN
from coord.common.request_defaults import PLAIN_DIALECT
from coord.core.attachments.queries import needs_pointers
from coord.core.base.levels import (
    DIALECTS_LEVEL,
    PAUSED_GRAPHS_LEVEL,
    STABLE_PATHS_LEVEL,
    STRICT_LEVEL,
)
from coord.core.journal.queries import journal_of
from coord.core.scheduling.state import SchedulingTables
from coord.core.sessions.state import WORKER_KIND
from coord.core.state import State
from coord.core.tasks.commands.claim import HandedOut
from coord.core.tasks.records import Task, serial_of
from coord.node.runtime import errors
from coord.pb import task_pb2 as pb

_NO_JOURNAL: Final = 0
_PLAIN_KEYS: Final = 1
_HINTS: Final = 2
_POINTERS: Final = 3
_STRICT: Final = 4
_STRICT_HINT: Final = ";!strict;"  # see `agentnode.replay.strict.records`
_PATHS: Final = 5
_PATH_KEY: Final = "about the workspace: directory "  # see `agentnode.replay.journal.lease_paths`
_STATE_KEY: Final = "about the tool state: "  # see `coord.integrations.recorded_state`
_CHATS_KEY: Final = ": gemini chats 0\x1f"  # see `agentnode.replay.journal.history`
_PAUSED_GRAPHS: Final = 6
_GRAPH_KEY: Final = "about the paused graph: "  # see `coord.integrations.langgraph.run`
_HINT: Final = re.compile("\x1f[a-z]*;")  # see `agentnode.replay.journal.slots`
_SDK_CALL: Final = re.compile("\x1f[a-z]*;[0-9]*;(step|effect|wait);")  # likewise
_FIRST_READER: Final = {
    _PLAIN_KEYS: "0.2.0",
    _HINTS: "0.3.0",
    _STRICT: "0.6.0",
    _PATHS: "0.7.0",
    _PAUSED_GRAPHS: "0.9.0",
}

# Given to a worker that looks like an agent of 0.1.0. Such an agent never writes a journal, so a
# journal with this mark is from a plain worker that uses the same gRPC library, and may return to
# it. Otherwise it counts as no dialect, since an agent of 0.2.0 can look the same for a moment.
_UNNAMED: Final = "unnamed"
_CLIENT_NONCE_BYTES: Final = 16

# A released task waits briefly, then goes to the next worker in line. The delays grow with the
# number of such tasks, so that they neither flood the log nor starve the tasks after them.
_MIN_DELAY_S: Final = 0.5
_MAX_DELAY_S: Final = 60.0
_SPACING_S: Final = 0.02


def settle_dialect(state: State, claim: pb.ClaimRequest) -> bool:
    """Give a dialect to a claim that needs one, and return whether it did. Raises CallError if the
    cluster cannot record the claim's own dialect yet."""
    if claim.journal_dialect not in ("", PLAIN_DIALECT, _UNNAMED) and state.level < DIALECTS_LEVEL:
        raise errors.level_too_low("journal_dialect", state.level, DIALECTS_LEVEL)
    if claim.journal_dialect or claim.journal_format:
        return False
    session = state.sessions.get(claim.header.session_id)
    # Every release of the Python client names its session, and draws a nonce of the same length.
    if session is not None and not (session.name and len(session.nonce) == _CLIENT_NONCE_BYTES):
        claim.journal_dialect = PLAIN_DIALECT
    elif _inferred_format(state, claim) == _NO_JOURNAL:
        claim.journal_dialect = _UNNAMED
    return bool(claim.journal_dialect)


class Withholding:
    """Decides which of its claimed tasks a worker must not get."""

    def __init__(self) -> None:
        self._last_return_s = 0.0

    def withheld(
        self, state: State, claim: pb.ClaimRequest, tasks: Sequence[HandedOut]
    ) -> dict[str, pb.ReleaseItem]:
        """Return the items that release these tasks, by task id."""
        dialect, declared = _named(claim.journal_dialect), claim.journal_format
        usual = declared or (_PLAIN_KEYS if dialect else _inferred_format(state, claim))
        # Parking declares the worker, which would change the format that is inferred for it.
        parks = state.level >= DIALECTS_LEVEL and bool(dialect or declared)
        newest, found = _STRICT if state.level >= STRICT_LEVEL else _POINTERS, {}
        newest = _PATHS if state.level >= STABLE_PATHS_LEVEL else newest
        newest = _PAUSED_GRAPHS if state.level >= PAUSED_GRAPHS_LEVEL else newest
        for task_id, token, _, _ in tasks:
            task = state.tasks.get(serial_of(task_id))
            if task is None or task.lease is None or task.token != token:
                continue  # a repeated claim names tasks that it has lost since
            if declared >= newest and task.dialect == dialect == "":
                continue
            readable = usual or (_PLAIN_KEYS if task.dialect == _UNNAMED else _NO_JOURNAL)
            reason = _foreign_reason(state, task, dialect, readable)
            if reason and parks:
                found[task_id] = pb.ReleaseItem(
                    task_id=task_id,
                    fencing_token=token,
                    reason=reason,
                    rejected_by="dialect",
                    cause=ReturnCause.FOREIGN_JOURNAL,
                )
            elif reason := reason or _format_reason(state, task, readable):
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
    writer = f"has journal_dialect {written!a}" if written else "has no journal_dialect"
    reader = f"has {dialect!a}" if dialect else "has none"
    python = "" if written and dialect else " (Python workers have none)"
    return f"{FOREIGN}the worker that wrote it {writer}, and this one {reader}{python}"


def _format_reason(state: State, task: Task, readable: int) -> str:
    """Return why a worker of the right dialect cannot read a task, or "" if it can."""
    if readable < _POINTERS and needs_pointers(state, task):
        return (
            "the task has a value of more than 1 MiB, which the worker cannot read, so the task"
            " waits for a worker that sets journal_format 3, as the Python SDK does from 0.3.0 on"
        )
    needed = _NO_JOURNAL if _named(task.dialect) else _key_format(state, task)
    if needed <= readable:
        return ""
    release = f"{_FIRST_READER[needed]} or later, or one that sets journal_format {needed}"
    if task.needs is not None and task.needs.affinity_key and not task.needs.affinity_over:
        # Each release pins it to the same worker again, so no newer worker ever gets it.
        return (
            "the worker is too old to read the task's journal, but owns its affinity key:"
            f" drain the worker, or replace it with a worker of {release}"
        )
    return (
        "the worker is too old to read the task's journal and would repeat its work, so the task"
        f" waits for a worker of {release}"
    )


def _inferred_format(state: State, claim: pb.ClaimRequest) -> int:
    """Agents open sessions of kind "worker", and since 0.2.0 they also declare an offer. Other
    programs use the journal through the client, if at all."""
    session_id = claim.header.session_id
    session = state.sessions.get(session_id)
    scheduling: SchedulingTables = state.parts["scheduling"]
    worker = scheduling.workers.get(session_id)
    if session is None or (session.kind == WORKER_KIND and worker is None):
        return _NO_JOURNAL
    return _PLAIN_KEYS


def _key_format(state: State, task: Task) -> int:
    """Return the format that the keys of a task's journal need."""
    keys = _keys_of(state, task)
    if state.level >= PAUSED_GRAPHS_LEVEL and _GRAPH_KEY in keys:
        return _PAUSED_GRAPHS
    if state.level >= STABLE_PATHS_LEVEL and any(
        k in keys for k in (_PATH_KEY, _STATE_KEY, _CHATS_KEY)
    ):
        return _PATHS
    if state.level >= STRICT_LEVEL:
        marks = (one.marks for one in journal_of(state).entries.of(task.serial))
        if _STRICT_HINT in keys or any(_STRICT_HINT in one for one in marks):
            return _STRICT
    if _HINT.search(keys):
        return _HINTS
    journal = journal_of(state).journals.get(task.serial)
    return _PLAIN_KEYS if journal is not None and journal.effects else _NO_JOURNAL


def _is_begun(state: State, task: Task) -> bool:
    """Return whether a task's journal has anything but signals, or is about to."""
    journal = journal_of(state).journals.get(task.serial)
    has_calls = journal is not None and bool(journal.steps or journal.effects or journal.waits)
    return has_calls or task.wait is not None


def _is_from_sdk(state: State, task: Task) -> bool:
    """Return whether a journal shows that the Python SDK has written it."""
    entries = journal_of(state).entries.of(task.serial)
    return any(one.marks for one in entries) or bool(_SDK_CALL.search(_keys_of(state, task)))


def _keys_of(state: State, task: Task) -> str:
    """Return the keys that may have hints, one on each line."""
    journal = journal_of(state).journals.get(task.serial)
    keys = () if journal is None else chain(journal.steps, journal.waits)
    return "\n".join(chain(keys, () if task.wait is None else (task.wait.key,)))
